//! The same cases on SQLite, MySQL, MariaDB and PostgreSQL, and the cache with Redis.
//!
//! The cases share one server of each kind, whose defaults are unusual. Each case has databases and
//! users of its own. Some cases also run through PgBouncer.

mod backend;
mod cache;
mod connecting;
mod coordination;
mod deadlocks;
mod identity;
mod migrations;
mod postgres;
mod proxy;
mod shards;
mod statements;

use std::{process::ExitCode, sync::Arc, time::Duration};

use anyhow::Result;
use backend::{Backend, Servers};
use framework::{Suite, with_time_limit};
use futures_util::future::LocalBoxFuture;

type Case = framework::Case<for<'a> fn(&'a Backend) -> LocalBoxFuture<'a, Result<()>>>;

/// The time limit of a case, and of each wait in it.
const TIMEOUT: Duration = Duration::from_secs(240);

/// The cases that wait for time limits overlap with the others.
const THREADS: usize = 6;

fn main() -> ExitCode {
    let mut suite = Suite::with_threads(THREADS);
    let servers = Arc::new(Servers::default());
    let everywhere = [
        migrations::CASES,
        statements::CASES,
        coordination::CASES,
        shards::CASES,
    ];

    let on_servers = [connecting::CASES, deadlocks::CASES, identity::CASES];
    let pooled = [migrations::CASES, statements::CASES];
    let groups = [
        (proxy::CASES.to_vec(), &backend::KINDS[1..2]),
        (everywhere.concat(), &backend::KINDS[..4]),
        (on_servers.concat(), &backend::KINDS[1..4]),
        (postgres::CASES.to_vec(), &backend::KINDS[3..4]),
        (pooled.concat(), &backend::KINDS[4..]),
        (cache::CASES.to_vec(), &backend::KINDS[..1]),
    ];

    for (cases, kinds) in groups {
        for case in cases {
            for &(name, kind) in kinds {
                let servers = servers.clone();
                let is_pooled = name == "pgbouncer";
                let name = format!("{name}::{}", case.name());
                suite.add(name, move || {
                    run(case, &Backend::new(servers, kind, is_pooled)?)
                });
            }
        }
    }
    suite.run()
}

fn run(case: Case, backend: &Backend) -> Result<()> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let case = with_time_limit(TIMEOUT, (case.run)(backend));
    runtime.enable_all().build()?.block_on(case)
}
