//! The harness of suites that run with [`libtest_mimic`]: named cases, a time limit for each, and
//! tests that are skipped where a program is missing.
//!
//! A suite is a test target with `harness = false`. It defines the context that its cases get,
//! declares cases with [`case!`](crate::case), and adds one test for each case and [`Pool`] of
//! clusters:
//!
//! ```text
//! type Case = framework::Case<for<'a> fn(&'a Client) -> LocalBoxFuture<'a, Result<()>>>;
//!
//! const CASES: &[Case] = &[case!(put_increases_the_revision), case!(every_member_is_listed).members(3)];
//!
//! async fn put_increases_the_revision(client: &Client) -> Result<()> { … }
//!
//! fn main() -> ExitCode {
//!     let mut suite = Suite::from_args();
//!     let pools = [1, 3].map(|members| Arc::new(Pool::new(Target::Catena, members)));
//!     suite.add_cases(&pools, CASES, |case, pool| {
//!         pool.run(case.flags, TIME_LIMIT, async |cluster| (case.run)(&cluster.client(0)?).await)
//!     });
//!     suite.run()
//! }
//! ```

mod case;
mod pool;
mod runner;
mod skip;

pub use case::Case;
pub use pool::Pool;
pub use runner::{Suite, with_time_limit};
pub use skip::{is_extended, skip};
