//! [`Overrides`]: finds the override that applies to an instance.
//!
//! An override names an instance by its id. A program that registers itself can have several keys and
//! new ids, so its override applies to its address, and can also be named after the address. Of several
//! overrides for one address, the latest applies.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    Endpoint, Instance,
    layout::{Area, StoredOverride},
};

/// An override, after the revision of its key.
type Written<'a> = (i64, &'a StoredOverride);

#[derive(Default)]
pub(super) struct Overrides<'a> {
    by_name: BTreeMap<(Area, &'a [u8]), Written<'a>>,
    by_address: BTreeMap<String, Written<'a>>,
    native_ids: BTreeSet<&'a [u8]>,
}

impl<'a> Overrides<'a> {
    pub(super) fn add(&mut self, area: Area, name: &'a [u8], written: Written<'a>) {
        self.by_name.insert((area, name), written);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    pub(super) fn add_native_id(&mut self, id: &'a [u8]) {
        self.native_ids.insert(id);
    }

    /// Call it after all overrides and native ids were added.
    pub(super) fn add_foreign(&mut self, instance: &Instance) {
        let Some(address) = instance.endpoints.first().map(Endpoint::address) else {
            return;
        };
        // Under the short name, the id begins with the folder of the version.
        let last_folder = instance.service.as_str().rsplit('/').next();
        let id_with_version = format!("{}/{}", last_folder.unwrap_or_default(), instance.id);

        for (area, name) in [
            (Area::Overrides, &instance.id),
            (Area::Overrides, &address),
            (Area::ShortNameOverrides, &instance.id),
            (Area::ShortNameOverrides, &id_with_version),
            (Area::ShortNameOverrides, &address),
        ] {
            // If a native instance has the same id, the override is meant for that instance.
            if !self.native_ids.contains(name.as_bytes())
                && let Some(&written) = self.by_name.get(&(area, name.as_bytes()))
            {
                let latest = self.by_address.entry(address.clone()).or_insert(written);
                if written.0 > latest.0 {
                    *latest = written;
                }
            }
        }
    }

    pub(super) fn of(&self, instance: &Instance) -> Option<&'a StoredOverride> {
        if self.is_empty() {
            return None;
        }

        let id = instance.id.as_bytes();
        let (_revision, found) = match instance.endpoints.first() {
            Some(first) if !self.native_ids.contains(id) => {
                *self.by_address.get(&first.address())?
            }
            _ => *self.by_name.get(&(Area::Overrides, id))?,
        };
        Some(found)
    }
}
