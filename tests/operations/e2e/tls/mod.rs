//! Members with TLS. Each case starts its own cluster.

mod clients;
mod peers;
mod store;
mod users;

use std::time::Duration;

use anyhow::Result;
use framework::{Suite, with_time_limit};
use futures_util::future::LocalBoxFuture;
use tokio::runtime::Runtime;

use self::store::Store;

/// Time limit of a case.
const TIME_LIMIT: Duration = Duration::from_secs(400);

/// A case gets members that have not been started yet, and have no TLS flags.
type Case = framework::Case<for<'a> fn(&'a mut Store) -> LocalBoxFuture<'a, Result<()>>>;

pub(crate) fn add_cases(suite: &mut Suite) {
    for case in [clients::CASES, peers::CASES, users::CASES].concat() {
        let members = case.members.unwrap_or(1);
        suite.add(format!("catena_x{members}::{}", case.name()), move || {
            let mut store = Store::prepare(members)?;
            let run = with_time_limit(TIME_LIMIT, (case.run)(&mut store));
            let result = Runtime::new()?.block_on(run);
            result.inspect_err(|_| store.cluster.print_logs())
        });
    }
}
