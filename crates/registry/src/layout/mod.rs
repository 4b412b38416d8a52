//! Layouts: the keys and values under which instances are stored.
//!
//! | module | key | value |
//! |---|---|---|
//! | `native` | `/registry/v1/{ns}/{service}/{id}` | all fields of the instance, as JSON |
//! | `kratos` | `/microservices/{name}/{id}` | kratos' JSON |
//! | `grpc_naming` | `{service}/{address}` | grpc naming's JSON |
//! | `host_port`: go-zero | `{service}/{lease id}` | `host:port` |
//! | `host_port`: plain | `/services/{service}/{id}` | `host:port` |
//! | `foreign`, only read | `{service}/{id}`, also below added `prefixes` | an address, in many formats |
//! | `settings`: override | `/registry-override/v1/{ns}/{service}/{id}` | what operators set for an instance |
//! | `settings`: service | `/registry-service/v1/{ns}/{service}` | what operators set for a service |
//! | `settings`: client slot | `/registry-client/v1/{ns}/{service}/{slot}` | the consumer's instance id |
//!
//! For example, instance `7f3a` of service `user` at `10.0.0.3:9000` is stored in the plain layout
//! as `/services/user/7f3a` = `10.0.0.3:9000`.
//!
//! Keys and values in the layouts of other projects equal those that the projects' own programs
//! write, byte for byte. Except for the native layout, no layout can express that an instance
//! accepts no calls, so there the key of an instance exists only while the instance accepts calls
//! ([`Layout::can_represent`]). go-zero and grpc naming share a prefix; the value shows which of
//! the two layouts a key has.
//!
//! The names of services that kratos and go-zero have registered may contain slashes. The keys of
//! `shop/order` then have the prefix of `shop`, but discovery keeps the two services apart.
//!
//! Known limitation: go-zero's own clients do not make this distinction. They take every value
//! under the prefix for an address, including grpc naming's JSON. Do not register a service in both
//! layouts if go-zero clients call it, or use
//! [`Registry::register_with_copies`](crate::Registry::register_with_copies), which gives go-zero a
//! prefix of its own.

mod copy;
pub(crate) mod foreign;
mod go_json;
mod grpc_naming;
mod host_port;
mod kratos;
mod native;
mod prefixes;
mod settings;

use std::collections::BTreeMap;

use catena_client::pb::KeyValueView;

pub(crate) use copy::{EntryKind, go_zero_prefix, is_copy};
use foreign::{Key, Place};
#[doc(hidden)]
pub use prefixes::version_advice;
pub(crate) use prefixes::{PREFIX, Prefixes};
pub use settings::{Override, ServiceSettings, StoredOverride};

use crate::{Instance, ServiceName};

/// The largest value, in bytes. Larger values are ignored. The limit is several times the size of
/// the largest valid instance.
const VALUE_BYTES_MAX: usize = 256 << 10;

/// How much of a parser's error is kept. The error can quote the value.
const CAUSE_CHARS_MAX: usize = 200;

/// The format in which an instance is stored. Variants are ordered by how much information they
/// carry, most first: where several layouts describe the same address, the first one is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Layout {
    /// `/registry/v1/{ns}/{service}/{id}`: all fields of the instance as JSON.
    Native,
    /// kratos: `/microservices/{name}/{id}`, with kratos' JSON.
    Kratos,
    /// `go.etcd.io/etcd/client/v3/naming`: `{service}/{address}`, with its JSON.
    GrpcNaming,
    /// go-zero: `{service}/{lease id}`, with `host:port`.
    GoZero,
    /// `/services/{service}/{id}`, with `host:port`. Easy to write by hand or from a script.
    Plain,
}

impl Layout {
    /// All layouts.
    pub const ALL: [Self; 5] = [
        Self::Native,
        Self::Kratos,
        Self::GrpcNaming,
        Self::GoZero,
        Self::Plain,
    ];

    /// The layout's name, which is the prefix of duplicate instance ids, as in `kratos/1`. For
    /// [`Layout::Plain`] this is `article`, the old name; the configuration calls it `plain`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Native => "native",
            Self::Kratos => "kratos",
            Self::GrpcNaming => "grpc-naming",
            Self::GoZero => "go-zero",
            // Keys of overrides may contain the old name, as part of an instance id such as
            // `article/1`.
            Self::Plain => "article",
        }
    }

    /// The key of an instance that is attached to `lease`.
    pub fn key(self, namespace: &str, instance: &Instance, lease: i64) -> String {
        let prefix = self.prefix(namespace, &instance.service);
        match self {
            Self::Native | Self::Kratos | Self::Plain => prefix + &instance.id,
            Self::GrpcNaming => prefix + &host_port::rpc_address(instance),
            Self::GoZero => prefix + &lease.to_string(),
        }
    }

    /// The value of an instance.
    pub fn value(self, instance: &Instance) -> String {
        match self {
            Self::Native => native::encode(instance),
            Self::Kratos => kratos::encode(instance),
            Self::GrpcNaming => grpc_naming::encode(&host_port::rpc_address(instance)),
            Self::GoZero => host_port::rpc_address(instance),
            Self::Plain => host_port::any_address(instance),
        }
    }

    /// The common prefix of a service's keys.
    pub fn prefix(self, namespace: &str, service: &ServiceName) -> String {
        match self {
            Self::Native => format!("/registry/v1/{namespace}/{service}/"),
            Self::Kratos => format!("/microservices/{service}/"),
            Self::GrpcNaming | Self::GoZero => format!("{service}/"),
            Self::Plain => format!("/services/{service}/"),
        }
    }

    /// Whether the instance, with its current status, has a key in this layout.
    pub fn can_represent(self, instance: &Instance) -> bool {
        self == Self::Native || instance.is_callable()
    }
}

/// The sets of keys that discovery reads and watches for a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Area {
    /// Instances in the native layout.
    Native,
    /// Instances in the layout of kratos.
    Kratos,
    /// Instances whose keys begin with the service's name, as those of go-zero and grpc naming do.
    Root,
    /// Instances in the plain layout.
    Plain,
    /// Overrides of instances.
    Overrides,
    /// The service's settings, a single key.
    Settings,
    /// Instances below one of the [`Prefixes`], by its index.
    Added(usize),
    /// The overrides under the name that a prefix gives to the same instances.
    ShortNameOverrides,
}

impl Area {
    /// The areas that have a [`services_prefix`](Self::services_prefix).
    pub(crate) const LISTED: [Self; 4] = [Self::Native, Self::Kratos, Self::Plain, Self::Settings];

    /// The areas of a service, each with the prefix of its keys. For [`Area::Settings`] it is the
    /// whole key.
    pub(crate) fn of_service(
        namespace: &str,
        service: &ServiceName,
        added: &Prefixes,
    ) -> BTreeMap<Self, String> {
        let mut areas = BTreeMap::from([
            (Self::Native, Layout::Native.prefix(namespace, service)),
            (Self::Kratos, Layout::Kratos.prefix(namespace, service)),
            (Self::Root, Layout::GoZero.prefix(namespace, service)),
            (Self::Plain, Layout::Plain.prefix(namespace, service)),
            (
                Self::Overrides,
                settings::override_prefix(namespace, service),
            ),
            (Self::Settings, settings::service_key(namespace, service)),
        ]);
        for (index, prefix) in added.prefixes.iter().enumerate() {
            areas.insert(Self::Added(index), format!("{prefix}{service}/"));
        }
        if let Some(Ok(short)) = added.service_in(service.as_str()).map(ServiceName::lenient) {
            areas.insert(
                Self::ShortNameOverrides,
                settings::override_prefix(namespace, &short),
            );
        }
        areas
    }

    /// The part of the keys before the service's name. `None` if services cannot be listed in this
    /// area.
    pub(crate) fn services_prefix(self, namespace: &str) -> Option<String> {
        match self {
            Self::Native => Some(format!("/registry/v1/{namespace}/")),
            Self::Kratos => Some("/microservices/".to_owned()),
            Self::Plain => Some("/services/".to_owned()),
            Self::Settings => Some(format!("/registry-service/v1/{namespace}/")),
            Self::Root | Self::Overrides | Self::Added(_) | Self::ShortNameOverrides => None,
        }
    }
}

/// The prefixes below which all services have their instances and overrides.
pub(crate) fn shared_prefixes(namespace: &str) -> Vec<String> {
    let areas = [Area::Native, Area::Kratos, Area::Plain].into_iter();
    let prefixes = areas.filter_map(|area| area.services_prefix(namespace));
    prefixes.chain([overrides_prefix(namespace)]).collect()
}

/// The prefix of all overrides in a namespace.
#[doc(hidden)]
pub fn overrides_prefix(namespace: &str) -> String {
    format!("/registry-override/v1/{namespace}/")
}

/// The key of an instance's override.
#[doc(hidden)]
pub fn override_key(namespace: &str, service: &ServiceName, id: &str) -> String {
    settings::override_prefix(namespace, service) + id
}

/// The key of a service's settings.
#[doc(hidden)]
pub fn settings_key(namespace: &str, service: &ServiceName) -> String {
    settings::service_key(namespace, service)
}

/// The prefix of a service's client slots.
pub(crate) fn slot_prefix(namespace: &str, service: &ServiceName) -> String {
    settings::slot_prefix(namespace, service)
}

/// A decoded instance and the layout that it was stored in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) layout: Layout,
    pub(crate) instance: Instance,
    /// Whether its weight was written as 0. It then gets the average weight of the other instances.
    pub(crate) has_unset_weight: bool,
    /// What the registration says, but is not honoured as it is written.
    pub(crate) remarks: Vec<String>,
}

impl Entry {
    pub(crate) fn new(layout: Layout, instance: Instance) -> Self {
        Self {
            layout,
            instance,
            has_unset_weight: false,
            remarks: Vec::new(),
        }
    }

    /// kratos has no field for the state, and its own clients call every instance. So Catena does too.
    fn of_kratos(instance: Instance) -> Self {
        let state = foreign::State::read(|name| instance.metadata.get(name).cloned());
        let mut entry = Self::new(Layout::Kratos, instance);
        if state.is_disabled || state.status != crate::Status::Up {
            entry
                .remarks
                .push("the state in the metadata is ignored, as in kratos".to_owned());
        }
        if entry.instance.metadata.contains_key("weight") {
            entry
                .remarks
                .push("the weight is no whole number, and is ignored".to_owned());
        }
        entry
    }
}

/// Whether discovery takes a key for an instance, if somebody asks for the service that its folder names.
#[doc(hidden)]
pub fn is_foreign_instance(kv: &KeyValueView) -> bool {
    kv.key.contains(&b'/') && foreign::is_registration(Place::NamedFolder, kv) == Ok(true)
}

/// Why a key or its value cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Unreadable(pub(crate) String);

impl Unreadable {
    fn new(reason: impl Into<String>) -> Self {
        Self(reason.into())
    }
}

impl From<serde_json::Error> for Unreadable {
    fn from(error: serde_json::Error) -> Self {
        let expected = match error.classify() {
            serde_json::error::Category::Data => "lacks a field or has a wrong one",
            _ => "is not JSON",
        };
        // serde names the Rust type that it has expected.
        let cause = error.to_string();
        let cause = cause.split(", expected struct").next().unwrap_or_default();
        let cause: String = cause.chars().take(CAUSE_CHARS_MAX).collect();
        Self(format!("the value {expected}: {cause}"))
    }
}

impl From<crate::Error> for Unreadable {
    fn from(error: crate::Error) -> Self {
        Self(error.to_string())
    }
}

/// Decodes a key in one of the areas that hold instances. `rest` is the part of the key after the
/// prefix. Returns `None` for a copy, an instance of another service, and ordinary data.
pub(crate) fn decode(
    area: Area,
    service: &ServiceName,
    rest: &str,
    kv: &KeyValueView,
) -> Result<Option<Entry>, Unreadable> {
    if rest.is_empty() {
        return Err(Unreadable::new(
            "the key does not end in the id of an instance",
        ));
    }
    if area != Area::Native && (is_copy(kv) || is_of_nested_service(area, service, rest, kv)) {
        return Ok(None);
    }

    let mut entry = match area {
        Area::Native => {
            let instance = native::decode(service, rest, value_text(&kv.value)?)?;
            Some(Entry::new(Layout::Native, instance))
        }
        Area::Kratos => Some(Entry::of_kratos(kratos::decode(
            service,
            value_text(&kv.value)?,
        )?)),
        Area::Root => foreign::read(Place::NamedFolder, service, rest, kv)?,
        Area::Plain => foreign::read(Place::Plain, service, rest, kv)?,
        Area::Added(_) => foreign::read(Place::AddedPrefix, service, rest, kv)?,
        Area::ShortNameOverrides | Area::Overrides | Area::Settings => None,
    };

    if let Some(entry) = &mut entry {
        entry.instance.revision = kv.mod_revision;
    }
    Ok(entry)
}

fn value_text(value: &[u8]) -> Result<&str, Unreadable> {
    if value.len() > VALUE_BYTES_MAX {
        return Err(Unreadable(format!(
            "the value has more than {VALUE_BYTES_MAX} bytes"
        )));
    }
    str::from_utf8(value).map_err(|_not_utf8| Unreadable::new("the value is not UTF-8"))
}

/// Whether a key with the prefix of a service belongs to a service with a longer name, as
/// `shop/order/7` has the prefix of `shop`. `rest` is the part of the key after the prefix.
fn is_of_nested_service(area: Area, service: &ServiceName, rest: &str, kv: &KeyValueView) -> bool {
    let rest = Key::split(rest);
    if rest.folder.is_empty() {
        return false;
    }

    match area {
        Area::Kratos => {
            let name = kratos::service_name(&kv.value);
            name.is_some_and(|name| name.starts_with(&format!("{service}/")))
        }
        Area::Root => {
            rest.has_usual_id() || foreign::is_registration(Place::Anywhere, kv) == Ok(true)
        }
        Area::Added(_) => !prefixes::is_part_of_service(rest.folder),
        Area::Native
        | Area::Plain
        | Area::ShortNameOverrides
        | Area::Overrides
        | Area::Settings => false,
    }
}

/// The service of a key. `rest` is the part of the key after [`Area::services_prefix`].
pub(crate) fn service_of(area: Area, rest: &str, value: &[u8]) -> Result<ServiceName, Unreadable> {
    let name = match area {
        Area::Settings => rest,
        Area::Kratos => {
            let is_in_key = |name: &String| rest.starts_with(&format!("{name}/"));
            match kratos::service_name(value).filter(is_in_key) {
                Some(name) => &rest[..name.len()],
                None => rest.rsplit_once('/').map_or("", |(name, _id)| name),
            }
        }
        Area::Native
        | Area::Root
        | Area::Plain
        | Area::Overrides
        | Area::Added(_)
        | Area::ShortNameOverrides => rest.split_once('/').map_or("", |(name, _id)| name),
    };

    match name {
        "" => Err(Unreadable::new("the key does not end in SERVICE/ID")),
        name => Ok(ServiceName::lenient(name)?),
    }
}

/// An instance as JSON in the native layout, for the cache on disk.
pub(crate) fn to_json(instance: &Instance) -> serde_json::Value {
    native::to_json(instance)
}

/// Decodes the result of [`to_json`].
pub(crate) fn from_json(service: &ServiceName, json: serde_json::Value) -> Option<Instance> {
    native::from_json(service, json)
}

#[cfg(test)]
mod tests;
