//! Facts about the API of etcd, checked on etcd 3.7.1 and on Catena.
//!
//! Each case is an async function with a [`session::Session`]: a cluster without keys and leases,
//! and a client. Running it on etcd proves that the case is right. The names have the form
//! `<target>_x<members>::<module>::<fact>`. [`differences`] lists intended differences of Catena,
//! with the reasons.

mod auth;
mod cluster;
mod concurrency;
mod differences;
mod http;
mod json_gateway;
mod kv;
mod lease;
mod maintenance;
mod metrics;
mod session;
mod watch;

use std::{process::ExitCode, sync::Arc};

use framework::{Pool, Suite, Target, is_extended, programs::Release};

/// The clusters of `cargo test`, with their numbers of members.
const DEFAULT: &[(Target, usize)] = &[(Target::Catena, 1)];

/// The clusters of `tests/run`.
const EXTENDED: &[(Target, usize)] = &[
    (Target::Etcd(Release::V37), 1),
    (Target::Etcd(Release::V37), 3),
    (Target::InProcess, 1),
    (Target::Catena, 3),
];

/// Cases at a time. They mostly wait for disks and timers.
const THREADS: usize = 6;

fn main() -> ExitCode {
    let targets = if is_extended() { EXTENDED } else { DEFAULT };
    let pool = |&(target, members)| Arc::new(Pool::new(target, members));
    let pools: Vec<_> = targets.iter().map(pool).collect();

    let chapters = [
        kv::range::CASES,
        kv::put::CASES,
        kv::delete::CASES,
        kv::compact::CASES,
        kv::txn::CASES,
        kv::range_stream::CASES,
        watch::CASES,
        lease::CASES,
        cluster::CASES,
        maintenance::CASES,
        concurrency::CASES,
        auth::management::CASES,
        auth::permissions::CASES,
        auth::tokens::CASES,
        http::CASES,
        json_gateway::unary::CASES,
        json_gateway::streams::CASES,
        json_gateway::access::CASES,
        metrics::CASES,
    ];

    let mut suite = Suite::with_threads(THREADS);
    for cases in chapters {
        suite.add_cases(&pools, cases, session::run);
    }
    if is_extended() {
        // These cases need etcd, whichever store they start from.
        let pools: Vec<_> = DEFAULT.iter().chain(EXTENDED).map(pool).collect();
        suite.add_cases(&pools, auth::snapshot::CASES, session::run);
    }
    suite.run()
}
