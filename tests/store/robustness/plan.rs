//! The plans of CI, and random plans for selected runs.

use framework::Target;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use crate::{
    arguments::Arguments,
    fault::{self, Fault},
    mix::Mix,
    run::Plan,
};

/// The plans of CI: number of members, and faults that are injected one after another. The longest
/// runs come first.
const CI: [(usize, &[&str]); 27] = [
    (3, &["rollback-each", "rollback-then-failover"]),
    (3, &["heal", "volumes-away"]),
    (3, &["replace", "add-and-remove"]),
    (3, &["away-until-snapshot"]),
    (3, &["rolling-restart", "move-leader", "lease-ends"]),
    (3, &["kill-leader", "pause-short"]),
    (3, &["pause-leader", "cpu-quota"]),
    (3, &["powercut-one"]),
    (3, &["powercut-all"]),
    (3, &["powercut-slow-fsync"]),
    (
        3,
        &["partition-leader", "partition-bridge", "leader-filtered"],
    ),
    (3, &["partition-oneway", "partition-follower"]),
    (3, &["packet-loss", "packet-duplication"]),
    (3, &["slow-link", "link-down", "connections-refused"]),
    (3, &["fsync-fails", "disk-slow"]),
    (3, &["disk-full", "disk-stall"]),
    (3, &["rot-wal", "rot-engine", "rot-snapshot"]),
    (3, &["kill-all", "defragment", "compact-often"]),
    (3, &["clock-jump", "restart-loop"]),
    (3, &["lying-disk"]),
    (1, &["powercut-slow-fsync"]),
    (1, &["powercut-all", "disk-full"]),
    (1, &["lying-disk"]),
    (1, &["fsync-fails", "rot-engine"]),
    (1, &["rot-wal", "restart-loop", "clock-jump"]),
    (
        1,
        &["kill-all", "pause-leader", "defragment", "compact-often"],
    ),
    (3, &["upgrade"]),
];

/// The plans of CI with TLS and authentication.
const CI_SECURE: [(usize, &[&str]); 1] = [(3, &["kill-leader", "partition-leader"])];

/// Maximum number of faults in a random plan.
const FAULTS_MAX: usize = 3;

/// Returns the plans of CI.
pub(crate) fn ci() -> Vec<Plan> {
    let plan = |(number, (members, names)): (usize, &(usize, &[&str]))| Plan {
        target: Target::Catena,
        members: *members,
        faults: names
            .iter()
            .map(|name| fault::named(name).expect("the table names faults that exist"))
            .collect(),
        secure: number >= CI.len(),
        mix: None,
        seed: number as u64 + 1,
    };
    CI.iter().chain(&CI_SECURE).enumerate().map(plan).collect()
}

/// Returns the plan of a selected run.
pub(crate) fn selected(arguments: &Arguments, number: usize) -> anyhow::Result<Plan> {
    let seed = arguments.seed + number as u64;
    let mut random = StdRng::seed_from_u64(seed);
    let drawn = if random.random_range(0..3) == 0 { 1 } else { 3 };
    let is_catena = arguments.target.is_catena();
    let (members, faults) = match &arguments.fault {
        Some(name) => {
            let known = fault::all();
            let names: Vec<_> = known.iter().map(|fault| fault.name).collect();
            let fault = fault::named(name)
                .ok_or_else(|| anyhow::anyhow!("unknown fault {name}; known are {names:?}"))?;
            let members = arguments.members.unwrap_or(fault.members_min);
            anyhow::ensure!(
                [1, 3].contains(&members) && fault.fits(members, is_catena),
                "{name} is not possible with {members} members of {}",
                arguments.target
            );
            anyhow::ensure!(
                !arguments.secure || !fault.is_upgrade,
                "{name} is not possible with --secure"
            );
            (members, vec![fault])
        }
        None => {
            let members = arguments.members.unwrap_or(drawn);
            (members, draw(&mut random, members, is_catena))
        }
    };

    Ok(Plan {
        target: arguments.target,
        members,
        faults,
        secure: arguments.secure,
        mix: arguments.mixed.then(|| Mix::of_seed(seed)),
        seed,
    })
}

/// Chooses faults that can be injected in one run.
fn draw(random: &mut StdRng, members: usize, is_catena: bool) -> Vec<Fault> {
    let fitting: Vec<_> = fault::all()
        .into_iter()
        .filter(|fault| fault.fits(members, is_catena) && !fault.loses_writes)
        .filter(|fault| !fault.is_upgrade)
        .collect();
    let first = *fitting
        .choose(random)
        .expect("there are faults for one member");
    let mut faults = vec![first];

    let others: Vec<_> = fitting
        .iter()
        .filter(|fault| fault.name != first.name && fault.can_follow(&first))
        .collect();
    for _ in 1..random.random_range(1..=FAULTS_MAX) {
        faults.extend(others.choose(random).map(|fault| **fault));
    }
    faults
}
