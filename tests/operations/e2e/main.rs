//! End-to-end tests: real processes, driven with the tools that users have.
//!
//! - [`etcdctl`]: unmodified etcdctl 3.7.1, 3.5.1 and 3.4, and Catena's own;
//! - [`cluster`]: bootstrap, membership changes, failures, SIGKILL under load, backup and
//!   restore;
//! - [`damage`]: recovery from damaged, missing and foreign files, by the commands that the
//!   member itself recommends;
//! - [`services`]: the user service and the gateway, `catena run`, `dev`, `up`, `ctl` and
//!   `doctor`;
//! - [`tls`]: members with certificates;
//! - [`documentation`]: the commands in README.md and `docs/`.
//!
//! A test is named `<target>_x<members>::<module>::<fact>`, followed by `/<version>` where it runs
//! with several releases of etcdctl. The tests run on Catena and, to validate the tests themselves,
//! on the real etcd.

mod cluster;
mod damage;
mod documentation;
mod etcdctl;
mod fixture;
mod services;
mod tls;

use std::{process::ExitCode, sync::Arc};

use fixture::{Case, Etcdctl};
use framework::{Pool, Suite, Target, programs::Release};

/// The etcdctl for cases that do not test etcdctl itself.
const LATEST: &[Etcdctl] = &[Etcdctl::Etcd(Release::V37)];

/// All releases of etcd's etcdctl.
const RELEASES: &[Etcdctl] = &[
    Etcdctl::Etcd(Release::V37),
    Etcdctl::Etcd(Release::V35),
    Etcdctl::Etcd(Release::V34),
];

/// The releases, and Catena's own etcdctl.
const EVERY: &[Etcdctl] = &[
    Etcdctl::Etcd(Release::V37),
    Etcdctl::Etcd(Release::V35),
    Etcdctl::Etcd(Release::V34),
    Etcdctl::Catena,
];

/// All cases and the programs with which they run. The slowest cases come first, so that
/// the others run at the same time.
const CASES: &[(&[Case], &[Etcdctl])] = &[
    (etcdctl::operations::LATEST_ETCDCTL, LATEST),
    (cluster::kill::CASES, LATEST),
    (services::up::CASES, LATEST),
    (services::three_machines::CASES, LATEST),
    (services::run::CASES, LATEST),
    (services::metrics::CASES, LATEST),
    (services::safe_documents::CASES, LATEST),
    (services::ctl::CASES, LATEST),
    (services::listing::CASES, LATEST),
    (services::dev::CASES, LATEST),
    (services::doctor::CASES, LATEST),
    (services::live_config::CASES, LATEST),
    (services::other_languages::CASES, LATEST),
    (services::sealed_config::CASES, LATEST),
    (damage::files::CASES, LATEST),
    (damage::directory::CASES, LATEST),
    (damage::corruption::CASES, &[Etcdctl::Catena]),
    (damage::healing::CASES, &[Etcdctl::Catena]),
    (damage::log_directory::CASES, &[Etcdctl::Catena]),
    (damage::lost_quorum::CASES, &[Etcdctl::Catena]),
    (damage::restore::CASES, &[Etcdctl::Catena]),
    (damage::rollback::CASES, &[Etcdctl::Catena]),
    (damage::wiped::CASES, &[Etcdctl::Catena]),
    (cluster::upgrade::CASES, &[Etcdctl::Catena]),
    (etcdctl::operations::CASES, EVERY),
    (
        etcdctl::operations::SAME_VERSION,
        &[Etcdctl::Etcd(Release::V37), Etcdctl::Catena],
    ),
    (cluster::membership::CASES, LATEST),
    (cluster::snapshot::CASES, LATEST),
    (cluster::snapshot::EVERY_ETCDCTL, EVERY),
    (cluster::failure::CASES, LATEST),
    (etcdctl::same_output::CASES, LATEST),
    (etcdctl::keys::CASES, RELEASES),
    (
        etcdctl::watch::LATEST_ETCDCTL,
        &[Etcdctl::Etcd(Release::V37), Etcdctl::Catena],
    ),
    (etcdctl::watch::CASES, EVERY),
    (etcdctl::lease::CASES, EVERY),
];

fn main() -> ExitCode {
    if let Some(code) = documentation::example::run_if_requested() {
        return code;
    }

    let pools: Vec<_> = [Target::Catena, Target::Etcd(Release::V37)]
        .into_iter()
        .flat_map(|target| [1, 3].map(|members| Arc::new(Pool::new(target, members))))
        .collect();
    let mut suite = Suite::from_args();
    documentation::add_pages(&mut suite);
    tls::add_cases(&mut suite);
    cluster::migration::add_cases(&mut suite);
    cluster::migration_mistakes::add_cases(&mut suite);
    for (cases, programs) in CASES {
        fixture::add_cases(&mut suite, &pools, cases, programs);
    }
    suite.run()
}
