//! [`Plan`]: the workload that a seed draws.

use std::{fmt, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::growth::grouped;

/// All requests are due within this time.
pub(super) const DURATION: Duration = Duration::from_secs(7);
/// The time of the event. A lease that is not renewed after it ends within [`DURATION`].
pub(super) const EVENT_TIME: Duration = Duration::from_secs(2);

/// The members are numbered from the leader, so that both systems get the same load on it.
pub(super) const MEMBERS: usize = 3;
const LEADER: usize = 0;
const FOLLOWER: usize = 1;

/// Numbers of objects, each with the size of a value.
const SHAPES: [(usize, usize); 6] = [
    (100, 256),
    (1000, 1000),
    (20_000, 256),
    (100_000, 64),
    (10_000, 4000),
    (400, 100_000),
];

// These limits keep a workload within the capacity of etcd on two cores.
const WRITTEN_BYTES_PER_SEC_MAX: usize = 1_000_000;
const WATCH_RESPONSES_PER_SEC_MAX: usize = 1000;
/// Clients repeat their lists only up to this total size.
const LISTED_BYTES_MAX: usize = 200_000_000;
/// Listing a key costs about as much as this many bytes of a value.
const KEY_COST_BYTES: usize = 400;

/// A workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(super) data: Data,
    pub(super) clients: Clients,
    pub(super) event: Event,
}

/// The contents of the store before the measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Data {
    /// The keys that clients list, count, update and watch.
    pub(super) objects: usize,
    pub(super) value_bytes: usize,
    /// Deleted keys below the prefix of the objects.
    pub(super) deleted: usize,
    /// Puts to other keys, after the quiet watches began.
    pub(super) history: usize,
    pub(super) is_compacted: bool,
}

/// The number of clients of each kind, and their settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Clients {
    pub(super) writes_per_sec: usize,
    pub(super) lease_holders: usize,
    pub(super) quiet_watchers: usize,
    pub(super) wide_watchers: usize,
    pub(super) slow_watchers: usize,
    pub(super) unpaged_listers: usize,
    pub(super) paged_listers: usize,
    pub(super) slow_listers: usize,
    pub(super) counters: usize,
    pub(super) lockers: usize,
    pub(super) has_gateway: bool,
    /// Whether all prefer the same follower. Otherwise they are spread evenly.
    pub(super) share_a_member: bool,
}

/// The disturbance during a workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    Kill { member: usize },
    Restart { member: usize },
    Reconnect,
    Compaction,
    Expiry { leases: usize },
    Stress(Stress),
}

/// An event whose cost is not that of the store, so that only its failures are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stress {
    /// Many large puts while each sync takes this long.
    SlowDisk {
        sync: Duration,
    },
    /// Reads time out while a member is paused.
    Pause {
        member: usize,
    },
    Logins,
}

impl Plan {
    pub(crate) fn draw(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let data = Data::draw(&mut rng);
        Self {
            seed,
            data,
            clients: Clients::draw(&mut rng, &data),
            event: Event::draw(&mut rng),
        }
    }

    /// The workload of a seed, with a [`Stress`] in place of its event. Consecutive seeds get each kind.
    pub(crate) fn stressed(seed: u64) -> Self {
        let slow_disk = |millis| Stress::SlowDisk {
            sync: Duration::from_millis(millis),
        };
        let kinds = [
            Stress::Logins,
            slow_disk(20),
            slow_disk(200),
            Stress::Pause { member: FOLLOWER },
        ];
        Self {
            event: Event::Stress(kinds[seed as usize % kinds.len()]),
            ..Self::draw(seed)
        }
    }

    pub(crate) fn is_stressed(&self) -> bool {
        matches!(self.event, Event::Stress(_))
    }

    /// How often each of `listers` clients lists the objects.
    pub(super) fn list_rounds(&self, listers: usize) -> usize {
        let list_bytes = self.data.objects * (self.data.value_bytes + KEY_COST_BYTES);
        (LISTED_BYTES_MAX / (listers * list_bytes)).clamp(1, 10)
    }

    /// The member that a client uses while that member runs.
    pub(super) fn preferred_member(&self, client: usize) -> usize {
        if self.clients.share_a_member {
            FOLLOWER
        } else {
            client % MEMBERS
        }
    }
}

impl Data {
    fn draw(rng: &mut StdRng) -> Self {
        let (objects, value_bytes) = pick(rng, &SHAPES);
        Self {
            objects,
            value_bytes,
            deleted: pick(rng, &[0, 0, 20_000]),
            history: pick(rng, &[0, 30_000, 100_000]),
            is_compacted: rng.random_ratio(1, 6),
        }
    }
}

impl Clients {
    fn draw(rng: &mut StdRng, data: &Data) -> Self {
        let writes_per_sec_max = WRITTEN_BYTES_PER_SEC_MAX / data.value_bytes;
        let writes_per_sec = pick(rng, &[20, 50, 200]).min(writes_per_sec_max);
        let wide_watchers_max = WATCH_RESPONSES_PER_SEC_MAX / writes_per_sec;
        Self {
            writes_per_sec,
            lease_holders: pick(rng, &[0, 50, 200]),
            quiet_watchers: pick(rng, &[0, 50, 200]),
            wide_watchers: pick(rng, &[0, 3, 20]).min(wide_watchers_max),
            slow_watchers: pick(rng, &[0, 0, 4]),
            unpaged_listers: pick(rng, &[0, 0, 3, 8, 12]),
            paged_listers: pick(rng, &[0, 0, 1, 3]),
            slow_listers: pick(rng, &[0, 0, 0, 3, 18]),
            counters: pick(rng, &[0, 0, 1, 4]),
            lockers: pick(rng, &[0, 0, 3, 12]),
            has_gateway: rng.random_ratio(1, 4),
            share_a_member: rng.random_ratio(1, 3),
        }
    }
}

impl Event {
    fn draw(rng: &mut StdRng) -> Self {
        let member = pick(rng, &[LEADER, FOLLOWER, FOLLOWER]);
        let leases = pick(rng, &[500, 2000]);
        let events = [
            Self::Kill { member },
            Self::Restart { member },
            Self::Reconnect,
            Self::Compaction,
            Self::Expiry { leases },
        ];
        pick(rng, &events)
    }
}

fn pick<T: Copy>(rng: &mut StdRng, choices: &[T]) -> T {
    choices[rng.random_range(0..choices.len())]
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}. {}. {}.", self.data, self.clients, self.event)
    }
}

impl fmt::Display for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let objects = grouped(self.objects);
        write!(
            f,
            "Data: {objects} keys of {} bytes",
            grouped(self.value_bytes)
        )?;
        if self.deleted > 0 {
            write!(f, ", {} deleted keys", grouped(self.deleted))?;
        }
        if self.history > 0 {
            write!(f, ", a history of {} puts", grouped(self.history))?;
        }
        if self.is_compacted {
            f.write_str(", compacted")?;
        }
        Ok(())
    }
}

impl fmt::Display for Clients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = if self.share_a_member {
            "one follower"
        } else {
            "all members"
        };
        write!(
            f,
            "Clients of {place}: {} writes per second",
            self.writes_per_sec
        )?;

        for (count, kind) in [
            (self.lease_holders, "lease holder"),
            (self.quiet_watchers, "quiet watcher"),
            (self.wide_watchers, "wide watcher"),
            (self.slow_watchers, "slow watcher"),
            (self.unpaged_listers, "unpaged lister"),
            (self.paged_listers, "paged lister"),
            (self.slow_listers, "slow lister"),
            (self.counters, "key counter"),
            (self.lockers, "lock user"),
            (usize::from(self.has_gateway), "gateway"),
        ] {
            match count {
                0 => {}
                1 => write!(f, ", 1 {kind}")?,
                _ => write!(f, ", {count} {kind}s")?,
            }
        }
        Ok(())
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Kill { member: LEADER } => f.write_str("The leader is killed"),
            Self::Kill { .. } => f.write_str("A follower is killed"),
            Self::Restart { member: LEADER } => f.write_str("The leader is killed and restarts"),
            Self::Restart { .. } => f.write_str("A follower is killed and restarts"),
            Self::Reconnect => f.write_str("All clients reconnect"),
            Self::Compaction => f.write_str("The history is compacted"),
            Self::Expiry { leases } => write!(f, "{} leases expire", grouped(leases)),
            Self::Stress(Stress::SlowDisk { sync }) => {
                write!(f, "Large puts meet syncs of {sync:?}")
            }
            Self::Stress(Stress::Pause { .. }) => {
                f.write_str("Reads time out while a follower is paused")
            }
            Self::Stress(Stress::Logins) => f.write_str("Many clients log in at once"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn default_plans() -> impl Iterator<Item = Plan> {
        (1..=40).map(Plan::draw)
    }

    #[test]
    fn seed_determines_the_workload() {
        assert_eq!(Plan::draw(7), Plan::draw(7));
        assert_ne!(Plan::draw(7).to_string(), Plan::draw(8).to_string());
    }

    #[test]
    fn default_seeds_draw_every_kind_of_data_client_and_event() {
        let text: String = default_plans().map(|plan| plan.to_string()).collect();
        for part in [
            "100 keys",
            "100,000 keys",
            "100,000 bytes",
            "deleted keys",
            "100,000 puts",
            ", compacted",
            "lease holder",
            "quiet watcher",
            "wide watcher",
            "slow watcher",
            "unpaged lister",
            " paged lister",
            "slow lister",
            "key counter",
            "lock user",
            "gateway",
            "leader is killed",
            "follower is killed",
            "killed.",
            "restarts",
            "reconnect",
            "is compacted",
            "expire",
        ] {
            assert!(text.contains(part), "{part}");
        }
    }

    #[test]
    fn default_seeds_resume_watches_after_a_long_history() {
        assert!(default_plans().any(|plan| {
            let has_history = plan.data.history > 0 && !plan.data.is_compacted;
            has_history && plan.clients.quiet_watchers > 0 && plan.event == Event::Reconnect
        }));
    }

    #[test]
    fn default_seeds_have_many_large_lists_at_once() {
        assert!(default_plans().any(|Plan { data, clients, .. }| {
            clients.unpaged_listers * data.objects * data.value_bytes > 300_000_000
        }));
    }
}
