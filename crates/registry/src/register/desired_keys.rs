//! The keys that an instance should have in the store, compared with those that it has.
//!
//! Every write is conditional: on the absence of the keys, or on the exact revisions at which they
//! were read. So a write whose outcome is unknown can be repeated safely.
//!
//! A key in the store belongs to this registration if one of these holds:
//! - it is attached to one of the registration's leases;
//! - its value, in the native layout, contains the registration's epoch;
//! - its value, in any other layout, equals ours. It then contains our own address, at which no
//!   other process can listen.

use std::collections::BTreeMap;

use bytes::Bytes;
use catena_client::{
    pb::{Compare, KeyValueView, PutRequest, RequestOp, TxnRequest, TxnResponse},
    request::{self, Operation},
};
use serde::{Deserialize, de::IgnoredAny};

use crate::{
    Finishing, Instance, Layout, Ulid,
    layout::{EntryKind, StoredOverride},
};

/// What others have decided about an instance's keys in layouts other than the native one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Copies {
    pub(crate) overridden: StoredOverride,
    /// Whether the name belongs to another service there.
    pub(crate) is_withdrawn: bool,
}

/// The keys that an instance should have, all attached to one lease.
#[derive(Debug)]
pub(crate) struct DesiredKeys {
    lease: i64,
    epoch: Ulid,
    is_finishing: bool,
    keys: Vec<DesiredKey>,
    /// Keys whose names contain the id of an earlier lease. Every write deletes these keys.
    earlier_lease_keys: Vec<Bytes>,
}

/// One key, with the value that it should have.
#[derive(Debug)]
struct DesiredKey {
    layout: Layout,
    key: Bytes,
    value: Bytes,
    /// Whether the key should exist. If not, it is deleted.
    present: bool,
}

/// The keys as read from the store, in the order of [`DesiredKeys::keys`]. `None` if a key does not
/// exist.
pub(crate) type ObservedKeys = Vec<Option<KeyValueView>>;

/// A key that belongs to another process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConflictingKey {
    pub(crate) key: String,
    pub(crate) epoch: Option<Ulid>,
}

/// Result of comparing the store with the desired keys.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum KeyState {
    /// All keys are as desired.
    InSync,
    /// A key is missing or outdated.
    OutOfSync,
    /// A key belongs to another process.
    Conflict(ConflictingKey),
}

impl DesiredKeys {
    /// The keys of `instance` in `layouts`, attached to `lease`. `own_leases` are the current and
    /// earlier leases of the registration. `old_address_keys` are keys that contain an earlier
    /// address of the instance.
    pub(crate) fn new(
        namespace: &str,
        instance: &Instance,
        (layouts, kind): (&[Layout], EntryKind),
        copies: &Copies,
        lease: i64,
        own_leases: &[i64],
        old_address_keys: &[Bytes],
    ) -> Self {
        let mut for_others = instance.clone();
        copies.overridden.apply(&mut for_others);
        // Most clients of other frameworks ignore weights, so weight 0 removes the key too.
        if copies.is_withdrawn || copies.overridden.fields.stops_calls() {
            for_others.enabled = false;
        }

        let desired = |layout: &Layout| {
            // Readers of the native layout apply the override themselves.
            let instance = if *layout == Layout::Native {
                instance
            } else {
                &for_others
            };
            DesiredKey {
                layout: *layout,
                key: kind.key(*layout, namespace, instance, lease).into(),
                value: kind.value(*layout, namespace, instance).into(),
                present: layout.can_represent(instance),
            }
        };

        // Another process may have the address by now, so these keys are compared like all others.
        let old_address_keys = old_address_keys.iter().map(|key| DesiredKey {
            layout: Layout::GrpcNaming,
            key: key.clone(),
            value: Bytes::new(),
            present: false,
        });

        let earlier = own_leases.iter().filter(|earlier| **earlier != lease);
        let earlier_lease_keys =
            earlier
                .filter(|_| layouts.contains(&Layout::GoZero))
                .map(|earlier| {
                    kind.key(Layout::GoZero, namespace, instance, *earlier)
                        .into()
                });

        Self {
            lease,
            epoch: instance.epoch,
            is_finishing: Finishing::of(instance).is_some(),
            earlier_lease_keys: earlier_lease_keys.collect(),
            keys: layouts
                .iter()
                .map(desired)
                .chain(old_address_keys)
                .collect(),
        }
    }

    /// The names of all keys.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.keys.iter().map(|desired| &desired.key)
    }

    /// A transaction that writes the keys if the store has none of them. The condition includes the
    /// keys that should not exist. Otherwise the transaction reads all keys.
    pub(crate) fn create_txn(&self) -> TxnRequest {
        let absent = |desired: &DesiredKey| request::absent(desired.key.clone());
        let present = self.keys.iter().filter(|desired| desired.present);
        let puts = present.map(|desired| self.put(desired));
        TxnRequest {
            compare: self.keys.iter().map(absent).collect(),
            success: puts.chain(self.deletes_of_earlier_lease_keys()).collect(),
            failure: self.get_ops(),
        }
    }

    /// A transaction that writes the keys if they are still as observed. Otherwise it reads them.
    pub(crate) fn replace_txn(&self, observed: &ObservedKeys, own_leases: &[i64]) -> TxnRequest {
        let pairs = || self.keys.iter().zip(observed);
        let unchanged = |(desired, observed): (&DesiredKey, &Option<KeyValueView>)| {
            unchanged(desired, observed)
        };

        let op = |(desired, observed): (&DesiredKey, &Option<KeyValueView>)| match observed {
            _ if desired.present => Some(self.put(desired)),
            Some(kv) if self.is_own(desired, kv, own_leases) => {
                Some(request::delete(desired.key.clone()).op())
            }
            Some(_) | None => None,
        };
        let ops = pairs().filter_map(op);
        TxnRequest {
            compare: pairs().map(unchanged).collect(),
            success: ops.chain(self.deletes_of_earlier_lease_keys()).collect(),
            failure: self.get_ops(),
        }
    }

    /// The keys that a failed transaction has read.
    pub(crate) fn observed(&self, response: &TxnResponse) -> ObservedKeys {
        let first = |op| request::range_response(op).kvs.first().map(|kv| kv.view());
        let observed: ObservedKeys = response.responses.iter().map(first).collect();
        // Missing entries count as absent keys. The condition of the next write then fails, so
        // nothing is overwritten.
        self.keys
            .iter()
            .zip(observed.into_iter().chain(std::iter::repeat(None)))
            .map(|(_, observed)| observed)
            .collect()
    }

    /// Compares the store with the desired keys. If a key should not exist here but another process
    /// has it, that is not a conflict.
    pub(crate) fn compare(&self, observed: &ObservedKeys, own_leases: &[i64]) -> KeyState {
        let mut state = KeyState::InSync;
        for (desired, observed) in self.keys.iter().zip(observed) {
            match observed {
                Some(kv) if self.is_own(desired, kv, own_leases) => {
                    let is_current =
                        desired.present && kv.value == desired.value && kv.lease == self.lease;
                    if !is_current {
                        state = KeyState::OutOfSync;
                    }
                }
                Some(kv) if desired.present && !self.is_finishing && is_finishing(desired, kv) => {
                    state = KeyState::OutOfSync;
                }
                Some(kv) if desired.present => {
                    return KeyState::Conflict(conflicting_key(desired, kv));
                }
                None if desired.present => state = KeyState::OutOfSync,
                Some(_) | None => {}
            }
        }
        state
    }

    fn is_own(&self, desired: &DesiredKey, kv: &KeyValueView, own_leases: &[i64]) -> bool {
        if kv.lease != 0 && own_leases.contains(&kv.lease) {
            return true;
        }
        match desired.layout {
            Layout::Native => epoch_of(&kv.value) == Some(self.epoch),
            Layout::Kratos | Layout::GrpcNaming | Layout::GoZero | Layout::Plain => {
                kv.value == desired.value
            }
        }
    }

    fn put(&self, desired: &DesiredKey) -> RequestOp {
        let put = request::put(desired.key.clone(), desired.value.clone());
        PutRequest {
            lease: self.lease,
            ..put
        }
        .op()
    }

    fn get_ops(&self) -> Vec<RequestOp> {
        let get = |desired: &DesiredKey| request::get(desired.key.clone()).op();
        self.keys.iter().map(get).collect()
    }

    fn deletes_of_earlier_lease_keys(&self) -> impl Iterator<Item = RequestOp> {
        let keys = self.earlier_lease_keys.iter();
        keys.map(|key| request::delete(key.clone()).op())
    }
}

fn unchanged(desired: &DesiredKey, observed: &Option<KeyValueView>) -> Compare {
    match observed {
        Some(kv) => request::modified_at(desired.key.clone(), kv.mod_revision),
        None => request::absent(desired.key.clone()),
    }
}

/// Whether a key is that of an instance which only finishes its streams. Other layouts have no key for
/// such an instance.
fn is_finishing(desired: &DesiredKey, kv: &KeyValueView) -> bool {
    #[derive(Deserialize)]
    struct Labels {
        metadata: BTreeMap<String, IgnoredAny>,
    }

    let has_label = |labels: Labels| {
        Finishing::LABELS
            .iter()
            .any(|label| labels.metadata.contains_key(*label))
    };
    desired.layout == Layout::Native && serde_json::from_slice(&kv.value).is_ok_and(has_label)
}

fn conflicting_key(desired: &DesiredKey, kv: &KeyValueView) -> ConflictingKey {
    ConflictingKey {
        key: String::from_utf8_lossy(&desired.key).into_owned(),
        epoch: match desired.layout {
            Layout::Native => epoch_of(&kv.value),
            Layout::Kratos | Layout::GrpcNaming | Layout::GoZero | Layout::Plain => None,
        },
    }
}

/// The epoch in a native value. Other fields are ignored.
fn epoch_of(value: &[u8]) -> Option<Ulid> {
    #[derive(Deserialize)]
    struct Epoch {
        epoch: Ulid,
    }
    let value: Option<Epoch> = serde_json::from_slice(value).ok();
    value.map(|value| value.epoch)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ServiceName, Status};

    const LEASE: i64 = 9;

    fn instance() -> Instance {
        let service = ServiceName::new("user").unwrap();
        Instance {
            epoch: Ulid::from_parts(1, 1),
            ..Instance::new(service, "1", vec!["grpc://h:1".parse().unwrap()])
        }
    }

    fn desired_keys(instance: &Instance, layouts: &[Layout]) -> DesiredKeys {
        let layouts = (layouts, EntryKind::Independent);
        DesiredKeys::new(
            "default",
            instance,
            layouts,
            &Copies::default(),
            LEASE,
            &[7, LEASE],
            &[],
        )
    }

    fn stored(desired_keys: &DesiredKeys, lease: i64) -> ObservedKeys {
        let kv = |desired: &DesiredKey| {
            Some(KeyValueView {
                key: desired.key.clone(),
                value: desired.value.clone(),
                lease,
                mod_revision: 5,
                ..KeyValueView::default()
            })
        };
        desired_keys.keys.iter().map(kv).collect()
    }

    #[test]
    fn own_keys_are_recognised_by_lease_epoch_or_value() {
        let both = desired_keys(&instance(), &[Layout::Native, Layout::Plain]);
        assert_eq!(
            both.compare(&stored(&both, LEASE), &[LEASE]),
            KeyState::InSync
        );

        // The key is attached to another lease than desired, so it is rewritten.
        assert_eq!(
            both.compare(&stored(&both, 4), &[LEASE]),
            KeyState::OutOfSync
        );
        assert_eq!(
            both.compare(&vec![None, None], &[LEASE]),
            KeyState::OutOfSync
        );

        let mut other = instance();
        other.epoch = Ulid::from_parts(2, 2);

        let theirs = stored(&desired_keys(&other, &[Layout::Native, Layout::Plain]), 4);
        let conflict = KeyState::Conflict(ConflictingKey {
            key: "/registry/v1/default/user/1".to_owned(),
            epoch: Some(other.epoch),
        });
        assert_eq!(both.compare(&theirs, &[LEASE]), conflict);
        // A key on one of our earlier leases was written by this registration.
        assert_eq!(both.compare(&theirs, &[4, LEASE]), KeyState::OutOfSync);

        let mut foreign = stored(&both, 4);
        foreign[1].as_mut().unwrap().value = "other:1".into();
        let conflict = KeyState::Conflict(ConflictingKey {
            key: "/services/user/1".to_owned(),
            epoch: None,
        });
        assert_eq!(both.compare(&foreign, &[LEASE]), conflict);
    }

    #[test]
    fn keys_that_cannot_express_draining_are_deleted() {
        let mut draining = instance();
        draining.status = Status::Draining;
        let desired_keys = desired_keys(&draining, &[Layout::Native, Layout::Plain]);
        let observed = stored(&desired_keys, LEASE);
        assert_eq!(
            desired_keys.compare(&observed, &[LEASE]),
            KeyState::OutOfSync
        );

        let write = desired_keys.replace_txn(&observed, &[LEASE]);
        let deletion = request::delete("/services/user/1").op();
        assert_eq!(write.success.len(), 2);
        assert_eq!(write.success[1], deletion);

        // A key of another process is left alone.
        let mut foreign = stored(&desired_keys, LEASE);
        let plain = foreign[1].as_mut().unwrap();
        (plain.lease, plain.value) = (3, "other:1".into());
        assert_eq!(desired_keys.compare(&foreign, &[LEASE]), KeyState::InSync);
        assert_eq!(
            desired_keys.replace_txn(&foreign, &[LEASE]).success.len(),
            1
        );
    }

    #[test]
    fn keys_named_after_earlier_leases_are_deleted() {
        let desired_keys = desired_keys(&instance(), &[Layout::GoZero]);
        let expected = request::delete("user/7").op();
        for write in [
            desired_keys.create_txn(),
            desired_keys.replace_txn(&vec![None], &[]),
        ] {
            assert_eq!(write.success.last(), Some(&expected));
        }
    }

    #[test]
    fn own_keys_under_an_old_address_are_deleted() {
        let old_address_keys = [Bytes::from("user/old:1")];
        let desired_keys = DesiredKeys::new(
            "default",
            &instance(),
            (&[Layout::GrpcNaming], EntryKind::Independent),
            &Copies::default(),
            LEASE,
            &[LEASE],
            &old_address_keys,
        );

        let mut observed = stored(&desired_keys, LEASE);
        assert_eq!(
            desired_keys.compare(&observed, &[LEASE]),
            KeyState::OutOfSync
        );

        let write = desired_keys.replace_txn(&observed, &[LEASE]);
        assert_eq!(
            write.success.last(),
            Some(&request::delete("user/old:1").op())
        );
        assert_eq!(write.compare.len(), 2);

        // Another process has the address now.
        observed[1].as_mut().unwrap().lease = 3;
        observed[1].as_mut().unwrap().value = "theirs".into();
        assert_eq!(desired_keys.compare(&observed, &[LEASE]), KeyState::InSync);
        assert_eq!(
            desired_keys.replace_txn(&observed, &[LEASE]).success.len(),
            1
        );
    }

    #[test]
    fn write_checks_keys_that_should_not_exist() {
        let mut draining = instance();
        draining.status = Status::Draining;
        let desired_keys = desired_keys(&draining, &[Layout::Kratos]);
        let write = desired_keys.create_txn();
        assert_eq!(write.compare, [request::absent("/microservices/user/1")]);
        assert!(write.success.is_empty());
    }

    #[test]
    fn writes_are_conditional_on_observed_revisions() {
        let desired_keys = desired_keys(&instance(), &[Layout::Native, Layout::Plain]);
        let mut observed = stored(&desired_keys, LEASE);
        observed[1] = None;
        let write = desired_keys.replace_txn(&observed, &[LEASE]);
        let native = request::modified_at("/registry/v1/default/user/1", 5);
        let plain = request::absent("/services/user/1");
        assert_eq!(write.compare, [native, plain]);
        assert_eq!(write.failure.len(), 2);
    }
}
