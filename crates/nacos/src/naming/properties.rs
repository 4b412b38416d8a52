//! The properties of an instance, in the terms of Nacos and in those of the registry.
//!
//! | Nacos | here |
//! |---|---|
//! | weight 1.0 | weight 100; a weight without an exact equivalent is also the label `nacos.weight` |
//! | `healthy` | the status is up |
//! | cluster | the label `nacos.cluster`, unless it is `DEFAULT` |
//! | `ip` | the host in lower case, without brackets; over gRPC, another spelling is the label `nacos.ip` |
//! | `ephemeral=false` | the label `nacos.persistent`, and a key without a lease |
//! | port 0, or `0.0.0.0` | disabled, so that it gets no requests; clients get `enabled` from the label `nacos.enabled` |
//! | metadata | labels; `version`, `zone`, `scheme` and `secure` also set these properties |

use std::{
    collections::{BTreeMap, HashMap},
    net::IpAddr,
    time::Duration,
};

use catena_registry::{
    Endpoint, Instance, Layout, Scheme, Status, WEIGHT_DEFAULT, WEIGHT_MAX, layout::StoredOverride,
};
use serde_json::{Value, json};

use super::names::{NAME_LABEL, Service, endpoint, with_hash};
use crate::{
    error::Result,
    params::{Params, refused},
};

const CLUSTER_LABEL: &str = "nacos.cluster";
pub(super) const DEFAULT_CLUSTER: &str = "DEFAULT";
const ENABLED_LABEL: &str = "nacos.enabled";
const PERSISTENT_LABEL: &str = "nacos.persistent";
const IP_LABEL: &str = "nacos.ip";
const WEIGHT_LABEL: &str = "nacos.weight";

/// The labels that are not metadata for clients.
const OWN_LABELS: [&str; 6] = [
    CLUSTER_LABEL,
    ENABLED_LABEL,
    PERSISTENT_LABEL,
    IP_LABEL,
    NAME_LABEL,
    WEIGHT_LABEL,
];

/// The largest weight in Nacos.
const NACOS_WEIGHT_MAX: f64 = 10_000.0;

/// The keys in the metadata with which a client sets its times, in milliseconds.
const INTERVAL_KEY: &str = "preserved.heart.beat.interval";
const TIMEOUT_KEY: &str = "preserved.heart.beat.timeout";

/// The longest of these times, a week. An instance whose client has died must disappear eventually.
const TIME_MS_MAX: u64 = 7 * 24 * 3_600_000;

/// The properties that a request sets.
#[derive(Clone, Debug, Default)]
pub(super) struct Properties {
    pub(super) cluster: Option<String>,
    weight: Option<f64>,
    enabled: Option<bool>,
    healthy: Option<bool>,
    metadata: Option<BTreeMap<String, String>>,
}

impl Properties {
    /// Takes the properties out of the parameters of a request.
    pub(super) fn take(params: &mut Params) -> Result<Self> {
        let weight = params.take_optional("weight").map(|text| weight(&text));
        let text = params.take_optional("metadata");
        Ok(Self {
            cluster: params.take_optional("clusterName"),
            weight: weight.transpose()?,
            // Clients use both names.
            enabled: (params.take_boolean("enabled")?).or(params.take_boolean("enable")?),
            healthy: params.take_boolean("healthy")?,
            metadata: text.map(|text| parse_metadata(&text)).transpose()?,
        })
    }

    /// The properties in the JSON of a beat.
    pub(super) fn of_beat(beat: &Value) -> Result<Self> {
        // Nacos refuses a larger weight only in a parameter.
        let is_large = beat["weight"]
            .as_f64()
            .is_some_and(|it| it > NACOS_WEIGHT_MAX);
        let weight = scalar(&beat["weight"]).map(|text| match is_large {
            true => Ok(NACOS_WEIGHT_MAX),
            false => weight(&text),
        });
        Ok(Self {
            cluster: scalar(&beat["cluster"]),
            weight: weight.transpose()?,
            metadata: Some(metadata(&beat["metadata"])?),
            ..Self::default()
        })
    }

    /// Sets these properties of the instance, and leaves the others.
    pub(super) fn apply(&self, mut instance: Instance) -> Result<Instance> {
        if let Some(metadata) = &self.metadata {
            let scheme = scheme(metadata)?;
            let endpoints = instance.endpoints.iter_mut();
            endpoints.for_each(|endpoint| endpoint.scheme = scheme);
            instance.version = metadata.get("version").cloned().unwrap_or_default();
            instance.zone = metadata.get("zone").cloned();
            instance.metadata.retain(|key, _| is_own_label(key));
            let labels = metadata.clone().into_iter();
            instance
                .metadata
                .extend(labels.filter(|(key, _)| !is_own_label(key)));
        }

        let mut set_label = |label: &str, value: Option<String>| match value {
            Some(value) => instance.metadata.insert(label.to_owned(), value),
            None => instance.metadata.remove(label),
        };
        if let Some(cluster) = &self.cluster {
            // The client for Python sends `None` if no cluster is set.
            let is_named = !matches!(cluster.as_str(), "" | "None" | DEFAULT_CLUSTER);
            set_label(CLUSTER_LABEL, is_named.then(|| cluster.clone()));
        }

        if let Some(weight) = self.weight {
            let is_exact = from_registry(to_registry(weight)) == weight;
            set_label(WEIGHT_LABEL, (!is_exact).then(|| weight.to_string()));
            instance.weight = to_registry(weight);
        }

        instance.enabled = self.enabled.unwrap_or(is_enabled(&instance));
        if !listens(&instance) {
            let is_enabled = std::mem::take(&mut instance.enabled);
            instance
                .metadata
                .insert(ENABLED_LABEL.to_owned(), is_enabled.to_string());
        }

        instance.status = match self.healthy {
            Some(true) => Status::Up,
            Some(false) => Status::Down,
            None => instance.status,
        };
        Ok(instance)
    }

    /// Like [`apply`](Self::apply), but of the metadata it sets only what an override cannot: the protocol and the
    /// times of beats.
    pub(super) fn amend(&self, instance: Instance) -> Result<Instance> {
        let mut amended = self.clone();
        if let Some(metadata) = &mut amended.metadata {
            metadata.retain(|key, _| {
                ["scheme", "secure", INTERVAL_KEY, TIMEOUT_KEY].contains(&key.as_str())
            });
            *metadata = instance
                .metadata
                .clone()
                .into_iter()
                .chain(metadata.clone())
                .collect();
        }
        amended.apply(instance)
    }

    /// Sets those of these properties that an operator can override.
    pub(super) fn override_in(&self, stored: &mut StoredOverride) {
        if let Some(metadata) = &self.metadata {
            stored.labels.retain(|key, _| is_own_label(key));
            stored.labels.extend(
                metadata
                    .clone()
                    .into_iter()
                    .filter(|(key, _)| !is_own_label(key)),
            );
        }

        if let Some(weight) = self.weight {
            stored.fields.weight = Some(to_registry(weight));
            stored
                .labels
                .insert(WEIGHT_LABEL.to_owned(), weight.to_string());
        }
        stored.fields.enabled = self.enabled.or(stored.fields.enabled);
    }
}

/// Whether anyone can connect to an instance. Dubbo registers its consumers at port 0.
pub(super) fn listens(instance: &Instance) -> bool {
    let is_unspecified = |host: &str| host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
    instance
        .endpoints
        .iter()
        .all(|it| it.port != 0 && !is_unspecified(&it.host))
}

pub(super) fn is_enabled(instance: &Instance) -> bool {
    instance
        .metadata
        .get(ENABLED_LABEL)
        .map_or(instance.enabled, |text| text == "true")
}

pub(super) fn is_persistent(instance: &Instance) -> bool {
    instance.metadata.contains_key(PERSISTENT_LABEL)
}

pub(super) fn make_persistent(instance: &mut Instance) {
    instance
        .metadata
        .insert(PERSISTENT_LABEL.to_owned(), "true".to_owned());
}

/// The value of an instance in the store. All checks of the registry apply, except that it [`listens`].
pub(crate) fn native_value(instance: &Instance) -> Result<String> {
    if listens(instance) {
        return Ok(instance.to_native_value()?);
    }
    let endpoints = vec![endpoint("localhost", "1")?];
    Instance {
        endpoints,
        ..instance.clone()
    }
    .to_native_value()?;
    Ok(Layout::Native.value(instance))
}

/// The instances in a request over gRPC. Several can have one address, such as those of Dubbo's
/// protocols on one port.
pub(crate) fn described_instances(service: &Service, all: &[Value]) -> Result<Vec<Instance>> {
    let mut earlier: HashMap<String, usize> = HashMap::new();
    let instances = all.iter().map(|json| {
        if json["ephemeral"] == false {
            return Err(refused("ephemeral", "must be true in a batch"));
        }
        let mut instance = described_instance(service, json)?;
        instance.id = connected_id(service, &instance);
        let count = earlier.entry(instance.id.clone()).or_default();
        *count += 1;
        if *count > 1 {
            instance.id = with_hash(&instance.id, &format!("{} {count}", instance.id));
        }
        Ok(instance)
    });
    instances.collect()
}

/// The id that an instance has if it belongs to a connection.
pub(super) fn connected_id(service: &Service, instance: &Instance) -> String {
    let address = instance
        .endpoints
        .first()
        .map(Endpoint::address)
        .unwrap_or_default();
    service.connected_id(
        &address,
        instance.metadata.get(CLUSTER_LABEL).map(String::as_str),
    )
}

pub(super) fn described_instance(service: &Service, json: &Value) -> Result<Instance> {
    let [host, port] = ["ip", "port"].map(|name| scalar(&json[name]).unwrap_or_default());
    let endpoint = endpoint(&host, &port)?;
    let is_respelt = endpoint.host != host;
    let properties = Properties {
        cluster: scalar(&json["clusterName"]),
        enabled: json["enabled"].as_bool(),
        healthy: json["healthy"].as_bool(),
        ..Properties::of_beat(json)?
    };
    let mut instance = properties.apply(service.instance_at(endpoint))?;

    // Spring Cloud builds a URI from the text, so it needs its brackets back.
    if is_respelt {
        instance.metadata.insert(IP_LABEL.to_owned(), host);
    }
    Ok(instance)
}

pub(super) fn is_own_label(key: &str) -> bool {
    OWN_LABELS.contains(&key)
}

/// How often a client sends beats, and for how long a beat keeps its instance registered.
#[derive(Clone, Copy, Debug)]
pub(super) struct Heartbeat {
    pub(super) interval: Duration,
    pub(super) timeout: Duration,
}

impl Heartbeat {
    /// The defaults of Nacos.
    pub(super) const DEFAULT: Self = Self {
        interval: Duration::from_secs(5),
        timeout: Duration::from_secs(15),
    };

    /// The times in the metadata of an instance. As in Nacos, a text that is no number means the default.
    pub(super) fn of(instance: &Instance) -> Self {
        let time = |key: &str| {
            let ms: u64 = instance.metadata.get(key)?.parse().ok()?;
            (ms > 0).then(|| Duration::from_millis(ms.min(TIME_MS_MAX)))
        };
        let interval = time(INTERVAL_KEY).unwrap_or(Self::DEFAULT.interval);
        let timeout = time(TIMEOUT_KEY).unwrap_or(Self::DEFAULT.timeout);

        // Nacos only marks a late instance as unhealthy. Here, it would vanish before each beat.
        let timeout = if timeout > interval {
            timeout
        } else {
            2 * interval
        };
        Self { interval, timeout }
    }
}

/// The cluster of an instance.
pub(super) fn cluster(instance: &Instance) -> &str {
    let label = instance.metadata.get(CLUSTER_LABEL);
    label.map_or(DEFAULT_CLUSTER, String::as_str)
}

/// An instance with one of its endpoints, as Nacos describes it.
pub(super) fn host(service: &Service, instance: &Instance, endpoint: &Endpoint) -> Value {
    let mut metadata = instance.metadata.clone();
    metadata.retain(|key, _| !is_own_label(key));

    // An operator may have overridden the weight.
    let written = instance
        .metadata
        .get(WEIGHT_LABEL)
        .and_then(|text| weight(text).ok());
    let written = written.filter(|weight| to_registry(*weight) == instance.weight);

    let scheme = endpoint.scheme;
    for (key, value) in [
        ("version", Some(instance.version.as_str())),
        ("zone", instance.zone.as_deref()),
        ("scheme", scheme.is_grpc().then_some(scheme.as_str())),
        ("secure", scheme.is_secure().then_some("true")),
    ] {
        if let Some(value) = value.filter(|value| !value.is_empty()) {
            let entry = metadata.entry(key.to_owned());
            entry.or_insert_with(|| value.to_owned());
        }
    }

    let is_healthy = instance.status == Status::Up;
    let time_ms = |key: &str, default: u64| {
        metadata
            .get(key)
            .and_then(|text| text.parse().ok())
            .unwrap_or(default)
    };

    json!({
        "instanceId": instance.id,
        "serviceName": service.grouped_name(),
        "clusterName": cluster(instance),
        "ip": instance.metadata.get(IP_LABEL).unwrap_or(&endpoint.host),
        "port": endpoint.port,
        "weight": written.unwrap_or(from_registry(instance.weight)),
        "healthy": is_healthy,
        // The name of `healthy` in older clients.
        "valid": is_healthy,
        // Dubbo calls unhealthy instances too, as long as they are enabled.
        "enabled": is_enabled(instance) && instance.status != Status::Draining,
        "ephemeral": !is_persistent(instance),
        "instanceHeartBeatInterval": time_ms(INTERVAL_KEY, 5000),
        "instanceHeartBeatTimeOut": time_ms(TIMEOUT_KEY, 15_000),
        "ipDeleteTimeout": time_ms("preserved.ip.delete.timeout", 30_000),
        "instanceIdGenerator": "simple",
        "metadata": metadata,
    })
}

/// A string, a number or a boolean as text.
pub(super) fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

fn weight(text: &str) -> Result<f64> {
    let weight = text.trim().parse().ok();
    let weight = weight.filter(|weight| (0.0..=NACOS_WEIGHT_MAX).contains(weight));
    weight.ok_or_else(|| refused("weight", "must be a number from 0 to 10000"))
}

/// Converts a weight of Nacos. A positive weight stays positive.
fn to_registry(weight: f64) -> u32 {
    let scaled = (weight * f64::from(WEIGHT_DEFAULT)).round() as u32;
    scaled.clamp(u32::from(weight > 0.0), WEIGHT_MAX)
}

fn from_registry(weight: u32) -> f64 {
    f64::from(weight) / f64::from(WEIGHT_DEFAULT)
}

/// Parses metadata in one of the two forms that Nacos accepts: JSON, or `a=b,c=d`.
pub(super) fn parse_metadata(text: &str) -> Result<BTreeMap<String, String>> {
    if let Ok(json) = serde_json::from_str(text) {
        return metadata(&json);
    }
    let pairs = catena_text::list(text).map(|pair| {
        let (key, value) = pair.split_once('=').filter(|_| !pair.starts_with('{'))?;
        Some((key.to_owned(), value.to_owned()))
    });
    let pairs: Option<_> = pairs.collect();
    pairs.ok_or_else(|| {
        refused(
            "metadata",
            "must be a JSON object, or have the form a=b,c=d",
        )
    })
}

fn metadata(json: &Value) -> Result<BTreeMap<String, String>> {
    let pairs = match json {
        Value::Null => Some(BTreeMap::new()),
        Value::Object(fields) => {
            let fields = fields.iter().filter(|(_, value)| !value.is_null());
            let pairs = fields.map(|(key, value)| Some((key.clone(), scalar(value)?)));
            pairs.collect()
        }
        _ => None,
    };

    pairs.ok_or_else(|| {
        refused(
            "metadata",
            "must be a JSON object without lists and objects",
        )
    })
}

/// The protocol of an instance. Spring Cloud marks instances with TLS as `secure`. Clients may name
/// protocols that only they speak, such as `tcp`; the registry has these instances as HTTP.
fn scheme(metadata: &BTreeMap<String, String>) -> Result<Scheme> {
    let name = metadata.get("scheme").map(|name| name.to_ascii_lowercase());
    let scheme = match name.as_deref() {
        Some("https" | "wss") => Scheme::Https,
        Some("grpc") => Scheme::Grpc,
        Some("grpcs") => Scheme::Grpcs,
        Some(_) | None => Scheme::Http,
    };
    let secure = metadata.get("secure").filter(|text| !text.is_empty());
    match secure.map(|text| catena_text::boolean(text)) {
        None | Some(Ok(false)) => Ok(scheme),
        Some(Ok(true)) => Ok(scheme.secure()),
        Some(Err(_)) => Err(refused("metadata.secure", "must be true or false")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_heartbeat_times_leave_room_for_the_next_beat() {
        for (metadata, expected_ms) in [
            (format!("{TIMEOUT_KEY}=5000"), (5000, 10_000)),
            (
                format!("{INTERVAL_KEY}=3000,{TIMEOUT_KEY}=3000"),
                (3000, 6000),
            ),
            (
                format!("{INTERVAL_KEY}=500,{TIMEOUT_KEY}=2000"),
                (500, 2000),
            ),
            (format!("{TIMEOUT_KEY}=86400000"), (5000, 86_400_000)),
            (
                format!("{TIMEOUT_KEY}={}", i64::MAX),
                (5000, TIME_MS_MAX.into()),
            ),
            (format!("{INTERVAL_KEY}=0,{TIMEOUT_KEY}=3s"), (5000, 15_000)),
        ] {
            let mut instance = Instance::new("shop".parse().unwrap(), "a", Vec::new());
            instance.metadata = parse_metadata(&metadata).ok().unwrap();
            let Heartbeat { interval, timeout } = Heartbeat::of(&instance);
            assert_eq!(
                (interval.as_millis(), timeout.as_millis()),
                expected_ms,
                "{metadata}"
            );
        }
    }

    #[test]
    fn weights_are_scaled() {
        for (text, expected) in [
            ("1.0", Some(100)),
            ("0.29", Some(29)),
            ("0.0001", Some(1)),
            ("0", Some(0)),
            ("100", Some(10_000)),
            ("200", Some(10_000)),
            ("10001", None),
            ("-1", None),
            ("NaN", None),
            ("heavy", None),
        ] {
            assert_eq!(weight(text).ok().map(to_registry), expected, "{text}");
        }
    }

    #[test]
    fn metadata_has_two_forms() {
        for (text, expected) in [
            (
                r#"{"a":"b","c":1,"d":null}"#,
                Some(json!({"a": "b", "c": "1"})),
            ),
            ("a=b, c=1", Some(json!({"a": "b", "c": "1"}))),
            ("null", Some(json!({}))),
            (r#"{"a":["b"]}"#, None),
            (r#"{"a":"b=c""#, None),
            ("canary", None),
        ] {
            let parsed = parse_metadata(text).ok().map(|metadata| json!(metadata));
            assert_eq!(parsed, expected, "{text}");
        }
    }
}
