//! A workload: a random sequence of operations of every kind, from a seed.
//!
//! All clients of a run share one [`Workload`]. It uses only what clients may know, which it learns
//! from their responses through [`Workload::observe`]. The caller provides the randomness, so that
//! a simulation is reproducible.
//!
//! There are few keys (`k00`, `k01`, …), so that clients conflict. Every operation that writes puts
//! its own token into each value. Most deletes are transactions that also put a *marker* key (`m0`,
//! …): a delete without a token whose outcome is unknown could explain a lost write.

mod observed;
mod settings;
mod transactions;

#[cfg(test)]
mod tests;

use bytes::Bytes;

use crate::history::{
    Args, Compact, Delete, Filter, Get, LeaseGrant, LeaseId, LeaseTtl, Operation, Put, SortOrder,
    SortTarget, Txn, Value, WatchArgs,
};
use observed::Observed;
use settings::Kind;
pub use settings::Settings;

/// The next operation of a client.
#[derive(Clone, Debug)]
pub struct Request {
    /// The operation.
    pub args: Args,
    /// The token of the operation, if it writes one.
    pub token: Option<String>,
}

impl Request {
    fn without_token(args: Args) -> Self {
        Self { args, token: None }
    }
}

/// Number of marker keys that deletes write.
const MARKERS: u64 = 4;
/// Maximum distance between the last known revision and one at which a read or a watch starts.
const REVISION_DISTANCE_MAX: i64 = 100;

/// Generates the operations of one run.
#[derive(Debug)]
pub struct Workload<R> {
    random: R,
    settings: Settings,
    observed: Observed,
    tokens: u64,
    /// Number of leases whose id was chosen here.
    leases: i64,
}

impl<R: FnMut(u64) -> u64> Workload<R> {
    /// A workload that draws its randomness from `random`, which returns a number below its
    /// argument.
    pub fn new(random: R, settings: Settings) -> Self {
        Self {
            random,
            settings,
            observed: Observed::default(),
            tokens: 0,
            leases: 0,
        }
    }

    /// Returns the next operation of a client.
    pub fn next(&mut self, client: u64) -> Request {
        self.tokens += 1;
        let token = format!("c{client}-{}", self.tokens);
        match self.kind() {
            Kind::Put => self.with_token(token, Self::put),
            Kind::Delete => self.with_token(token, Self::delete_with_marker),
            Kind::BareDelete => Request::without_token(Args::Delete(self.delete())),
            Kind::Txn => self.with_token(token, Self::puts),
            Kind::CompareAndSwap => self.with_token(token, Self::compare_and_swap),
            Kind::Nested => self.with_token(token, Self::nested),
            Kind::Get => Request::without_token(Args::Get(self.get())),
            Kind::Serializable => Request::without_token(Args::Get(Get {
                serializable: true,
                ..self.any_get()
            })),
            Kind::OldRevision => Request::without_token(Args::Get(Get {
                revision: self.old_revision(),
                ..self.any_get()
            })),
            Kind::Range => Request::without_token(Args::Get(self.range())),
            Kind::Compact => Request::without_token(self.compact()),
            Kind::Grant => Request::without_token(self.grant()),
            Kind::Keepalive => Request::without_token(self.keepalive()),
            Kind::Revoke => Request::without_token(self.revoke()),
            Kind::LeasePut => self.lease_put(token),
        }
    }

    /// Learns from the result of an operation.
    pub fn observe(&mut self, ended: &Operation) {
        self.observed.observe(ended);
    }

    /// Returns a request for a watch that starts near the last known revision.
    pub fn watch(&mut self) -> WatchArgs {
        let Get { key, range_end, .. } = self.any_get();
        let filters = match self.below(8) {
            0 => vec![Filter::NoPut],
            1 => vec![Filter::NoDelete],
            _ => Vec::new(),
        };

        WatchArgs {
            key,
            range_end,
            start_revision: match self.one_in(3) {
                true => 0,
                false => self.near_revision(),
            },
            filters,
            prev_kv: self.one_in(2),
            progress_notify: self.one_in(2),
            fragment: self.one_in(3),
        }
    }

    fn kind(&mut self) -> Kind {
        let weights = self.settings.weights();
        let sum: u64 = weights.iter().map(|(_, weight)| weight).sum();
        let mut drawn = self.below(sum.max(1));
        for (kind, weight) in weights {
            if drawn < weight {
                return kind;
            }
            drawn -= weight;
        }
        Kind::Get
    }

    fn with_token(
        &mut self,
        token: String,
        make: impl FnOnce(&mut Self, &Value) -> Args,
    ) -> Request {
        let value = self.value(&token);
        Request {
            args: make(self, &value),
            token: Some(token),
        }
    }

    fn value(&mut self, token: &str) -> Value {
        let long = self.settings.long_value_bytes;
        match long > 0 && self.one_in(32) {
            true => {
                let rest = usize::try_from(long)
                    .unwrap_or(0)
                    .saturating_sub(token.len() + 1);
                format!("{token}#{}", "x".repeat(rest)).into()
            }
            false => token.to_owned().into(),
        }
    }

    /// A random number below `bound`, which is at least 1.
    fn below(&mut self, bound: u64) -> u64 {
        (self.random)(bound)
    }

    fn one_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }

    fn number(&mut self) -> u64 {
        self.below(self.settings.keys.max(1))
    }

    fn key(&mut self) -> Bytes {
        key(self.number())
    }

    fn marker(&mut self) -> Bytes {
        Bytes::from(format!("m{}", self.below(MARKERS)))
    }

    /// Returns distinct keys.
    fn keys(&mut self, count: u64) -> Vec<Bytes> {
        let first = self.number();
        let keys = self.settings.keys.max(1);
        (0..count.min(keys))
            .map(|step| key((first + step * 5 % keys) % keys))
            .collect::<std::collections::BTreeSet<_>>()
            .into_iter()
            .collect()
    }

    /// Returns an interval of a few consecutive keys.
    fn interval(&mut self) -> (Bytes, Bytes) {
        let first = self.number();
        let length = 1 + self.below(6);
        (key(first), key(first + length))
    }

    fn put(&mut self, value: &Value) -> Args {
        Args::Put(Put {
            key: self.key(),
            value: value.clone(),
            prev_kv: self.one_in(4),
            ..Put::default()
        })
    }

    fn delete(&mut self) -> Delete {
        let (key, range_end) = match self.one_in(4) {
            true => self.interval(),
            false => (self.key(), Bytes::new()),
        };
        Delete {
            key,
            range_end,
            prev_kv: self.one_in(3),
        }
    }

    fn delete_with_marker(&mut self, value: &Value) -> Args {
        let delete = Args::Delete(self.delete());
        let marker = Args::Put(Put {
            key: self.marker(),
            value: value.clone(),
            ..Put::default()
        });
        let success = match self.one_in(2) {
            true => vec![delete, marker],
            false => vec![marker, delete],
        };
        Args::Txn(Txn {
            success,
            ..Txn::default()
        })
    }

    fn get(&mut self) -> Get {
        Get {
            key: self.key(),
            ..Get::default()
        }
    }

    /// A read of one key, of several, or of all.
    fn any_get(&mut self) -> Get {
        let (key, range_end) = match self.below(8) {
            0 => (Bytes::from_static(b"\0"), Bytes::from_static(b"\0")),
            1..4 => self.interval(),
            _ => (self.key(), Bytes::new()),
        };
        Get {
            key,
            range_end,
            ..Get::default()
        }
    }

    fn range(&mut self) -> Get {
        let (key, range_end) = self.interval();
        let sorted = self.one_in(3);
        let filtered = self.one_in(5);
        Get {
            key,
            range_end,
            limit: match self.one_in(2) {
                true => i64::try_from(self.below(4)).unwrap_or(0),
                false => 0,
            },
            sort_order: match (sorted, self.one_in(2)) {
                (false, _) => SortOrder::None,
                (true, true) => SortOrder::Ascend,
                (true, false) => SortOrder::Descend,
            },
            sort_target: match (sorted, self.below(4)) {
                (false, _) | (true, 0) => SortTarget::Key,
                (true, 1) => SortTarget::Mod,
                (true, 2) => SortTarget::Value,
                (true, _) => SortTarget::Version,
            },
            keys_only: self.one_in(8),
            count_only: self.one_in(8),
            min_mod_revision: match filtered {
                true => self.near_revision().max(1),
                false => 0,
            },
            serializable: self.one_in(8),
            ..Get::default()
        }
    }

    fn compact(&mut self) -> Args {
        let behind = self.settings.compact_behind + self.below(20);
        let revision = self.observed.revision - i64::try_from(behind).unwrap_or(i64::MAX);
        match revision > self.observed.compacted {
            true => Args::Compact(Compact {
                revision,
                physical: self.one_in(2),
            }),
            false => Args::Get(self.get()),
        }
    }

    /// Returns a revision between 96 below and 3 above the last known one, or sometimes a compacted
    /// one.
    fn old_revision(&mut self) -> i64 {
        if self.one_in(8) {
            return self.observed.compacted.max(1);
        }
        let back = i64::try_from(self.below(REVISION_DISTANCE_MAX.cast_unsigned())).unwrap_or(0);
        (self.observed.revision + 3 - back).max(1)
    }

    /// Returns a revision within 100 of the last known one.
    fn near_revision(&mut self) -> i64 {
        let distance =
            i64::try_from(self.below(2 * REVISION_DISTANCE_MAX.cast_unsigned())).unwrap_or(0);
        (self.observed.revision - REVISION_DISTANCE_MAX + distance).max(1)
    }

    fn grant(&mut self) -> Args {
        let Settings {
            ttl_min, ttl_max, ..
        } = self.settings;
        let ttl = ttl_min + self.below(ttl_max.saturating_sub(ttl_min) + 1);

        let id = match self.one_in(2) {
            // The member chooses.
            true => 0,
            false => {
                self.leases += 1;
                LEASE_BASE + self.leases
            }
        };

        Args::LeaseGrant(LeaseGrant {
            ttl: i64::try_from(ttl).unwrap_or(i64::MAX),
            id,
        })
    }

    fn keepalive(&mut self) -> Args {
        let list = match self.one_in(8) {
            true => &self.observed.ended,
            false => &self.observed.leases,
        };
        let Some(id) = pick(list, &mut self.random) else {
            return self.grant();
        };
        match self.one_in(5) {
            true => Args::LeaseTtl(LeaseTtl {
                id,
                keys: self.one_in(2),
            }),
            false => Args::LeaseKeepalive(LeaseId { id }),
        }
    }

    fn revoke(&mut self) -> Args {
        match pick(&self.observed.leases, &mut self.random) {
            Some(id) => Args::LeaseRevoke(LeaseId { id }),
            None => self.grant(),
        }
    }

    fn lease_put(&mut self, token: String) -> Request {
        let Some(lease) = pick(&self.observed.leases, &mut self.random) else {
            return Request::without_token(self.grant());
        };
        self.with_token(token, |workload, value| workload.attach(value, lease))
    }
}

/// First lease id that is chosen here, far from the ids that members choose.
const LEASE_BASE: i64 = 0x1ea5_0000;

fn key(number: u64) -> Bytes {
    Bytes::from(format!("k{number:02}"))
}

fn pick(list: &[i64], random: &mut impl FnMut(u64) -> u64) -> Option<i64> {
    let at = match list.len() {
        0 => return None,
        length => random(length as u64),
    };
    list.get(usize::try_from(at).ok()?).copied()
}
