//! [`ServiceTable`]: the keys of one service. It does no I/O.
//!
//! Two operations change the table: an event of a watch, and a complete read of the store, which
//! replaces all rows. In two cases, an instance that the store no longer has is retained for a while,
//! because it is most likely alive and about to register again:
//!
//! - the store was restored or wiped ([`History::Lost`]);
//! - its lease has expired after an outage. Such a row is in its grace period; see [`kept`](super::kept).
//!
//! Copies of instances, instances of other services and the data of applications are only counted.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use catena_client::{
    pb::{Event, EventType, KeyValueView, RangeRequest},
    request,
};
use tokio::time::Instant;

use super::{
    kept::GRACE_PERIOD,
    merge::{Candidate, merge},
    overrides::Overrides,
};
use crate::{
    Endpoint, Instance, ServiceName, ServiceSettings,
    layout::{self, Area, Entry, Prefixes, StoredOverride, Unreadable},
};

/// The most unreadable keys that are kept. The data of an application can look like such keys.
const UNREADABLE_MAX: usize = 1000;

/// The keys of a service by area, and the state published from them.
#[derive(Debug)]
pub(super) struct ServiceTable {
    service: ServiceName,
    prefixes: BTreeMap<Area, String>,
    retention: Duration,
    rows: BTreeMap<RowKey, Row>,
    /// The keys whose values no layout can decode.
    unreadable: BTreeMap<RowKey, Unreadable>,
    /// The number of keys that the store has, including those without a row.
    key_counts: BTreeMap<Area, i64>,
    /// The leases that are not known to be renewed since an outage. Their rows get a grace period.
    pub(super) overdue_leases: BTreeSet<i64>,
    /// The instances as last published. Unchanged ones keep their `Arc`.
    published: Arc<[Arc<Instance>]>,
    settings: Arc<ServiceSettings>,
}

/// An area, and the part of the key after the area's prefix.
pub(super) type RowKey = (Area, Bytes);

#[derive(Debug)]
struct Row {
    content: RowContent,
    revision: i64,
    /// Set if the store no longer has the key: the time at which the row is removed.
    retained_until: Option<Instant>,
    lease: i64,
    is_in_grace: bool,
}

#[derive(Debug)]
enum RowContent {
    Entry(Box<Entry>),
    Override(Box<StoredOverride>),
    Settings(Box<ServiceSettings>),
}

/// How a read of the store relates to the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum History {
    /// The store's history continues.
    Same,
    /// The store was restored, wiped or replaced.
    Lost,
}

impl ServiceTable {
    pub(super) fn new(
        namespace: &str,
        service: ServiceName,
        added: &Prefixes,
        retention: Duration,
    ) -> Self {
        Self {
            prefixes: Area::of_service(namespace, &service, added),
            overdue_leases: BTreeSet::new(),
            service,
            retention,
            rows: BTreeMap::new(),
            unreadable: BTreeMap::new(),
            key_counts: BTreeMap::new(),
            published: Arc::new([]),
            settings: Arc::default(),
        }
    }

    /// The prefix of the area's keys. [`Area::Settings`] has one key, which is returned whole.
    fn prefix(&self, area: Area) -> &str {
        self.prefixes.get(&area).map_or("", String::as_str)
    }

    /// The request for the keys of each area.
    pub(super) fn ranges(&self) -> Vec<(Area, RangeRequest)> {
        let range = |(area, prefix): (&Area, &String)| match area {
            Area::Settings => (*area, request::get(prefix.clone())),
            _ => (*area, request::get_prefix(prefix.clone())),
        };
        self.prefixes.iter().map(range).collect()
    }

    /// Adds a key that a read has found.
    pub(super) fn add(&mut self, area: Area, kv: &KeyValueView) {
        *self.key_counts.entry(area).or_default() += 1;
        self.put(area, kv);
    }

    /// Replaces the areas and the keys by those of a complete read of the store.
    pub(super) fn load(&mut self, reading: Self, history: History, now: Instant) {
        let before = std::mem::replace(&mut self.rows, reading.rows);
        self.prefixes = reading.prefixes;
        self.unreadable = reading.unreadable;
        self.key_counts = reading.key_counts;

        for (key, mut row) in before {
            if history == History::Same && self.overdue_leases.contains(&row.lease) {
                row.begin_grace(now);
            }
            let retained_until = match history {
                History::Lost => row.retained_until.or(Some(now + self.retention)),
                History::Same => row.retained_until,
            };
            if retained_until.is_some() && !self.unreadable.contains_key(&key) {
                row.retained_until = retained_until;
                self.rows.entry(key).or_insert(row);
            }
        }
    }

    /// Publishes cached instances and settings until the store has been read.
    pub(super) fn preload(&mut self, instances: Vec<Instance>, settings: ServiceSettings) {
        self.published = instances.into_iter().map(Arc::new).collect();
        self.settings = Arc::new(settings);
    }

    /// Applies an event of a watch.
    pub(super) fn apply(&mut self, area: Area, event: &Event) {
        let Some(kv) = event.kv() else { return };
        let kv = kv.view();
        match event.kind() {
            EventType::Put if kv.version == 1 => self.add(area, &kv),
            EventType::Put => self.put(area, &kv),
            EventType::Delete => {
                *self.key_counts.entry(area).or_default() -= 1;
                if let Some(row_key) = self.row_key(area, &kv.key) {
                    self.delete(&row_key);
                }
            }
        }
    }

    fn delete(&mut self, key: &RowKey) {
        self.unreadable.remove(key);
        let is_in_grace = self.rows.get_mut(key).is_some_and(|row| {
            self.overdue_leases.contains(&row.lease) && row.begin_grace(Instant::now())
        });
        if !is_in_grace {
            self.rows.remove(key);
        }
    }

    /// The leases of the instances that Catena has not registered.
    pub(super) fn foreign_leases(&self) -> BTreeSet<i64> {
        let mut foreign = BTreeSet::new();
        let mut own = BTreeSet::from([0]);
        for ((area, _), row) in &self.rows {
            if *area == Area::Native {
                own.insert(row.lease);
            } else if row.instance().is_some() && row.retained_until.is_none() {
                foreign.insert(row.lease);
            }
        }
        &foreign - &own
    }

    /// The rows in a grace period, each with the address of its instance.
    pub(super) fn rows_in_grace(&self) -> Vec<(RowKey, Endpoint)> {
        let in_grace = self.rows.iter().filter(|(_, row)| row.is_in_grace);
        in_grace
            .filter_map(|(key, row)| {
                Some((key.clone(), row.instance()?.endpoints.first()?.clone()))
            })
            .collect()
    }

    /// The instances that are only retained.
    pub(super) fn kept_rows(&self) -> Vec<(RowKey, Instance)> {
        let kept = self
            .rows
            .iter()
            .filter(|(_, row)| row.retained_until.is_some());
        kept.filter_map(|(key, row)| Some((key.clone(), row.instance()?.clone())))
            .collect()
    }

    /// The instances as the store has them, without their overrides, and each with its lease.
    pub(super) fn stored_instances(&self) -> impl Iterator<Item = (&Instance, i64)> {
        let stored = self
            .rows
            .values()
            .filter(|row| row.retained_until.is_none());
        stored.filter_map(|row| Some((row.instance()?, row.lease)))
    }

    /// Adds an instance that another process keeps.
    pub(super) fn add_kept(&mut self, instance: Instance) {
        let key = (Area::Root, Bytes::from(instance.id.clone()));
        self.rows.entry(key).or_insert(Row {
            content: RowContent::Entry(Box::new(Entry::new(crate::Layout::GoZero, instance))),
            revision: 0,
            retained_until: Some(Instant::now()),
            lease: 0,
            is_in_grace: false,
        });
    }

    /// Removes a row, unless its instance has registered again.
    pub(super) fn drop_kept_row(&mut self, key: &RowKey) {
        if self
            .rows
            .get(key)
            .is_some_and(|row| row.retained_until.is_some())
        {
            self.rows.remove(key);
        }
    }

    /// Removes the rows in a grace period whose instances have registered again under another key. They would
    /// otherwise return when that key is deleted.
    pub(super) fn drop_replaced_rows(&mut self) {
        let in_grace = self.rows_in_grace();
        if in_grace.is_empty() {
            return;
        }

        let addresses: BTreeSet<String> = self
            .stored_instances()
            .flat_map(|(instance, _)| instance.endpoints.iter().map(Endpoint::address))
            .collect();
        for (key, endpoint) in in_grace {
            if addresses.contains(&endpoint.address()) {
                self.rows.remove(&key);
            }
        }
    }

    /// Removes rows whose retention has ended. Returns whether there were any.
    pub(super) fn expire(&mut self, now: Instant) -> bool {
        let before = self.rows.len();
        self.rows
            .retain(|_, row| row.retained_until.is_none_or(|until| until > now));
        self.rows.len() != before
    }

    /// When the retention of a row ends next.
    pub(super) fn next_expiry(&self) -> Option<Instant> {
        self.rows
            .values()
            .filter_map(|row| row.retained_until)
            .min()
    }

    /// Whether there are instances that the store has lost and that are only retained.
    pub(super) fn has_retained(&self) -> bool {
        let retained =
            |row: &Row| row.retained_until.is_some() && matches!(row.content, RowContent::Entry(_));
        self.rows.values().any(retained)
    }

    /// The number of values that no layout can decode, up to [`UNREADABLE_MAX`].
    pub(super) fn skipped(&self) -> usize {
        self.unreadable.len()
    }

    /// The keys whose values no layout can decode, with the reasons.
    pub(super) fn unreadable(&self) -> impl Iterator<Item = (String, String)> {
        self.unreadable.iter().map(|((area, rest), reason)| {
            let key = format!("{}{}", self.prefix(*area), String::from_utf8_lossy(rest));
            (key, reason.0.clone())
        })
    }

    /// The number of all keys that the store has in an area.
    pub(super) fn key_count(&self, area: Area) -> i64 {
        self.key_counts.get(&area).copied().unwrap_or_default()
    }

    /// The whole keys of an area's rows, each with its revision. Retained rows are left out.
    pub(super) fn key_revisions(&self, area: Area) -> BTreeMap<Bytes, i64> {
        let prefix = self.prefix(area).as_bytes();
        let mut revisions = BTreeMap::new();
        for ((row_area, rest), row) in &self.rows {
            if *row_area == area && row.retained_until.is_none() {
                revisions.insert([prefix, rest].concat().into(), row.revision);
            }
        }
        revisions
    }

    /// The instances, sorted by id. Unchanged instances keep their `Arc`; if none changed, so does
    /// the whole slice.
    pub(super) fn instances(&mut self) -> Arc<[Arc<Instance>]> {
        let candidates = self.rows.values().filter_map(|row| match &row.content {
            RowContent::Entry(entry) => Some(Candidate {
                entry,
                retained: row.retained_until.is_some(),
            }),
            RowContent::Override(_) | RowContent::Settings(_) => None,
        });

        let mut merged = merge(candidates.collect());
        let overrides = self.overrides();
        for instance in &mut merged {
            if let Some(over) = overrides.of(instance) {
                over.apply(instance.to_mut());
            }
        }

        let unchanged = |instance: &Instance| {
            let index = self
                .published
                .binary_search_by(|previous| previous.id.cmp(&instance.id));
            let previous = &self.published[index.ok()?];
            previous
                .same_for_callers(instance)
                .then(|| previous.clone())
        };

        let all: Arc<[Arc<Instance>]> = merged
            .into_iter()
            .map(|instance| unchanged(&instance).unwrap_or_else(|| Arc::new(instance.into_owned())))
            .collect();
        let same = all.len() == self.published.len()
            && all
                .iter()
                .zip(self.published.iter())
                .all(|(a, b)| Arc::ptr_eq(a, b));
        if !same {
            self.published = all;
        }
        self.published.clone()
    }

    fn overrides(&self) -> Overrides<'_> {
        let mut overrides = Overrides::default();
        for ((area, name), row) in &self.rows {
            if let RowContent::Override(over) = &row.content {
                overrides.add(*area, name, (row.revision, over));
            }
        }
        if overrides.is_empty() {
            return overrides;
        }

        let (native, foreign): (Vec<_>, Vec<_>) = self
            .rows
            .iter()
            .partition(|((area, _), _)| *area == Area::Native);
        for ((_, id), _) in native {
            overrides.add_native_id(id);
        }
        for instance in foreign.iter().filter_map(|(_, row)| row.instance()) {
            overrides.add_foreign(instance);
        }
        overrides
    }

    /// The state set by [`preload`](Self::preload), until the store has been read.
    pub(super) fn published(&self) -> (Arc<[Arc<Instance>]>, Arc<ServiceSettings>) {
        (self.published.clone(), self.settings.clone())
    }

    /// The service's settings.
    pub(super) fn settings(&mut self) -> Arc<ServiceSettings> {
        let found = self.rows.values().find_map(|row| match &row.content {
            RowContent::Settings(settings) => Some(&**settings),
            RowContent::Entry(_) | RowContent::Override(_) => None,
        });
        let settings = found.cloned().unwrap_or_default();
        if *self.settings != settings {
            self.settings = Arc::new(settings);
        }
        self.settings.clone()
    }

    fn put(&mut self, area: Area, kv: &KeyValueView) {
        let Some(row_key) = self.row_key(area, &kv.key) else {
            return;
        };
        self.rows.remove(&row_key);
        self.unreadable.remove(&row_key);

        match self.read(&row_key, kv) {
            Ok(Some(content)) => {
                let row = Row {
                    content,
                    lease: kv.lease,
                    is_in_grace: false,
                    revision: kv.mod_revision,
                    retained_until: None,
                };
                self.rows.insert(row_key, row);
            }
            Err(reason) if self.unreadable.len() < UNREADABLE_MAX => {
                self.unreadable.insert(row_key, reason);
            }
            Ok(None) | Err(_) => {}
        }
    }

    /// Returns `None` for a key that says nothing about this service.
    fn read(
        &self,
        (area, rest): &RowKey,
        kv: &KeyValueView,
    ) -> Result<Option<RowContent>, Unreadable> {
        let rest = std::str::from_utf8(rest).unwrap_or_default();
        Ok(match area {
            Area::Overrides | Area::ShortNameOverrides => {
                Some(RowContent::Override(serde_json::from_slice(&kv.value)?))
            }
            Area::Settings => Some(RowContent::Settings(serde_json::from_slice(&kv.value)?)),
            Area::Native | Area::Kratos | Area::Root | Area::Plain | Area::Added(_) => {
                let entry = layout::decode(*area, &self.service, rest, kv)?;
                entry.map(|entry| RowContent::Entry(Box::new(entry)))
            }
        })
    }

    fn row_key(&self, area: Area, key: &[u8]) -> Option<RowKey> {
        let rest = key.strip_prefix(self.prefix(area).as_bytes())?;
        // A slice would keep the whole response in memory.
        Some((area, Bytes::copy_from_slice(rest)))
    }
}

impl Row {
    fn instance(&self) -> Option<&Instance> {
        match &self.content {
            RowContent::Entry(entry) => Some(&entry.instance),
            _ => None,
        }
    }

    /// Retains the row if it has an instance, and returns whether it has.
    fn begin_grace(&mut self, now: Instant) -> bool {
        self.is_in_grace = self.instance().is_some();
        if self.is_in_grace {
            self.retained_until.get_or_insert(now + GRACE_PERIOD);
        }
        self.is_in_grace
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catena_client::pb::KeyValueView;

    const MINUTE: Duration = Duration::from_secs(60);

    fn table() -> ServiceTable {
        let service = ServiceName::new("user").unwrap();
        ServiceTable::new("default", service, &Prefixes::default(), 5 * MINUTE)
    }

    fn table_with(areas: Vec<(Area, Vec<KeyValueView>)>) -> ServiceTable {
        let mut table = table();
        for (area, kvs) in areas {
            kvs.iter().for_each(|kv| table.add(area, kv));
        }
        table
    }

    fn kv(key: &str, value: &str, revision: i64) -> KeyValueView {
        KeyValueView {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            mod_revision: revision,
            ..KeyValueView::default()
        }
    }

    fn plain(id: &str, address: &str, revision: i64) -> KeyValueView {
        kv(&format!("/services/user/{id}"), address, revision)
    }

    fn load(table: &mut ServiceTable, kvs: Vec<KeyValueView>, history: History, now: Instant) {
        table.load(table_with(vec![(Area::Plain, kvs)]), history, now);
    }

    fn ids(table: &mut ServiceTable) -> Vec<String> {
        let all = table.instances();
        all.iter().map(|instance| instance.id.clone()).collect()
    }

    fn put(kv: &KeyValueView) -> Event {
        Event::new(EventType::Put, &kv.encode(), None)
    }

    fn delete(key: &str) -> Event {
        Event::new(EventType::Delete, &kv(key, "", 9).encode(), None)
    }

    #[tokio::test]
    async fn deletion_of_the_last_instance_is_applied() {
        let mut table = table();
        load(
            &mut table,
            vec![plain("1", "h:1", 2)],
            History::Same,
            Instant::now(),
        );
        assert_eq!(ids(&mut table), ["1"]);
        table.apply(Area::Plain, &delete("/services/user/1"));
        assert!(ids(&mut table).is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn instance_with_an_overdue_lease_is_kept_until_it_is_replaced_or_the_grace_ends() {
        let mut table = table();
        let leased = |id, address, lease| KeyValueView {
            lease,
            ..plain(id, address, 2)
        };
        let all = vec![
            leased("a", "h:1", 1),
            leased("b", "h:2", 2),
            leased("c", "h:3", 3),
        ];
        load(&mut table, all, History::Same, Instant::now());

        table.overdue_leases = BTreeSet::from([1, 2]);
        for id in ["a", "b", "c"] {
            table.apply(Area::Plain, &delete(&format!("/services/user/{id}")));
        }
        assert_eq!(ids(&mut table), ["a", "b"]);

        table.apply(Area::Plain, &put(&leased("again", "h:1", 4)));
        table.drop_replaced_rows();
        table.apply(Area::Plain, &delete("/services/user/again"));
        assert_eq!(ids(&mut table), ["b"]);

        assert!(table.expire(Instant::now() + GRACE_PERIOD));
        assert!(ids(&mut table).is_empty());
    }

    #[tokio::test]
    async fn latest_override_applies_to_all_keys_of_an_address() {
        for name in ["old", "h:1"] {
            let mut table = table();
            let all = vec![
                plain("new", "h:1", 2),
                plain("old", "h:1", 3),
                plain("other", "h:2", 4),
            ];
            load(&mut table, all, History::Same, Instant::now());

            let earlier = kv(
                "/registry-override/v1/default/user/new",
                r#"{"weight":7}"#,
                4,
            );
            table.apply(Area::Overrides, &put(&earlier));
            let key = format!("/registry-override/v1/default/user/{name}");
            table.apply(Area::Overrides, &put(&kv(&key, r#"{"enabled":false}"#, 5)));
            let enabled = Vec::from_iter(table.instances().iter().map(|instance| instance.enabled));
            assert_eq!(enabled, [false, false, true], "{name}");
        }
    }

    #[test]
    fn copy_of_an_instance_is_ignored() {
        let mut table = table();
        let entry = r#"{"Op":0,"Addr":"h:1","Metadata":null}"#;
        table.apply(Area::Root, &put(&kv("user/h:1", entry, 2)));
        assert_eq!(ids(&mut table), ["h:1"]);
        let copy = entry.replace('}', r#","copy_of":"/registry/v1/other/user/"}"#);
        table.apply(Area::Root, &put(&kv("user/h:1", &copy, 3)));
        assert!(ids(&mut table).is_empty());
        assert_eq!(table.skipped(), 0);
    }

    #[tokio::test]
    async fn read_of_the_same_store_replaces_the_table() {
        let mut table = table();
        let now = Instant::now();
        load(
            &mut table,
            vec![plain("1", "h:1", 2), plain("2", "h:2", 3)],
            History::Same,
            now,
        );
        load(&mut table, vec![plain("2", "h:2", 3)], History::Same, now);
        assert_eq!(ids(&mut table), ["2"]);
        assert!(!table.has_retained());
    }

    #[tokio::test]
    async fn lost_instances_are_retained_for_a_time() {
        let mut table = table();
        let now = Instant::now();
        let both = vec![plain("1", "h:1", 2), plain("2", "h:2", 3)];
        load(&mut table, both, History::Same, now);

        let published = table.instances();
        load(&mut table, Vec::new(), History::Lost, now);
        assert!(Arc::ptr_eq(&published, &table.instances()));
        assert!(table.has_retained());

        // One instance returns. A later read of the same store does not affect the other, which is
        // still retained.
        table.apply(Area::Plain, &put(&plain("2", "h:2", 7)));

        load(
            &mut table,
            vec![plain("2", "h:2", 7)],
            History::Same,
            now + MINUTE,
        );
        assert!(Arc::ptr_eq(&published, &table.instances()));
        assert!(!table.expire(now + 4 * MINUTE));
        assert!(table.expire(now + 5 * MINUTE));
        assert_eq!(ids(&mut table), ["2"]);
        assert_eq!(table.next_expiry(), None);
    }

    #[tokio::test]
    async fn retained_instance_is_deleted_by_an_event() {
        let mut table = table();
        let now = Instant::now();
        load(&mut table, vec![plain("1", "h:1", 2)], History::Same, now);
        load(&mut table, Vec::new(), History::Lost, now);
        table.apply(Area::Plain, &delete("/services/user/1"));
        assert!(ids(&mut table).is_empty());
    }

    #[tokio::test]
    async fn unchanged_instance_keeps_its_arc() {
        let mut table = table();
        let now = Instant::now();
        load(
            &mut table,
            vec![plain("1", "h:1", 2), plain("2", "h:2", 3)],
            History::Same,
            now,
        );
        let before = table.instances();

        // The value is written again unchanged: callers see no difference.
        table.apply(Area::Plain, &put(&plain("1", "h:1", 5)));
        assert!(Arc::ptr_eq(&before, &table.instances()));
        table.apply(Area::Plain, &put(&plain("1", "h:9", 6)));

        let after = table.instances();
        assert!(!Arc::ptr_eq(&before[0], &after[0]));
        assert!(Arc::ptr_eq(&before[1], &after[1]));
    }

    #[tokio::test]
    async fn undecodable_values_are_skipped_and_counted() {
        let mut table = table();
        let kvs = vec![plain("1", "h:1", 2), plain("2", "nonsense", 3)];
        load(&mut table, kvs, History::Same, Instant::now());
        assert_eq!(
            (ids(&mut table), table.skipped()),
            (vec!["1".to_owned()], 1)
        );
        table.apply(Area::Plain, &put(&plain("2", "h:2", 4)));
        assert_eq!(table.skipped(), 0);
    }

    #[tokio::test]
    async fn overrides_and_settings_are_merged() {
        let mut table = table();
        let reading = vec![
            (Area::Plain, vec![plain("1", "h:1", 2)]),
            (
                Area::Overrides,
                vec![kv(
                    "/registry-override/v1/default/user/1",
                    r#"{"weight":7}"#,
                    3,
                )],
            ),
            (
                Area::Settings,
                vec![kv("/registry-service/v1/default/user", r#"{"lb":"rr"}"#, 4)],
            ),
        ];

        table.load(table_with(reading), History::Same, Instant::now());
        assert_eq!(table.instances()[0].weight, 7);
        assert_eq!(table.settings().lb.as_deref(), Some("rr"));

        table.apply(
            Area::Overrides,
            &delete("/registry-override/v1/default/user/1"),
        );
        table.apply(Area::Settings, &delete("/registry-service/v1/default/user"));
        assert_eq!(table.instances()[0].weight, 100);
        assert_eq!(*table.settings(), ServiceSettings::default());
    }

    #[tokio::test]
    async fn comparison_covers_keys_and_revisions() {
        let mut table = table();
        let two = vec![plain("1", "h:1", 2), plain("2", "nonsense", 3)];
        load(&mut table, two, History::Same, Instant::now());
        let expected = BTreeMap::from([("/services/user/1".into(), 2)]);
        assert_eq!(table.key_revisions(Area::Plain), expected);
        assert_eq!(table.key_count(Area::Plain), 2);

        // Retained rows are not compared with the store.
        load(&mut table, Vec::new(), History::Lost, Instant::now());
        assert!(table.key_revisions(Area::Plain).is_empty());
        assert_eq!(table.key_count(Area::Plain), 0);
    }

    /// F5
    #[test]
    fn application_data_is_counted_but_not_kept() {
        let mut table = table();
        for number in 0..3000 {
            table.add(Area::Root, &kv(&format!("user/{number}/name"), "Ann", 2));
            table.add(Area::Plain, &plain(&number.to_string(), "Ann", 2));
        }
        assert_eq!(table.key_count(Area::Root), 3000);
        assert!(table.rows.is_empty());
        assert_eq!(table.skipped(), UNREADABLE_MAX);

        let instance = plain("a", "h:1", 3);
        table.add(Area::Plain, &instance);
        assert_eq!(ids(&mut table), ["a"]);
        assert!(instance.key.is_unique(), "the table shares the response");
    }
}
