//! Tests of everything that works on the trait `client::Kv`: the interface itself, the registry,
//! and the configuration centre.
//!
//! Each case is a function over a [`Fixture`]: a store, and names in it that no other case uses.
//! The same cases run on the embedded store, on a Catena cluster, and on three releases of the real
//! etcd. A case is named `<store>::<module>::<fact>`.
//!
//! Most cases run concurrently on one shared store of each kind. Cases that stop or restore the
//! store, or that need an uncompacted history, have a store of their own, and those that kill the
//! leader have three members.

mod config;
mod discovery;
mod fixture;
mod kv;
mod nacos_grpc;
mod outages;
mod registration;

use std::{process::ExitCode, sync::Arc};

use anyhow::Result;
use framework::{Suite, programs::RegistryLibrary};
use tokio::runtime::Runtime;

use self::{
    discovery::interop::{self, InteropFixture},
    fixture::{Case, DedicatedCase, StoreKind, store_kind},
};

/// Number of concurrent cases. They mostly wait and need little processor time.
const CONCURRENT_CASES: usize = 8;

/// Cases on the shared store of each kind.
const SHARED: &[&[Case]] = &[
    kv::CASES,
    registration::lifecycle::CASES,
    registration::conflicts::CASES,
    registration::layouts::CASES,
    registration::nacos::CASES,
    registration::overrides::CASES,
    discovery::watch::CASES,
    outages::disconnect::CASES,
    config::center::CASES,
    config::folders::CASES,
    config::invalid_documents::CASES,
    config::sealed_values::CASES,
    config::http_api::CASES,
    config::nacos::CASES,
    config::nacos_api::CASES,
    nacos_grpc::naming::CASES,
    nacos_grpc::config::CASES,
    nacos_grpc::operators::CASES,
];

/// Further cases on the shared store, which run on one kind for each implementation.
const SHARED_ONCE: &[&[Case]] = &[
    discovery::many_watchers::CASES,
    outages::killed_instance::CASES,
    config::websocket::CASES,
    config::nacos_clients::CASES,
    registration::nacos::CLIENT_CASES,
    nacos_grpc::naming::SLOW_CASES,
    nacos_grpc::operators::CHECKED_CASES,
    nacos_grpc::config::COMMAND_CASES,
    nacos_grpc::access::CASES,
    config::nginx::CASES,
];

/// Cases that stop, wipe or restore their store.
const DEDICATED: &[&[DedicatedCase]] = &[outages::store_outage::CASES, config::store_outage::CASES];

/// Cases that need a complete history, which other cases on the same store would compact.
const COMPLETE_HISTORY: &[&[Case]] = &[
    config::ordering::CASES,
    config::folders::EVERY_STATE_CASES,
    config::invalid_documents::REVISION_CASES,
    config::http_api::RESUME_CASES,
    config::websocket::RESUME_CASES,
];

/// Further cases with their own store, which run on one kind for each implementation.
const DEDICATED_ONCE: &[&[DedicatedCase]] = &[outages::calls::CASES, nacos_grpc::outage::CASES];

fn main() -> ExitCode {
    let mut suite = Suite::with_threads(CONCURRENT_CASES);
    // Embedded members and tasks that cases leave behind run on this runtime and outlive their
    // case.
    let runtime = Arc::new(Runtime::new().expect("a runtime can be created"));
    let kinds = store_kind::all(&runtime);
    for kind in &kinds {
        let once = kind.represents_its_implementation();
        for case in SHARED.iter().chain(SHARED_ONCE.iter().filter(|_| once)) {
            add(&mut suite, kind, case, |kind, case| {
                kind.run(async |fixture| (case.run)(&fixture).await)
            });
        }

        for case in DEDICATED
            .iter()
            .chain(DEDICATED_ONCE.iter().filter(|_| once))
        {
            add(&mut suite, kind, case, run_dedicated);
        }

        for case in COMPLETE_HISTORY {
            add(&mut suite, kind, case, |kind, case| {
                kind.run_with_dedicated_store(async |store| (case.run)(&store.fixture()).await)
            });
        }

        if once {
            add_interop(&mut suite, kind);
        }
    }

    for kind in store_kind::three_member_clusters(&runtime) {
        add(
            &mut suite,
            &kind,
            outages::leader_failure::CASES,
            run_dedicated,
        );
    }

    let exit_code = suite.run();
    // Embedded stores must be dropped before the runtime that they run on.
    drop(kinds);
    exit_code
}

/// Adds a test for each case on a kind of store.
fn add<F: Copy + Send + 'static>(
    suite: &mut Suite,
    kind: &Arc<StoreKind>,
    cases: &[framework::Case<F>],
    run: fn(&StoreKind, &framework::Case<F>) -> Result<()>,
) {
    for case in cases {
        let (kind, case) = (kind.clone(), *case);
        suite.add(format!("{kind}::{}", case.name()), move || {
            run(&kind, &case)
        });
    }
}

fn run_dedicated(kind: &StoreKind, case: &DedicatedCase) -> Result<()> {
    kind.run_with_dedicated_store(async |store| (case.run)(store).await)
}

/// Adds a test for each interoperability case and library.
fn add_interop(suite: &mut Suite, kind: &Arc<StoreKind>) {
    for library in RegistryLibrary::ALL {
        for case in interop::CASES {
            let kind = kind.clone();
            suite.add(format!("{kind}::{}::{library}", case.name()), move || {
                let program = library.program()?;
                kind.run(async |fixture| {
                    let fixture = InteropFixture {
                        fixture,
                        other_library: library,
                        program,
                    };
                    (case.run)(&fixture).await
                })
            });
        }
    }
}
