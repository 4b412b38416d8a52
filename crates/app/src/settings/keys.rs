//! The settings that every program has.

use std::time::Duration;

use catena_middleware::{Language, client_address::TrustedProxies, serve::ConnectionLimits};
use catena_telemetry::log::Format;

use super::{Key, Settings, TypedKey, Values, parse};
use crate::{AuthSource, StartError};

/// The environment variable that can hold a key for sealed values itself, where a file is
/// impractical.
pub const CONFIG_KEY_VARIABLE: &str = "CATENA_CONFIG_KEY";

pub(super) const LABELS: &str = "labels";

/// The shortest TTL that every store supports.
const TTL_MIN: Duration = Duration::from_secs(1);

pub(crate) const LISTEN: Key = Key::new(
    "listen",
    "HOST:PORT",
    "Address to listen on; port 0 selects a free port",
)
.parse(parse::listen_address);

pub(crate) const ADVERTISE: TypedKey<Option<String>> = Key::new(
    "advertise",
    "HOST:PORT",
    "Address that callers use, if it differs from the address to listen on",
)
.parse(parse::advertised_address)
.typed();

pub(crate) const ID: TypedKey<Option<String>> = Key::new(
    "id",
    "NAME",
    "Id of this instance in the registry; without it, the id is made from the address",
)
.typed();

pub(crate) const TTL: TypedKey<Duration> = Key::duration(
    "ttl",
    "10s",
    "Time after which an instance that was killed disappears from the registry",
)
.parse(ttl)
.typed();

pub(crate) const LAYOUTS: Key = Key::new(
    "layouts",
    "LAYOUTS",
    "Key layouts of other frameworks, separated by commas. The service is registered in each of \
     them too, so that their programs find it: kratos, grpc-naming, go-zero (as NAME.rpc), plain \
     (host:port under /services/NAME/). native registers it only in the layout of Catena. These \
     layouts have no namespaces, so the default is native unless --namespace is default",
)
.default("native")
.parse(|text| parse::layouts(text).map(|_| text.to_owned()));

pub(crate) const LOG_LEVEL: Key = Key::new(
    "log-level",
    "LEVEL",
    "Lowest level of log lines to write: debug, info, warn or error",
)
.parse(parse::log_level)
.live();

/// A setting, and its place in [`Settings`].
struct Field {
    topic: &'static str,
    key: Key,
    /// The current value, which is the default in the help text.
    get: fn(&Settings) -> String,
    /// Stores a value that the key has accepted.
    set: fn(&mut Settings, &str),
}

const fn file(name: &'static str, help: &'static str) -> Key {
    Key::new(name, "FILE", help).parse(parse::file)
}

/// The settings of a program's main service. In `catena run`, each service has its own.
static SERVICE: [Field; 6] = [
    Field {
        topic: "Service",
        key: LISTEN,
        get: |s| s.listen.clone(),
        set: |s, text| s.listen = text.to_owned(),
    },
    Field {
        topic: "Service",
        key: ADVERTISE.key,
        get: |s| s.advertise.clone().unwrap_or_default(),
        set: |s, text| s.advertise = optional(text),
    },
    Field {
        topic: "Service",
        key: ID.key,
        get: |s| s.id.clone().unwrap_or_default(),
        set: |s, text| s.id = optional(text),
    },
    Field {
        topic: "Service",
        key: TTL.key,
        get: |s| format!("{:?}", s.ttl),
        set: |s, text| s.ttl = catena_text::duration(text).unwrap_or(s.ttl),
    },
    Field {
        topic: "Service",
        key: LAYOUTS.default(""),
        get: |_| String::new(),
        set: |s, text| s.layouts = parse::layouts(text).ok(),
    },
    Field {
        topic: "Service",
        key: Key::new(
            "profile",
            "NAME",
            "Also use the documents of the application NAME@PROFILE, which override those of NAME",
        )
        .parse(parse::namespace),
        get: |s| s.profile.clone().unwrap_or_default(),
        set: |s, text| s.profile = optional(text),
    },
];

/// The settings of the process.
static PROCESS: [Field; 29] = [
    Field {
        topic: "Instance",
        key: Key::new(
            "stop-timeout",
            "TIME",
            "Time for open requests, streams and WebSockets to finish when this process is stopped",
        )
        .parse(|text| parse::duration_between(text, "0s", "24h")),
        get: |s| {
            format!(
                "{:?}",
                s.stop_timeout.unwrap_or(ConnectionLimits::HTTP.drain)
            )
        },
        set: |s, text| s.stop_timeout = catena_text::duration(text).ok(),
    },
    Field {
        topic: "Instance",
        key: Key::new(
            "service-version",
            "VERSION",
            "Version of this program, in any format. Routes and callers can select instances by \
             it",
        ),
        get: |s| s.attributes.version.clone().unwrap_or_default(),
        set: |s, text| s.attributes.version = optional(text),
    },
    Field {
        topic: "Instance",
        key: Key::new(
            LABELS,
            "NAME=VALUE,…",
            "Labels of this instance, such as track=canary. Routes, callers and gray rules can \
             select instances by them",
        )
        .parse(|text| parse::labels(text).map(|_| text.to_owned())),
        get: |s| {
            s.attributes
                .labels
                .iter()
                .map(|(name, value)| format!("{name}={value}"))
                .collect::<Vec<_>>()
                .join(",")
        },
        set: |s, text| {
            s.attributes
                .labels
                .extend(parse::labels(text).unwrap_or_default())
        },
    },
    Field {
        topic: "Instance",
        key: Key::new(
            "weight",
            "NUMBER",
            "Share of calls that this instance gets, relative to the weights of the other \
             instances",
        )
        .parse(|text| parse::weight(text).map(|weight| weight.to_string())),
        get: |s| {
            s.attributes
                .weight
                .unwrap_or(catena_registry::WEIGHT_DEFAULT)
                .to_string()
        },
        set: |s, text| s.attributes.weight = text.parse().ok(),
    },
    Field {
        topic: "Instance",
        key: Key::new(
            "zone",
            "NAME",
            "Availability zone in which this process runs. Callers can prefer instances in their \
             own zone",
        ),
        get: |s| s.attributes.zone.clone().unwrap_or_default(),
        set: |s, text| s.attributes.zone = optional(text),
    },
    Field {
        topic: "Access",
        key: Key::boolean(
            "insecure",
            "Allow access from other machines without authentication, with any Host header",
        ),
        get: |s| s.is_insecure.to_string(),
        set: |s, text| s.is_insecure = text == "true",
    },
    Field {
        topic: "Access",
        key: Key::new(
            "auth",
            "FILE",
            "Require a token for requests, with the settings in the table [auth] of this file; \
             with `store` instead of a file, the settings are in the configuration documents of \
             the application named `auth`",
        )
        .parse(AuthSource::check),
        get: |_| String::new(),
        set: |s, text| s.auth = AuthSource::parse(text),
    },
    Field {
        topic: "Access",
        key: Key::new(
            "trusted-proxies",
            "NETWORKS",
            "Addresses and networks of the proxies whose X-Forwarded-For has the client's \
             address, separated by commas, such as 127.0.0.1,10.0.0.0/8; none says that there is \
             no proxy. If it is not set, no proxy is trusted, and `allow` and `deny` refuse the \
             requests that a private address sends with proxy headers",
        )
        .parse(|text| text.parse::<TrustedProxies>().map(|_| text.to_owned())),
        get: |_| String::new(),
        set: |s, text| s.trusted_proxies = optional(text).and_then(|text| text.parse().ok()),
    },
    Field {
        topic: "Access",
        key: file(
            "tls-cert",
            "Certificate with which the services of this process serve HTTPS and gRPC over TLS, \
             in PEM format. A renewed certificate needs no restart",
        ),
        get: |s| s.tls.certificate.clone(),
        set: |s, text| s.tls.certificate = text.to_owned(),
    },
    Field {
        topic: "Access",
        key: file(
            "tls-key",
            "Key of the certificate in --tls-cert, in PEM format",
        ),
        get: |s| s.tls.key.clone(),
        set: |s, text| s.tls.key = text.to_owned(),
    },
    Field {
        topic: "Access",
        key: file(
            "tls-client-ca",
            "Require callers to present a certificate that is signed by the CA in this file, in \
             PEM format",
        ),
        get: |s| s.tls.client_ca.clone(),
        set: |s, text| s.tls.client_ca = text.to_owned(),
    },
    Field {
        topic: "Access",
        key: file(
            "services-ca",
            "CA certificate of other services, in PEM format; without it, the system's CAs are \
             trusted",
        ),
        get: |s| s.tls.services_ca.clone(),
        set: |s, text| s.tls.services_ca = text.to_owned(),
    },
    Field {
        topic: "Access",
        key: file(
            "services-cert",
            "Client certificate for services that require one, in PEM format; without it, \
             --tls-cert is presented",
        ),
        get: |s| s.tls.services_certificate.clone(),
        set: |s, text| s.tls.services_certificate = text.to_owned(),
    },
    Field {
        topic: "Access",
        key: file(
            "services-key",
            "Key of the certificate in --services-cert, in PEM format",
        ),
        get: |s| s.tls.services_key.clone(),
        set: |s, text| s.tls.services_key = text.to_owned(),
    },
    Field {
        topic: "Access",
        key: Key::new(
            "mesh-token",
            "FILE",
            "File with the token from `catena ctl mesh token SERVICE`. The process then serves \
             and calls with mutual TLS, and follows the rules of the mesh",
        ),
        get: |s| s.tls.mesh_token.clone(),
        set: |s, text| s.tls.mesh_token = text.to_owned(),
    },
    Field {
        topic: "Access",
        key: Key::new(
            "language",
            "LANGUAGE",
            "Language of error messages for requests without Accept-Language: en or zh",
        )
        .parse(|text| parse::one_of(text, &["en", "zh"])),
        get: |s| s.language.tag().to_owned(),
        set: |s, text| {
            s.language = if text == "zh" {
                Language::Chinese
            } else {
                Language::English
            }
        },
    },
    Field {
        topic: "Store",
        key: Key::new(
            "endpoints",
            "URLS",
            "Client URLs of the store, separated by commas. With TLS and a password: \
             https://NAME:PASSWORD@HOST:PORT",
        )
        .redact(parse::without_users),
        get: |s| s.endpoints.join(","),
        set: |s, text| s.endpoints = catena_text::list(text).map(str::to_owned).collect(),
    },
    Field {
        topic: "Store",
        key: file(
            "cacert",
            "CA certificate of a store with TLS, in PEM format; without it, the system's CAs are \
             trusted",
        ),
        get: |s| s.store_tls.ca.clone(),
        set: |s, text| s.store_tls.ca = text.to_owned(),
    },
    Field {
        topic: "Store",
        key: file(
            "cert",
            "Client certificate for a store that requires one, in PEM format",
        ),
        get: |s| s.store_tls.certificate.clone(),
        set: |s, text| s.store_tls.certificate = text.to_owned(),
    },
    Field {
        topic: "Store",
        key: file("key", "Key of the certificate in --cert, in PEM format"),
        get: |s| s.store_tls.key.clone(),
        set: |s, text| s.store_tls.key = text.to_owned(),
    },
    Field {
        topic: "Store",
        key: Key::new(
            "namespace",
            "NAME",
            "Namespace in the store; it separates environments that share a store, such as \
             staging and production",
        )
        .parse(parse::namespace),
        get: |s| s.namespace.clone(),
        set: |s, text| s.namespace = text.to_owned(),
    },
    Field {
        topic: "Store",
        key: Key::new(
            "cache-file",
            "FILE",
            "File that caches the known instances, so that this process can start without the \
             store; the last configuration documents and revoked tokens are cached in files \
             beside it. Each process needs its own file",
        ),
        get: |s| {
            s.cache_file
                .as_ref()
                .map(|path| path.display().to_string())
                .unwrap_or_default()
        },
        set: |s, text| s.cache_file = optional(text).map(Into::into),
    },
    // `with_values` reads the file, because that can fail.
    Field {
        topic: "Store",
        key: Key::new(
            "config-keys",
            "FILE",
            "File with the keys that decrypt sealed values in configuration documents (`catena \
             ctl config key` creates one); alternatively, put a key in the environment variable \
             CATENA_CONFIG_KEY",
        ),
        get: |_| String::new(),
        set: |_, _| {},
    },
    Field {
        topic: "Logging",
        key: LOG_LEVEL,
        get: |s| s.log.level.as_str().to_ascii_lowercase(),
        set: |s, text| s.log.level = text.parse().unwrap_or(s.log.level),
    },
    Field {
        topic: "Logging",
        key: Key::new(
            "log-format",
            "FORMAT",
            "Format of log lines: json or console",
        )
        .parse(|text| parse::one_of(text, &["json", "console"])),
        get: |s| {
            match s.log.format {
                Format::Json => "json",
                Format::Console => "console",
            }
            .to_owned()
        },
        set: |s, text| {
            s.log.format = if text == "console" {
                Format::Console
            } else {
                Format::Json
            }
        },
    },
    Field {
        topic: "Traces",
        key: Key::new(
            "trace-sampling",
            "RATIO",
            "Share of new traces that is recorded, from 0 to 1",
        )
        .parse(ratio),
        get: |s| s.traces.sampling.ratio.to_string(),
        set: |s, text| s.traces.sampling.ratio = text.parse().unwrap_or_default(),
    },
    Field {
        topic: "Traces",
        key: Key::new(
            "trace-rate-max",
            "NUMBER",
            "Maximum number of new traces that this process records per second; 0 records no \
             spans",
        )
        .parse(|text| parse::number(text, "a whole number", 0..=100_000)),
        get: |s| s.traces.sampling.rate_max.to_string(),
        set: |s, text| s.traces.sampling.rate_max = text.parse().unwrap_or_default(),
    },
    Field {
        topic: "Traces",
        key: Key::duration(
            "trace-slow",
            "",
            "A request that takes this long keeps its own span, even if its trace is not recorded",
        ),
        get: |s| format!("{:?}", s.traces.sampling.slow),
        set: |s, text| s.traces.sampling.slow = catena_text::duration(text).unwrap_or_default(),
    },
    Field {
        topic: "Traces",
        key: Key::new(
            "skywalking",
            "URL",
            "HTTP address of a SkyWalking server that gets the spans too, such as \
             http://127.0.0.1:12800",
        )
        .parse(catena_exporter::check_url)
        .redact(parse::without_password),
        get: |s| s.traces.skywalking.clone(),
        set: |s, text| s.traces.skywalking = text.to_owned(),
    },
];

impl Settings {
    /// Declares the settings of the program's main service, with the current values as defaults.
    #[doc(hidden)]
    pub fn declare_service(&self, values: &mut Values) {
        self.declare(&SERVICE, values);
    }

    /// Declares the settings of the process, with the current values as defaults.
    #[doc(hidden)]
    pub fn declare_process(&self, values: &mut Values) {
        self.declare(&PROCESS, values);
        #[cfg(feature = "queue")]
        if let Some(messaging) = &self.messaging {
            messaging.declare(values);
        }
    }

    fn declare(&self, fields: &[Field], values: &mut Values) {
        for field in fields {
            values.declare("", field.topic, field.key);
            values.set_default(field.key.name, &(field.get)(self));
        }
    }

    /// Checks all values, and applies those that the user has set.
    #[doc(hidden)]
    pub fn with_values(mut self, values: &Values) -> Result<Self, StartError> {
        values.check().map_err(StartError::Setting)?;
        for field in SERVICE.iter().chain(&PROCESS) {
            if let Some(setting) = values.given(field.key.name) {
                (field.set)(&mut self, &setting.text);
            }
        }

        let file = values.given("config-keys");
        if file.is_some() || values.config_key.is_some() {
            let keys = parse::keyring(file.map(|file| &*file.text), values.config_key.as_deref());
            self.keyring = keys.map_err(StartError::Setting)?;
        }

        self.tls.check()?;
        #[cfg(feature = "queue")]
        if let Some(messaging) = &mut self.messaging {
            messaging.read(values)?;
        }
        self.warnings = values.warnings().to_vec();
        Ok(self)
    }
}

/// Whether a name is that of a setting of the process.
pub(crate) fn is_process_setting(name: &str) -> bool {
    PROCESS.iter().any(|field| field.key.name == name)
}

fn optional(text: &str) -> Option<String> {
    Some(text.to_owned()).filter(|text| !text.is_empty())
}

fn ratio(text: &str) -> Result<String, String> {
    let ratio = catena_text::share(text)
        .ok()
        .filter(|it| (0.0..=1.0).contains(it));
    ratio.map(|ratio| ratio.to_string()).ok_or_else(|| {
        "expected a number from 0 to 1, such as 0.1, or a percentage, such as 10%".to_owned()
    })
}

fn ttl(text: &str) -> Result<String, String> {
    match catena_text::duration(text).map_err(|error| error.to_string())? {
        ttl if ttl >= TTL_MIN => Ok(text.to_owned()),
        _ => Err("must be at least 1s".to_owned()),
    }
}
