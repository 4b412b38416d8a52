//! The faults. Each ends with evidence that it took effect.
//!
//! | file | faults |
//! |---|---|
//! | `kill` | SIGKILL of the leader, a follower or all members; restarts in a loop and one by one |
//! | `pause` | SIGSTOP for 0.1 to 10 s; a CPU quota |
//! | `power` | power loss of one or all members, also with slow syncs; a disk that ignores syncs |
//! | `disk` | full, slow or blocked disks; one failed sync |
//! | `corruption` | a flipped bit in a file |
//! | `rollback` | a member that returns with an earlier copy of its data directory |
//! | `network` | partitions, one-way cuts, packet loss and duplication, slow links, resets |
//! | `lease` | a lease that is not renewed while the leader is killed |
//! | `clock` | jumps of the wall clock |
//! | `maintenance` | defragmentation, compaction, transfer of leadership |
//! | `membership` | members that join, leave, are replaced, or need a snapshot after a pause |
//! | `upgrade` | members of the previous release that are upgraded one by one |

mod clock;
mod corruption;
mod definition;
mod disk;
mod kill;
mod lease;
mod maintenance;
mod membership;
mod network;
mod pause;
mod power;
mod rollback;
mod upgrade;

use definition::fault;

pub(crate) use definition::Fault;

/// All faults.
pub(crate) fn all() -> Vec<Fault> {
    let chapters = [
        kill::FAULTS,
        pause::FAULTS,
        power::FAULTS,
        disk::FAULTS,
        corruption::FAULTS,
        rollback::FAULTS,
        network::FAULTS,
        lease::FAULTS,
        clock::FAULTS,
        maintenance::FAULTS,
        membership::FAULTS,
        upgrade::FAULTS,
    ];
    chapters.concat()
}

/// Returns the fault with this name.
pub(crate) fn named(name: &str) -> Option<Fault> {
    all().into_iter().find(|fault| fault.name == name)
}
