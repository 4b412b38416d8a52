//! The settings for calls to one service.

use std::{collections::BTreeMap, time::Duration};

use catena_registry::balance::{Algorithm, Selector, Split};
use serde::{
    Deserialize, Deserializer,
    de::{Error, Unexpected},
};

use super::{
    BreakerSettings, FallbackSettings, MethodSettings,
    balancing::{SplitSettings, Zones, algorithm, subset, zones},
    integer,
    method::{IdempotencyLevel, ProtectionSettings, retries, timeout},
    method_name::{self, is_exactly, is_http_method, short_name},
    word_or_table::word_or_table,
};
use crate::hash_key::HashKey;

/// The settings for calls to one service.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(
    default,
    rename_all = "kebab-case",
    deny_unknown_fields,
    expecting = "a table of settings"
)]
pub(crate) struct ServiceSettings {
    /// gRPC methods that change nothing.
    read_only: Vec<String>,
    /// gRPC methods that may be repeated.
    idempotent: Vec<String>,
    #[serde(deserialize_with = "concurrency")]
    concurrency: Option<u32>,
    #[serde(deserialize_with = "concurrency")]
    streams: Option<u32>,
    // These are the fields of `ProtectionSettings`. With `#[serde(flatten)]`, unknown keys would
    // not be refused.
    #[serde(deserialize_with = "word_or_table")]
    breaker: Option<BreakerSettings>,
    #[serde(deserialize_with = "retries")]
    retries: Option<u32>,
    hedge: Option<bool>,
    #[serde(deserialize_with = "timeout")]
    timeout: Option<Duration>,
    #[serde(deserialize_with = "word_or_table")]
    fallback: Option<FallbackSettings>,
    methods: BTreeMap<String, ProtectionSettings>,
    #[serde(deserialize_with = "algorithm")]
    balance: Option<Algorithm>,
    hash_key: Option<HashKey>,
    #[serde(deserialize_with = "zones")]
    zones: Option<Zones>,
    #[serde(deserialize_with = "subset")]
    subset: Option<u32>,
    labels: Option<BTreeMap<String, String>>,
    split: Option<SplitSettings>,
}

/// Settings that do not contradict each other.
pub(super) struct CheckedService(pub(super) ServiceSettings);

impl<'de> Deserialize<'de> for CheckedService {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let settings = ServiceSettings::deserialize(from)?;
        let is_hashing = matches!(
            settings.algorithm(),
            Some(Algorithm::Ring | Algorithm::Maglev)
        );
        let expected = match (is_hashing, &settings.hash_key) {
            (true, None) => "a `hash-key` together with the algorithm ring or maglev",
            (false, Some(_)) if settings.split().is_none() => {
                "`hash-key` only with the algorithm ring or maglev, or with a `split`"
            }
            (true, Some(_)) | (false, _) => return Ok(Self(settings)),
        };
        Err(D::Error::invalid_value(Unexpected::Map, &expected))
    }
}

impl ServiceSettings {
    /// These settings, with those of `weaker` for each key that is not set here.
    pub(crate) fn or(self, mut weaker: Self) -> Self {
        let or = |names: Vec<String>, weaker| if names.is_empty() { weaker } else { names };
        weaker.methods.extend(self.methods);
        Self {
            read_only: or(self.read_only, weaker.read_only),
            idempotent: or(self.idempotent, weaker.idempotent),
            concurrency: self.concurrency.or(weaker.concurrency),
            streams: self.streams.or(weaker.streams),
            breaker: self.breaker.or(weaker.breaker),
            retries: self.retries.or(weaker.retries),
            hedge: self.hedge.or(weaker.hedge),
            timeout: self.timeout.or(weaker.timeout),
            fallback: self.fallback.or(weaker.fallback),
            methods: weaker.methods,
            // A `hash-key` alone also selects an algorithm.
            balance: self
                .balance
                .or(weaker.balance.filter(|_| self.hash_key.is_none())),
            hash_key: self.hash_key.or(weaker.hash_key),
            zones: self.zones.or(weaker.zones),
            subset: self.subset.or(weaker.subset),
            labels: self.labels.or(weaker.labels),
            split: self.split.or(weaker.split),
        }
    }

    /// The balancing algorithm, if the settings select one.
    pub(crate) fn algorithm(&self) -> Option<Algorithm> {
        self.balance
            .or(self.hash_key.as_ref().map(|_| Algorithm::Maglev))
    }

    pub(crate) fn hash_key(&self) -> Option<&HashKey> {
        self.hash_key.as_ref()
    }

    pub(crate) fn zones(&self) -> Zones {
        self.zones.unwrap_or_default()
    }

    /// How many instances a caller uses; 0 for all.
    pub(crate) fn subset(&self) -> Option<usize> {
        self.subset.map(|size| size as usize)
    }

    /// The labels that an instance must have to receive any call.
    pub(crate) fn labels(&self) -> BTreeMap<String, String> {
        self.labels.clone().unwrap_or_default()
    }

    pub(crate) fn split(&self) -> Option<&Split> {
        self.split.as_ref()?.0.as_ref()
    }

    /// Empty without a split.
    pub(super) fn split_entries(&self) -> &[(Selector, u32)] {
        self.split.as_ref().map_or(&[], |split| &split.1)
    }

    /// The methods that the settings mention, without a leading slash.
    pub(super) fn method_names(&self) -> impl Iterator<Item = &str> {
        let lists = self.read_only.iter().chain(&self.idempotent);
        let names = lists.chain(self.methods.keys());
        names.map(|name| name.strip_prefix('/').unwrap_or(name))
    }

    /// The names of methods that match no call, by their paths below the service.
    pub(super) fn warnings(&self) -> impl Iterator<Item = (String, &'static str)> {
        let lists = [
            ("read-only", &self.read_only),
            ("idempotent", &self.idempotent),
        ];
        let listed = lists.into_iter().flat_map(|(key, names)| {
            let names = names.iter().enumerate();
            names.map(move |(index, name)| (format!("{key}.{index}"), name))
        });
        let keys = self.methods.keys();
        let keys = keys.map(|name| (format!("methods.{}", name.escape_debug()), name));
        let names = listed.chain(keys);
        names.filter_map(|(path, name)| Some((path, method_name::problem(name)?)))
    }

    /// The most calls that wait for the service at the same time. There is no default, because
    /// slow clients could then take all places.
    pub(crate) fn concurrency(&self) -> Option<u32> {
        self.concurrency
    }

    /// Ordinary gRPC calls without a deadline count as streams too, so a configured `concurrency`
    /// must limit them unless `streams` is set.
    pub(crate) fn streams(&self) -> Option<u32> {
        self.streams.or(self.concurrency)
    }

    /// The name under which the settings mention a method: its full name or the last part of it.
    /// `None` if they do not mention the method.
    pub(crate) fn configured_name<'a>(&self, name: &'a str) -> Option<&'a str> {
        let is_mentioned = |name: &&str| {
            let lists = self.read_only.iter().chain(&self.idempotent);
            let mut known = lists.chain(self.methods.keys());
            known.any(|known| is_exactly(known, name) || is_http_method(known, name))
        };
        [name, short_name(name)].into_iter().find(is_mentioned)
    }

    /// The settings for a method: `GET` for HTTP, `example.UserService/GetUser` for gRPC. In the
    /// settings, the name of a gRPC method may be the last part alone.
    pub(crate) fn method(&self, name: &str) -> MethodSettings {
        let short = short_name(name);
        // `Post` in a list is a gRPC method. It must not cause retries of the HTTP method `POST`.
        let is_lower_case = |known: &str| !known.contains(char::is_uppercase);
        let is_in = |names: &[String]| {
            names.iter().any(|known| {
                is_exactly(known, name)
                    || is_exactly(known, short)
                    || is_http_method(known, name) && is_lower_case(known)
            })
        };

        let idempotency = if is_in(&self.read_only) {
            IdempotencyLevel::ReadOnly
        } else if is_in(&self.idempotent) {
            IdempotencyLevel::Idempotent
        } else {
            IdempotencyLevel::Unknown
        };

        let find = |is_same: fn(&str, &str) -> bool, name: &str| {
            let mut methods = self.methods.iter();
            methods.find_map(|(known, method)| is_same(known, name).then_some(method))
        };
        let method = find(is_exactly, name)
            .or_else(|| find(is_exactly, short))
            .or_else(|| find(is_http_method, name));

        let service = ProtectionSettings {
            breaker: self.breaker,
            retries: self.retries,
            hedge: self.hedge,
            timeout: self.timeout,
            fallback: self.fallback,
        };
        MethodSettings::new(idempotency, method.copied().unwrap_or_default(), service)
    }
}

fn concurrency<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u32>, D::Error> {
    integer(from, 1..=1_000_000, "a number of calls from 1 to 1000000")
}
