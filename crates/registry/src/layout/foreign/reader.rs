//! Tells registrations from ordinary data, and makes their instances.

use catena_client::pb::KeyValueView;

use super::{
    address::Address,
    key::Key,
    value::{Form, Value},
};
use crate::{
    Endpoint, Instance, Layout, Scheme, ServiceName, WEIGHT_DEFAULT,
    layout::{Entry, Unreadable, value_text},
};

/// The label for a protocol that is neither HTTP nor gRPC.
const PROTOCOL_LABEL: &str = "protocol";

/// Where a key was found. The more the place suggests a service, the less the key has to show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// Anywhere in the store, in a search.
    Anywhere,
    /// Below a prefix that an operator has added.
    AddedPrefix,
    /// In the folder of a service that somebody has asked for by name.
    NamedFolder,
    /// Below `/services/`.
    Plain,
}

/// A key with a value that can be parsed.
struct Candidate<'a> {
    key: Key<'a>,
    lease: i64,
    value: Value,
}

/// Reads an instance, which gets this service and id. Returns `None` for ordinary data, and an error
/// for a key that looks like a registration but cannot be read.
pub(crate) fn read(
    place: Place,
    service: &ServiceName,
    id: &str,
    kv: &KeyValueView,
) -> Result<Option<Entry>, Unreadable> {
    if other_purpose(service, id, kv.lease).is_some() {
        return Ok(None);
    }
    let found = recognise(place, kv)?;
    Ok(found.map(|(candidate, addresses)| candidate.into_entry(place, service, id, &addresses)))
}

/// What a key is, if its name says that it is no instance. Somebody has asked for the service by name,
/// so only the `id` after that name counts.
fn other_purpose(service: &ServiceName, id: &str, lease: i64) -> Option<&'static str> {
    let key = Key::split(id);
    if key.is_lock(lease) || key.is_named_like_lock(service.as_str()) {
        return Some("a lock or an election");
    }
    (lease == 0 && key.is_named_like_setting(service.as_str())).then_some("a setting")
}

/// Why [`read`] has found no instance, if the key has an address all the same.
pub(crate) fn why_skipped(service: &ServiceName, id: &str, kv: &KeyValueView) -> Option<String> {
    let key = Key::split(str::from_utf8(&kv.key).ok()?);
    let candidate = Candidate {
        key,
        lease: kv.lease,
        value: value_text(&kv.value).and_then(Value::parse).ok()?,
    };
    let address = candidate
        .addresses()
        .first()?
        .endpoint(Scheme::Grpc)
        .address();

    let reason = match other_purpose(service, id, kv.lease) {
        Some(purpose) => format!("the key looks like {purpose}"),
        None if !Key::split(id).folder.is_empty() => {
            return Some(format!(
                "{address} is in a folder of its own: see `catena ctl svc ls {}`",
                key.folder
            ));
        }
        None if kv.lease == 0 => "the key has no lease, so it may be a setting".to_owned(),
        None => "the value does not look like a registration".to_owned(),
    };
    let folder = str::from_utf8(&kv.key).ok()?.strip_suffix(id)?;
    Some(format!(
        "{reason}; if it is an instance, run `etcdctl put {folder}{address} {address}`"
    ))
}

/// Like [`read`], for a caller that does not need the instance.
pub(crate) fn is_registration(place: Place, kv: &KeyValueView) -> Result<bool, Unreadable> {
    let key = Key::split(str::from_utf8(&kv.key).unwrap_or_default());
    Ok(!key.is_lock(kv.lease) && recognise(place, kv)?.is_some())
}

fn recognise(
    place: Place,
    kv: &KeyValueView,
) -> Result<Option<(Candidate<'_>, Vec<Address>)>, Unreadable> {
    let key = Key::split(str::from_utf8(&kv.key).unwrap_or_default());
    // In the folder of a service, its own resolver takes such a key for an instance too.
    let is_election = key.has_lock_id(kv.lease) && place == Place::Anywhere;
    if key.is_of_catena() || is_election {
        return Ok(None);
    }
    let is_expected = suggests_registration(place, key, kv.lease);

    let value = match value_text(&kv.value).and_then(Value::parse) {
        Ok(value) => value,
        Err(unreadable) if is_expected => return Err(unreadable),
        Err(_other_data) => return Ok(None),
    };
    let candidate = Candidate {
        key,
        lease: kv.lease,
        value,
    };

    let addresses = candidate.addresses();
    match addresses.first() {
        Some(address) if candidate.is_instance_at(place, address) => {
            Ok(Some((candidate, addresses)))
        }
        Some(_) if is_expected && kv.lease == 0 => Err(candidate.missing_lease()),
        _ if is_expected || candidate.describes_its_service() => Err(candidate.missing_address()),
        _ => Ok(None),
    }
}

/// Whether the key alone is reason enough to report a value that cannot be read.
fn suggests_registration(place: Place, key: Key<'_>, lease: i64) -> bool {
    if key.mentions_holder() {
        return false;
    }

    let ends_in_address = key.addresses().iter().any(Address::is_unambiguous);
    match place {
        Place::Anywhere | Place::AddedPrefix => {
            lease != 0 && (ends_in_address || key.id == lease.to_string())
        }
        Place::NamedFolder => lease != 0 || ends_in_address || key.has_generated_number(),
        Place::Plain => true,
    }
}

impl Candidate<'_> {
    /// The addresses in the value. Those in the key count only if the value claims none.
    fn addresses(&self) -> Vec<Address> {
        if self.value.addresses.is_empty() {
            return self.key.addresses();
        }
        let written = self.value.addresses.iter();
        written.filter_map(|text| Address::parse(text)).collect()
    }

    fn is_instance_at(&self, place: Place, address: &Address) -> bool {
        let Self { key, lease, value } = self;
        let has_lease = *lease != 0;

        let is_doubtful = place == Place::Anywhere && key.mentions_holder();

        if value.addresses.is_empty() {
            let names_protocol = !value.protocol.is_empty() || key.id.contains('@');
            let is_plausible =
                address.is_unambiguous() && !value.has_other_fields() && !is_doubtful;
            return has_lease && (names_protocol || is_plausible);
        }

        // People write these formats by hand too, without a lease.
        let is_bare_address = value.form == Form::Text && address.scheme.is_none();
        let is_standard = match place {
            Place::Plain => is_bare_address,
            // The folder may also have the service's settings, such as `stock/redis`.
            Place::NamedFolder => {
                value.form == Form::GrpcNaming
                    || (is_bare_address && (key.has_usual_id() || key.names_instance_at(address)))
            }
            Place::Anywhere | Place::AddedPrefix => false,
        };
        let ends_in_address = key.addresses().iter().any(|own| own.is_same(address));
        let has_usual_fields = if place == Place::Anywhere {
            !value.has_other_fields()
        } else {
            value.unrelated_field().is_none()
        };
        if is_standard
            || (ends_in_address && (has_lease || has_usual_fields))
            || (has_lease && key.id == lease.to_string())
            || self.describes_its_service()
        {
            return true;
        }

        if is_doubtful {
            return false;
        }
        if is_bare_address && key.has_generated_number() && address.is_unambiguous() {
            return true;
        }
        has_lease
            && match (place, value.form) {
                (Place::Anywhere, Form::Text) => {
                    address.is_unambiguous() && key.names_instance_at(address)
                }
                (Place::Anywhere, _) => !value.has_other_fields(),
                (Place::AddedPrefix | Place::NamedFolder | Place::Plain, _) => true,
            }
    }

    /// Whether the key has a lease, and the value has an address field and the name of its folder.
    fn describes_its_service(&self) -> bool {
        self.lease != 0
            && !self.value.addresses.is_empty()
            && self.key.has_folder_named(&self.value.service)
    }

    fn missing_lease(&self) -> Unreadable {
        let reason = match self.value.unrelated_field() {
            Some(name) => format!("has the unknown field {name:?}"),
            None => "is not an address of the form host:port".to_owned(),
        };
        Unreadable(format!("the key has no lease, and the value {reason}"))
    }

    fn missing_address(&self) -> Unreadable {
        Unreadable::new(match self.value.form {
            Form::Settings | Form::Text => "the value is not an address of the form host:port",
            Form::GrpcNaming | Form::Json => {
                "the value has no host:port in `addr`, `address` or `endpoints`, or in `host` and \
                 `port`"
            }
        })
    }

    fn into_entry(
        self,
        place: Place,
        service: &ServiceName,
        id: &str,
        addresses: &[Address],
    ) -> Entry {
        let endpoints = self.endpoints(place, addresses);
        // This is the default of Kitex and Hertz.
        let default_weight = if self.key.folder.contains("/registry-etcd/") {
            10
        } else {
            WEIGHT_DEFAULT
        };
        let mut value = self.value;
        if !value.protocol.is_empty() && scheme(&value.protocol).is_none() {
            value
                .labels
                .insert(PROTOCOL_LABEL.to_owned(), value.protocol);
        }

        let layout = match (place, value.form) {
            (Place::Plain, _) => Layout::Plain,
            (_, Form::GrpcNaming | Form::Json) => Layout::GrpcNaming,
            (_, Form::Settings | Form::Text) => Layout::GoZero,
        };
        let instance = Instance {
            version: value.version,
            weight: value
                .state
                .weight
                .filter(|weight| *weight > 0)
                .unwrap_or(default_weight),
            enabled: !value.state.is_disabled,
            status: value.state.status,
            region: value.region,
            zone: value.zone,
            metadata: value.labels,
            ..Instance::new(service.clone(), id, endpoints)
        };
        Entry {
            layout,
            instance,
            has_unset_weight: value.state.weight == Some(0) && default_weight == WEIGHT_DEFAULT,
            remarks: value.state.remarks,
        }
    }

    fn endpoints(&self, place: Place, addresses: &[Address]) -> Vec<Endpoint> {
        let in_key = self
            .key
            .addresses()
            .first()
            .and_then(|address| address.scheme);
        let stated = scheme(&self.value.protocol).or(in_key);
        let assumed: &[Scheme] = if place == Place::Plain {
            &[Scheme::Http, Scheme::Grpc]
        } else if self.key.folder.starts_with("hertz/") {
            &[Scheme::Http]
        } else {
            &[Scheme::Grpc]
        };

        let mut endpoints = Vec::new();
        for address in addresses {
            match address.scheme.or(stated) {
                Some(scheme) => endpoints.push(address.endpoint(scheme)),
                None => endpoints.extend(assumed.iter().map(|scheme| address.endpoint(*scheme))),
            }
        }
        endpoints
    }
}

fn scheme(protocol: &str) -> Option<Scheme> {
    let known = [Scheme::Http, Scheme::Https, Scheme::Grpc, Scheme::Grpcs];
    known.into_iter().find(|scheme| scheme.as_str() == protocol)
}
