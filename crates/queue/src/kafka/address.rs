//! [`Address`]: the content of a URL `kafka://…`.
//!
//! Errors never quote the URL: with a missing escape, any part of it can belong to the password.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use rdkafka::ClientConfig;

use super::properties;

const FORM: &str = "expected kafka://[USER:PASSWORD@]HOST:PORT[,HOST:PORT…][?NAME=VALUE&…], with special characters percent-encoded";

const PROTOCOL: &str = "security.protocol";
const MECHANISM: &str = "sasl.mechanism";

/// The parameters with files, and their names in librdkafka.
const FILES: [(&str, &str); 3] = [
    ("ca-file", "ssl.ca.location"),
    ("cert-file", "ssl.certificate.location"),
    ("key-file", "ssl.key.location"),
];

pub(super) struct Address {
    /// The brokers, the credentials, and the properties that the user has set.
    pub(super) config: ClientConfig,
    /// The replication factor of new topics.
    pub(super) replication_factor: Option<i16>,
}

pub(crate) fn check_url(url: &str) -> Result<(), String> {
    Address::parse(url).map(drop)
}

impl Address {
    pub(super) fn parse(url: &str) -> Result<Self, String> {
        let rest = url.strip_prefix("kafka://").ok_or(FORM)?;
        let (authority, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (login, brokers) = match authority.rsplit_once('@') {
            Some((login, brokers)) => (Some(login.split_once(':').ok_or(FORM)?), brokers),
            None => (None, authority),
        };
        let brokers = brokers.strip_suffix('/').unwrap_or(brokers);
        if !brokers.split(',').all(is_host_and_port) {
            return Err(FORM.to_owned());
        }

        let mut parameters = parameters(query)?;
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", brokers);
        let tls = set_tls(&mut config, &mut parameters)?;
        set_login(&mut config, login, parameters.remove("sasl"))?;

        let replication_factor = parameters.remove("replication-factor").map(|text| {
            let factor = text.parse().ok().filter(|factor: &i16| *factor > 0);
            factor.ok_or("replication-factor must be a number from 1 to 32767")
        });
        let replication_factor = replication_factor.transpose()?;

        for (name, value) in parameters {
            properties::set(&mut config, name, &value)?;
        }
        set_protocol(&mut config, tls)?;
        Ok(Self {
            config,
            replication_factor,
        })
    }
}

fn is_host_and_port(broker: &str) -> bool {
    broker.rsplit_once(':').is_some_and(|(host, port)| {
        url::Host::parse(host).is_ok()
            && !host.contains('%')
            && port.parse::<u16>().is_ok_and(|port| port > 0)
    })
}

fn decode(text: &str) -> Result<String, String> {
    let decoded = percent_decode_str(text).decode_utf8().ok();
    let decoded = decoded.filter(|text| !text.is_empty() && !text.contains('\0'));
    Ok(decoded.ok_or(FORM)?.into_owned())
}

fn parameters(query: &str) -> Result<BTreeMap<&str, String>, String> {
    let mut parameters = BTreeMap::new();
    for pair in query.split_terminator('&') {
        let (name, value) = pair.split_once('=').ok_or(FORM)?;
        if parameters.insert(name, decode(value)?).is_some() {
            return Err("the Kafka URL has a parameter twice".to_owned());
        }
    }
    Ok(parameters)
}

/// Returns the parameter `tls`.
fn set_tls(
    config: &mut ClientConfig,
    parameters: &mut BTreeMap<&str, String>,
) -> Result<Option<bool>, String> {
    let tls = parameters.remove("tls").map(|text| text.parse::<bool>());
    let tls = tls.transpose().map_err(|_| "tls must be true or false")?;
    if parameters.contains_key("cert-file") != parameters.contains_key("key-file") {
        return Err("cert-file and key-file must be given together".to_owned());
    }
    for (name, setting) in FILES {
        if let Some(path) = parameters.remove(name) {
            config.set(setting, path);
        }
    }
    Ok(tls)
}

fn set_login(
    config: &mut ClientConfig,
    login: Option<(&str, &str)>,
    mechanism: Option<String>,
) -> Result<(), String> {
    if let Some((user, password)) = login {
        config
            .set("sasl.username", decode(user)?)
            .set("sasl.password", decode(password)?);
    }
    if let Some(mechanism) = mechanism {
        config.set(MECHANISM, mechanism);
    }
    Ok(())
}

/// Completes the properties of TLS and of the login, which the URL can have in two forms.
fn set_protocol(config: &mut ClientConfig, tls: Option<bool>) -> Result<(), String> {
    let login = ["sasl.username", "sasl.password"].map(|name| config.get(name).is_some());
    let protocol = match (config.get(PROTOCOL), tls, login[0]) {
        (Some(_), Some(_), _) => return Err(format!("give either tls or {PROTOCOL}")),
        (Some(protocol), None, _) => protocol.to_lowercase(),
        (None, None | Some(false), false) => "plaintext".to_owned(),
        (None, Some(true), false) => "ssl".to_owned(),
        (None, None | Some(false), true) => "sasl_plaintext".to_owned(),
        (None, Some(true), true) => "sasl_ssl".to_owned(),
    };

    properties::check_security(config.set(PROTOCOL, &protocol))?;
    if !protocol.starts_with("sasl") {
        return Ok(());
    }
    if login != [true, true] {
        return Err("SASL needs USER:PASSWORD@".to_owned());
    }

    let mechanism = config.get(MECHANISM).unwrap_or("SCRAM-SHA-512");
    let mechanism = mechanism.to_uppercase();
    if !["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"].contains(&mechanism.as_str()) {
        return Err("sasl must be plain, scram-sha-256 or scram-sha-512".to_owned());
    }
    config.set(MECHANISM, mechanism);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_becomes_settings() {
        let url = "kafka://me:a%40b+c@one:1,[::1]:2/?tls=true&sasl=plain&ca-file=/a%20b&replication-factor=3";
        let address = Address::parse(url).unwrap();
        assert_eq!(address.replication_factor, Some(3));
        for (setting, expected) in [
            ("bootstrap.servers", "one:1,[::1]:2"),
            ("security.protocol", "sasl_ssl"),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.password", "a@b+c"),
            ("ssl.ca.location", "/a b"),
        ] {
            assert_eq!(address.config.get(setting), Some(expected));
        }
    }

    #[test]
    fn wrong_urls_are_refused_without_their_password() {
        for (rest, expected) in [
            ("", "expected"),
            ("me:secret@host", "expected"),
            ("me:secret", "expected"),
            ("secret@host:1", "expected"),
            ("me:secret%00@host:1", "expected"),
            ("me:1?secret=@host:1", "unknown parameter"),
            ("host:1,", "expected"),
            ("host:1/topic", "expected"),
            ("host:1?acks=0", "rely on acks=all"),
            ("host:1?enable.idempotence=true", "idempotence=false"),
            ("host:1?ssl.engine.location=a", "unknown parameter"),
            ("host:1?linger.ms=secret", "this value of linger.ms"),
            ("host:1?ssl.key.password=secret", "needs tls=true"),
            ("host:1?tls=false&security.protocol=ssl", "either"),
            ("host:1?security.protocol=sasl_ssl", "needs USER"),
            ("me:secret@host:1?security.protocol=ssl", "with sasl"),
            ("me:secret@host:1?sasl.password=secret", "twice"),
            ("host:1?tls=yes", "true or false"),
            ("host:1?tls=true&tls=false", "twice"),
            ("host:1?ca-file=a", "needs tls=true"),
            ("host:1?tls=true&cert-file=a", "together"),
            ("host:1?sasl=plain", "needs USER"),
            ("me:secret@host:1?sasl=gssapi", "sasl must be"),
            ("host:1?replication-factor=0", "from 1"),
        ] {
            let error = check_url(&format!("kafka://{rest}")).unwrap_err();
            assert!(error.contains(expected), "{rest}: {error}");
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
