//! Drives the decisions of three machines through years of wrong clocks, restarts, restores and bursts.

use std::{collections::BTreeMap, time::Duration};

use proptest::{collection::vec, prelude::*, test_runner::RngSeed};

use super::{
    age::Now,
    plan::{Saves, State, Verdict},
};
use crate::{
    names::next_name,
    records::{Instance, Reports, Schedule},
    retention::{self, Policy},
};

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
const ROUND_MS: i64 = 4 * HOUR_MS;
const START_MS: i64 = 20_000 * DAY_MS;

const POLICY: Policy = Policy {
    interval: Duration::from_millis(DAY_MS as u64),
    keep: 10,
};

#[derive(Clone, Debug)]
enum Event {
    SetClock {
        machine: usize,
        offset_ms: i64,
    },
    Restart {
        machine: usize,
    },
    /// Each restore makes a backup due at once.
    Restores {
        count: usize,
    },
}

#[derive(Default)]
struct Machine {
    saves: Saves,
    offset_ms: i64,
    started_ms: i64,
}

#[derive(Default)]
struct Cluster {
    machines: [Machine; 3],
    schedule: Option<Schedule>,
    /// The true time of each backup.
    backups: BTreeMap<String, i64>,
    time_ms: i64,
    saved: usize,
}

impl Cluster {
    fn apply(&mut self, event: &Event) {
        match *event {
            Event::SetClock { machine, offset_ms } => self.machines[machine].offset_ms = offset_ms,
            Event::Restart { machine } => {
                self.machines[machine].saves = Saves::default();
                self.machines[machine].started_ms = self.time_ms;
            }
            Event::Restores { count } => {
                for _ in 0..count {
                    self.schedule = None;
                    self.round(5000);
                }
            }
        }
    }

    fn round(&mut self, pause_ms: i64) {
        self.time_ms += pause_ms;
        // The machines take turns in getting the lock first.
        for turn in self.saved..self.saved + 3 {
            let state = self.state();
            let machine = &mut self.machines[turn % 3];
            let now = Now {
                wall_ms: START_MS + self.time_ms + machine.offset_ms,
                uptime: Duration::from_millis(self.time_ms.abs_diff(machine.started_ms)),
            };
            if machine
                .saves
                .decide(&state, &Instance::default(), POLICY, now)
                == Verdict::Save
            {
                self.save(now.wall_ms);
            }
        }
    }

    fn state(&self) -> State {
        let holder = Instance {
            files: self
                .schedule
                .iter()
                .map(|last| (last.file.clone(), 1))
                .collect(),
            ..Instance::default()
        };
        let reports = Reports {
            schedule: self.schedule.clone(),
            instances: [(String::new(), holder)].into(),
            ..Reports::default()
        };
        State {
            reports,
            databases: Default::default(),
        }
    }

    fn save(&mut self, since_ms: i64) {
        let file = next_name(self.backups.keys().next_back(), since_ms, true);
        self.backups.insert(file.clone(), self.time_ms);
        self.schedule = Some(Schedule {
            file,
            since_ms,
            ..Schedule::default()
        });
        self.saved += 1;

        let kept = retention::retained(self.backups.keys(), POLICY).into_iter();
        self.backups = kept
            .map(|name| (name.clone(), self.backups[name]))
            .collect();
    }

    fn age_ms(&self, backup: Option<&i64>) -> i64 {
        self.time_ms - backup.unwrap()
    }
}

fn events() -> impl Strategy<Value = Event> {
    let offset_ms = prop_oneof![
        Just(0),
        -3 * DAY_MS..3 * DAY_MS,
        -400 * DAY_MS..400 * DAY_MS
    ];
    prop_oneof![
        (0..3_usize, offset_ms)
            .prop_map(|(machine, offset_ms)| Event::SetClock { machine, offset_ms }),
        (0..3_usize).prop_map(|machine| Event::Restart { machine }),
        (1..15_usize).prop_map(|count| Event::Restores { count }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        cases: 6,
        max_shrink_iters: 0,
        ..ProptestConfig::default()
    })]

    /// Y1. Each case has about two years.
    #[test]
    fn history_and_order_survive_wrong_clocks_and_bursts(events in vec((events(), 1..60_i64), 150)) {
        let mut cluster = Cluster::default();
        (0..100).for_each(|_| cluster.round(ROUND_MS));

        for (event, rounds) in events {
            cluster.apply(&event);
            let saved_before = cluster.saved as i64;
            (0..rounds).for_each(|_| cluster.round(ROUND_MS));

            // A machine can take a backup for a round older than it is.
            let expected = 2 + rounds * ROUND_MS / (DAY_MS - ROUND_MS);
            prop_assert!(cluster.saved as i64 - saved_before <= expected, "too many backups");

            let times = || cluster.backups.values();
            prop_assert!(times().is_sorted(), "the names are out of order");
            prop_assert!(cluster.age_ms(times().max()) <= DAY_MS + ROUND_MS, "a backup is overdue");
            prop_assert!(cluster.age_ms(times().min()) >= 6 * DAY_MS, "the history is lost");
            prop_assert!(times().len() <= 4 * POLICY.keep);
        }
    }
}
