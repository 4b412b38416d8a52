//! The table of all settings of `catena run`: their names in a file, in the environment and on the
//! command line, their defaults and descriptions.
//!
//! Flags, help texts, completions and `catena config explain` are generated from it.

use super::layouts::DEFAULT_LAYOUTS;
use crate::config::{ValueKind, syntax::has_user_after_comma};

/// A setting of `catena run`.
#[derive(Debug)]
pub(crate) struct SettingKey {
    /// Name in a file; `user.listen` is the key `listen` in the table `[user]`.
    pub(crate) name: &'static str,
    /// Flag, without the dashes: the name with `-` for the dot.
    pub(crate) flag: &'static str,
    pub(crate) kind: ValueKind,
    pub(crate) default: &'static str,
    /// Placeholder for the value in the help text.
    pub(crate) value: &'static str,
    /// Heading in the help text.
    pub(crate) topic: &'static str,
    pub(crate) about: &'static str,
}

impl SettingKey {
    /// Name of the environment variable, such as `CATENA_USER_LISTEN`.
    pub(crate) fn variable(&self) -> String {
        variable(self.flag)
    }

    /// The value for display, with the password of a URL hidden.
    pub(crate) fn redacted(&self, text: &str) -> String {
        match self.name {
            USER_DATABASE => without_password(text),
            GATEWAY_REDIS => catena_text::without_user(text),
            ENDPOINTS if has_user_after_comma(text) => catena_text::without_user(text),
            ENDPOINTS => {
                let endpoints = text.split(',').map(catena_text::without_user);
                endpoints.collect::<Vec<_>>().join(",")
            }
            _ => text.to_owned(),
        }
    }
}

/// Prefix of all environment variables of the services.
pub(crate) const VARIABLE_PREFIX: &str = "CATENA_";

/// The environment variable of [`GATEWAY_REDIS`], for commands other than `run`.
pub(crate) const GATEWAY_REDIS_ENV: &str = "CATENA_GATEWAY_REDIS";

pub(crate) const SERVICES: &str = "services";
pub(crate) const REGISTRY: &str = "registry";
pub(crate) const ENDPOINTS: &str = "endpoints";
pub(crate) const CACERT: &str = "cacert";
pub(crate) const CERT: &str = "cert";
pub(crate) const KEY: &str = "key";
pub(crate) const NAMESPACE: &str = "namespace";
pub(crate) const CACHE_FILE: &str = "cache-file";
pub(crate) const CONFIG_KEYS: &str = "config-keys";
pub(crate) const INSECURE: &str = "insecure";
pub(crate) const AUTH: &str = "auth";
pub(crate) const LOG_LEVEL: &str = "log-level";
pub(crate) const LOG_FORMAT: &str = "log-format";
pub(crate) const USER_LISTEN: &str = "user.listen";
pub(crate) const USER_ADVERTISE: &str = "user.advertise";
pub(crate) const USER_ID: &str = "user.id";
pub(crate) const USER_DATABASE: &str = "user.database";
pub(crate) const USER_AGE_MIN: &str = "user.age-min";
pub(crate) const USER_LAYOUTS: &str = "user.layouts";
pub(crate) const USER_TTL: &str = "user.ttl";
pub(crate) const USER_CALL_TIMEOUT: &str = "user.call-timeout";
pub(crate) const GATEWAY_LISTEN: &str = "gateway.listen";
pub(crate) const GATEWAY_TLS_CERT: &str = "gateway.tls-cert";
pub(crate) const GATEWAY_TLS_KEY: &str = "gateway.tls-key";
pub(crate) const GATEWAY_TLS_CLIENT_CA: &str = "gateway.tls-client-ca";
pub(crate) const GATEWAY_NACOS: &str = "gateway.nacos";
pub(crate) const GATEWAY_REDIS: &str = "gateway.redis";
pub(crate) const GATEWAY_BODY_BYTES_MAX: &str = "gateway.body-bytes-max";
pub(crate) const GATEWAY_BODY_IDLE: &str = "gateway.body-idle";
pub(crate) const GATEWAY_REQUEST_TIMEOUT: &str = "gateway.request-timeout";
pub(crate) const GATEWAY_CALL_TIMEOUT: &str = "gateway.call-timeout";
pub(crate) const CHAT_LISTEN: &str = "chat.listen";
pub(crate) const CHAT_ADVERTISE: &str = "chat.advertise";
pub(crate) const CHAT_ID: &str = "chat.id";

/// Settings that configuration documents in the store can change while a service runs. A document
/// overrides the file; a flag or an environment variable overrides the document.
pub(crate) const LIVE_KEYS: [&str; 7] = [
    LOG_LEVEL,
    USER_TTL,
    USER_CALL_TIMEOUT,
    GATEWAY_BODY_BYTES_MAX,
    GATEWAY_BODY_IDLE,
    GATEWAY_REQUEST_TIMEOUT,
    GATEWAY_CALL_TIMEOUT,
];

/// Table of the file with the settings of an embedded store member.
pub(crate) const MEMBER: &str = "member";

/// The values of `log-level`.
pub(crate) const LOG_LEVELS: ValueKind = ValueKind::OneOf(&["debug", "info", "warn", "error"]);

/// Values of `registry`.
pub(crate) const EMBEDDED: &str = "embedded";
pub(crate) const ETCD: &str = "etcd";

#[rustfmt::skip]
pub(crate) static KEYS: &[SettingKey] = &[
    SettingKey { name: SERVICES, flag: "services", kind: ValueKind::Text, default: "", value: "NAMES", topic: "Services",
        about: "Services to run, separated by commas: user, gateway, chat; the same as naming them as arguments" },
    SettingKey { name: INSECURE, flag: "insecure", kind: ValueKind::Bool, default: "false", value: "BOOL", topic: "Services",
        about: "Allow access from other machines without authentication, with any Host header" },
    SettingKey { name: AUTH, flag: "auth", kind: ValueKind::Text, default: "", value: "FILE", topic: "Services",
        about: "Require a token for requests, with the settings in the table [auth] of this file; with `store` instead of a file, the settings are in the configuration documents of the application named `auth`" },
    SettingKey { name: REGISTRY, flag: "registry", kind: ValueKind::OneOf(&[EMBEDDED, ETCD]), default: ETCD, value: "STORE", topic: "Store",
        about: "Store to register in; etcd: the cluster at --endpoints, which can be Catena or etcd; embedded: a store member in this process, configured by the flags of `catena server`" },
    SettingKey { name: ENDPOINTS, flag: "endpoints", kind: ValueKind::Endpoints, default: "http://127.0.0.1:2379", value: "URLS", topic: "Store",
        about: "Client URLs of the store, separated by commas. With TLS and a password: https://NAME:PASSWORD@HOST:PORT" },
    SettingKey { name: CACERT, flag: "cacert", kind: ValueKind::Text, default: "", value: "FILE", topic: "Store",
        about: "Certificate authority of a store with TLS, in PEM format [default: those of the system]" },
    SettingKey { name: CERT, flag: "cert", kind: ValueKind::Text, default: "", value: "FILE", topic: "Store",
        about: "Client certificate for a store that requires one, in PEM format" },
    SettingKey { name: KEY, flag: "key", kind: ValueKind::Text, default: "", value: "FILE", topic: "Store",
        about: "Key of the client certificate, in PEM format" },
    SettingKey { name: NAMESPACE, flag: "namespace", kind: ValueKind::Text, default: "default", value: "NAME", topic: "Store",
        about: "Namespace in the store; it separates environments that share a store, such as staging and production" },
    SettingKey { name: CACHE_FILE, flag: "cache-file", kind: ValueKind::Text, default: "", value: "FILE", topic: "Store",
        about: "File that caches the known instances, so that this process can start without the store; the last configuration documents are cached in files beside it. Each process needs its own file" },
    SettingKey { name: CONFIG_KEYS, flag: "config-keys", kind: ValueKind::Text, default: "", value: "FILE", topic: "Store",
        about: "File with the keys that decrypt sealed values in configuration documents (`catena ctl config key` creates one); CATENA_CONFIG_KEY can hold a key itself" },
    SettingKey { name: USER_LISTEN, flag: "user-listen", kind: ValueKind::Text, default: "127.0.0.1:50051", value: "HOST:PORT", topic: "User service",
        about: "Address to listen on for gRPC; port 0 selects a free port" },
    SettingKey { name: USER_ADVERTISE, flag: "user-advertise", kind: ValueKind::Text, default: "", value: "HOST:PORT", topic: "User service",
        about: "Address that callers use, if it differs from --user-listen" },
    SettingKey { name: USER_ID, flag: "user-id", kind: ValueKind::Text, default: "", value: "NAME", topic: "User service",
        about: "Id of this instance in the registry [default: made from its host and port]" },
    SettingKey { name: USER_LAYOUTS, flag: "user-layouts", kind: ValueKind::Text, default: DEFAULT_LAYOUTS, value: "LAYOUTS", topic: "User service",
        about: "Key layouts of other frameworks, separated by commas. The service is registered in each of them too, so that their programs find it: kratos, grpc-naming, go-zero (as user.rpc), plain (host:port under /services/user/). native registers it only in the layout of Catena. These layouts have no namespaces, so the default is native unless --namespace is default" },
    SettingKey { name: USER_DATABASE, flag: "user-database", kind: ValueKind::Text, default: "sqlite:users.db", value: "URL", topic: "User service",
        about: "Database for the users: sqlite:FILE, mysql://…, mariadb://… or postgres://…" },
    SettingKey { name: USER_AGE_MIN, flag: "user-age-min", kind: ValueKind::Decimal, default: "0", value: "YEARS", topic: "User service",
        about: "Minimum age of a user" },
    SettingKey { name: USER_TTL, flag: "user-ttl", kind: ValueKind::Duration, default: "10s", value: "TIME", topic: "User service",
        about: "Time after which an instance that was killed disappears from the registry" },
    SettingKey { name: USER_CALL_TIMEOUT, flag: "user-call-timeout", kind: ValueKind::Duration, default: "30s", value: "TIME", topic: "User service",
        about: "Time limit for a call, even if the caller allows more" },
    SettingKey { name: GATEWAY_LISTEN, flag: "gateway-listen", kind: ValueKind::Text, default: "127.0.0.1:8080", value: "HOST:PORT", topic: "Gateway",
        about: "Address to listen on for HTTP; port 0 selects a free port" },
    SettingKey { name: GATEWAY_TLS_CERT, flag: "gateway-tls-cert", kind: ValueKind::Text, default: "", value: "FILE", topic: "Gateway",
        about: "Certificate, in PEM format; the gateway then serves only HTTPS. A renewed certificate needs no restart" },
    SettingKey { name: GATEWAY_TLS_KEY, flag: "gateway-tls-key", kind: ValueKind::Text, default: "", value: "FILE", topic: "Gateway",
        about: "Key of the certificate in --gateway-tls-cert, in PEM format" },
    SettingKey { name: GATEWAY_TLS_CLIENT_CA, flag: "gateway-tls-client-ca", kind: ValueKind::Text, default: "", value: "FILE", topic: "Gateway",
        about: "Require clients to present a certificate that is signed by the authority in this file, in PEM format" },
    SettingKey { name: GATEWAY_BODY_BYTES_MAX, flag: "gateway-body-bytes-max", kind: ValueKind::Decimal, default: "1048576", value: "BYTES", topic: "Gateway",
        about: "Maximum size of a request body" },
    SettingKey { name: GATEWAY_BODY_IDLE, flag: "gateway-body-idle", kind: ValueKind::Duration, default: "10s", value: "TIME", topic: "Gateway",
        about: "Time limit for the next bytes of a request body to arrive" },
    SettingKey { name: GATEWAY_REQUEST_TIMEOUT, flag: "gateway-request-timeout", kind: ValueKind::Duration, default: "3s", value: "TIME", topic: "Gateway",
        about: "Time limit for a request, except long polling and streams" },
    SettingKey { name: GATEWAY_CALL_TIMEOUT, flag: "gateway-call-timeout", kind: ValueKind::Duration, default: "2s", value: "TIME", topic: "Gateway",
        about: "Time limit for each call to a service behind the gateway" },
    SettingKey { name: GATEWAY_NACOS, flag: "gateway-nacos", kind: ValueKind::Bool, default: "false", value: "BOOL", topic: "Gateway",
        about: "Also serve the configuration documents to Nacos clients, below /nacos" },
    SettingKey { name: GATEWAY_REDIS, flag: "gateway-redis", kind: ValueKind::Text, default: "", value: "URL", topic: "Gateway",
        about: "Redis server for rate limits and verified tokens that all gateways share: redis://:PASSWORD@HOST:PORT, or rediss://… for TLS" },
    SettingKey { name: CHAT_LISTEN, flag: "chat-listen", kind: ValueKind::Text, default: "127.0.0.1:50061", value: "HOST:PORT", topic: "Chat service",
        about: "Address to listen on for gRPC; port 0 selects a free port" },
    SettingKey { name: CHAT_ADVERTISE, flag: "chat-advertise", kind: ValueKind::Text, default: "", value: "HOST:PORT", topic: "Chat service",
        about: "Address that callers use, if it differs from --chat-listen" },
    SettingKey { name: CHAT_ID, flag: "chat-id", kind: ValueKind::Text, default: "", value: "NAME", topic: "Chat service",
        about: "Id of this instance in the registry [default: made from its host and port]" },
    SettingKey { name: LOG_LEVEL, flag: "log-level", kind: LOG_LEVELS, default: "info", value: "LEVEL", topic: "Logging",
        about: "Lowest level of log lines to write: debug, info, warn or error" },
    SettingKey { name: LOG_FORMAT, flag: "log-format", kind: ValueKind::OneOf(&["json", "console"]), default: "json", value: "FORMAT", topic: "Logging",
        about: "Format of log lines: json or console" },
];

/// Old flags that still work, each with the current one. Their names in a file and in the
/// environment work as well.
pub(crate) const OLD_NAMES: [(&str, &str); 1] = [("cold-file", "cache-file")];

/// Finds a setting by its name in a file.
pub(crate) fn find(name: &str) -> Option<&'static SettingKey> {
    let old = OLD_NAMES.iter().find(|(old, _)| *old == name);
    let name = old.map_or(name, |(_, current)| current);
    KEYS.iter().find(|key| key.name == name)
}

/// Finds a setting by the name of its environment variable.
pub(crate) fn find_variable(name: &str) -> Option<&'static SettingKey> {
    let old = OLD_NAMES.iter().find(|(old, _)| variable(old) == name);
    let find = |flag: &str| KEYS.iter().find(|key| key.flag == flag);
    match old {
        Some((_, current)) => find(current),
        None => KEYS.iter().find(|key| key.variable() == name),
    }
}

/// The environment variable of a flag.
fn variable(flag: &str) -> String {
    let name = flag.to_ascii_uppercase().replace('-', "_");
    format!("{VARIABLE_PREFIX}{name}")
}

/// Replaces the password in `scheme://user:password@host/database?password=…` with stars.
fn without_password(url: &str) -> String {
    let shown = without_login_password(url).unwrap_or_else(|| url.to_owned());
    let Some((address, parameters)) = shown.split_once('?') else {
        return shown;
    };
    let parameters = parameters
        .split('&')
        .map(|pair| match pair.split_once('=') {
            Some((name, _)) if name.to_ascii_lowercase().contains("password") => {
                format!("{name}=***")
            }
            _ => pair.to_owned(),
        });
    format!("{address}?{}", parameters.collect::<Vec<_>>().join("&"))
}

/// Replaces the password before the host, if there is one.
fn without_login_password(url: &str) -> Option<String> {
    let (scheme, rest) = url.split_once("://")?;
    let before_parameters = rest.split('?').next()?;
    // A password must not contain `/` or `?`, but errors show invalid URLs too. Text after the
    // first colon that is not a port is then the beginning of a password.
    let has_password = || {
        let authority = before_parameters.split('/').next()?;
        let (_, port) = authority.split_once(':')?;
        let is_port = port.bytes().all(|byte| byte.is_ascii_digit());
        (!is_port).then(|| rest.rfind('@'))?
    };
    let at = before_parameters.rfind('@').or_else(has_password)?;
    let (user, _password) = rest[..at].split_once(':')?;
    Some(format!("{scheme}://{user}:***{}", &rest[at..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flag_is_its_key_with_dashes() {
        for key in KEYS {
            assert_eq!(key.flag, key.name.replace('.', "-"));
            let default = key.kind.parse(key.default);
            assert_eq!(default.as_deref(), Ok(key.default), "{}", key.name);
        }
        assert_eq!(find(USER_LISTEN).unwrap().variable(), "CATENA_USER_LISTEN");
    }

    #[test]
    fn old_names_find_the_current_setting() {
        for found in [find("cold-file"), find_variable("CATENA_COLD_FILE")] {
            assert_eq!(found.unwrap().name, CACHE_FILE);
        }
        assert_eq!(find_variable("CATENA_CACHE_FILE").unwrap().name, CACHE_FILE);
    }

    #[test]
    fn password_is_redacted() {
        let key = find(USER_DATABASE).unwrap();
        for (text, redacted) in [
            ("sqlite:users.db", "sqlite:users.db"),
            ("mysql://u@h/d", "mysql://u@h/d"),
            ("postgres://u:p@ss:w@h:5432/d", "postgres://u:***@h:5432/d"),
            ("postgres://u:p?w@h/d", "postgres://u:***@h/d"),
            ("postgres://u:a/b?c@h/d", "postgres://u:***@h/d"),
            (
                "postgres://h:5432?user=u&password=p@ss",
                "postgres://h:5432?user=u&password=***",
            ),
            (
                "postgres://h:5432/d?user=a@b",
                "postgres://h:5432/d?user=a@b",
            ),
            (
                "postgres://h/d?user=u&password=p",
                "postgres://h/d?user=u&password=***",
            ),
            ("sqlite:users.db?mode=ro", "sqlite:users.db?mode=ro"),
        ] {
            assert_eq!(key.redacted(text), redacted);
        }
    }
}
