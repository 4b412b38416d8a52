//! The settings for calls to one service.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};

use super::{
    BreakerSettings, FallbackSettings, MethodSettings, integer,
    method::{IdempotencyLevel, ProtectionSettings, retries},
    word_or_table::word_or_table,
};

/// The default number of concurrent calls.
const CONCURRENCY: u32 = 256;

/// The settings for calls to one service.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct ServiceSettings {
    /// gRPC methods that change nothing.
    read_only: Vec<String>,
    /// gRPC methods that may be repeated.
    idempotent: Vec<String>,
    #[serde(deserialize_with = "concurrency")]
    concurrency: Option<u32>,
    // These are the fields of `ProtectionSettings`. With `#[serde(flatten)]`, unknown keys would
    // not be refused.
    #[serde(deserialize_with = "word_or_table")]
    breaker: Option<BreakerSettings>,
    #[serde(deserialize_with = "retries")]
    retries: Option<u32>,
    hedge: Option<bool>,
    #[serde(deserialize_with = "word_or_table")]
    fallback: Option<FallbackSettings>,
    methods: BTreeMap<String, ProtectionSettings>,
}

impl ServiceSettings {
    /// The most calls that wait for the service at the same time.
    pub(crate) fn concurrency(&self) -> u32 {
        self.concurrency.unwrap_or(CONCURRENCY)
    }

    /// The name under which the settings mention a method: its full name or the last part of it.
    /// `None` if they do not mention the method.
    pub(crate) fn configured_name<'a>(&self, name: &'a str) -> Option<&'a str> {
        let is_mentioned = |name: &&str| {
            let lists = self.read_only.iter().chain(&self.idempotent);
            lists.chain(self.methods.keys()).any(|known| known == name)
        };
        [name, short_name(name)].into_iter().find(is_mentioned)
    }

    /// The settings for a method: `GET` for HTTP, `example.UserService/GetUser` for gRPC. In the
    /// settings, the name of a gRPC method may be the last part alone.
    pub(crate) fn method(&self, name: &str) -> MethodSettings {
        let short = short_name(name);
        let is_in = |names: &[String]| names.iter().any(|known| known == name || known == short);
        let idempotency = if is_in(&self.read_only) {
            IdempotencyLevel::ReadOnly
        } else if is_in(&self.idempotent) {
            IdempotencyLevel::Idempotent
        } else {
            IdempotencyLevel::Unknown
        };
        let method = self.methods.get(name).or_else(|| self.methods.get(short));
        let service = ProtectionSettings {
            breaker: self.breaker,
            retries: self.retries,
            hedge: self.hedge,
            fallback: self.fallback,
        };
        MethodSettings::new(idempotency, method.copied().unwrap_or_default(), service)
    }
}

/// The name of a gRPC method without its service: `GetUser` for `example.UserService/GetUser`.
fn short_name(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or(name)
}

fn concurrency<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u32>, D::Error> {
    integer(from, 1..=1_000_000, "a number of calls from 1 to 1000000")
}
