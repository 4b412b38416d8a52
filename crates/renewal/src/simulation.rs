//! Drives the decisions of a holder and its keepers through years of wrong clocks and outages.

use std::collections::{BTreeMap, BTreeSet};

use catena_tls::Summary;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::{
    Renewals,
    certificate_file::CertificateFile,
    decide::{self, Change},
};

const DAY: i64 = 86_400;

struct Cluster {
    renewals: Renewals,
    store: BTreeMap<String, Summary>,
    file: CertificateFile,
}

impl Cluster {
    fn new(now: i64, lifetime: i64) -> Self {
        let mut renewals = Renewals::default();
        for validity in decide::schedule(now, lifetime) {
            renewals.add(Summary {
                key_id: "key".to_owned(),
                names: Default::default(),
                validity,
                der: Vec::new(),
            });
        }

        let current = renewals.due(now).next().unwrap().clone();
        Self {
            renewals,
            store: BTreeMap::new(),
            file: CertificateFile {
                current,
                replaced: Vec::new(),
            },
        }
    }

    fn release(&mut self, now: i64) {
        let released = Vec::from_iter(self.store.clone());
        let due = self.renewals.due(now).next();
        for change in decide::plan_release(due, &released, &BTreeSet::new(), now) {
            match change {
                Change::Put { key, .. } => self.store.insert(key, due.unwrap().clone()),
                Change::Delete { key } => self.store.remove(&key),
            };
        }
    }

    fn renew(&mut self, now: i64, reaches_store: bool) {
        let released = self.store.values().filter(|_| reaches_store);
        let known = released.chain(&self.file.replaced);
        if let Some(&new) = decide::successors(&self.file.current, known, now).first() {
            self.file.replace(new.clone());
        }
    }
}

/// Y2.
#[test]
fn holder_has_a_valid_certificate_once_the_clocks_are_right() {
    for seed in 0..100 {
        let mut random = StdRng::seed_from_u64(seed);
        let lifetime = random.random_range(30..400) * DAY;
        let mut now = random.random_range(20_000 * DAY..30_000 * DAY);
        let mut cluster = Cluster::new(now, lifetime);

        for _ in 0..50 {
            for _ in 0..random.random_range(0..=3) {
                let wrong = now + random.random_range(-4 * lifetime..4 * lifetime);
                let mut clock = || if random.random_bool(0.7) { wrong } else { now };
                cluster.release(clock());
                cluster.renew(clock(), true);
            }
            if random.random_bool(0.2) {
                // A restore.
                cluster.store.clear();
            }
            now += random.random_range(0..lifetime / 2);

            // The store refuses a holder with an invalid certificate.
            cluster.renew(now, false);
            let validity = &cluster.file.current.validity;
            assert!(
                validity.contains(&now),
                "seed {seed}: the certificate is not valid"
            );

            cluster.release(now);
            cluster.renew(now, true);
            let expiry = cluster.file.current.validity.end;
            assert!(!decide::is_overdue(expiry, lifetime, now), "seed {seed}");
            assert!(cluster.store.len() < 20, "seed {seed}");
        }
    }
}
