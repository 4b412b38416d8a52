//! [`Address`]: the content of a URL `kafka://…`.
//!
//! Errors never quote the URL: with a missing escape, any part of it can belong to the password.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use rdkafka::ClientConfig;

const FORM: &str = "expected kafka://[USER:PASSWORD@]HOST:PORT[,HOST:PORT…][?NAME=VALUE&…], with special characters percent-encoded";

/// The parameters with files, and their names in librdkafka.
const FILES: [(&str, &str); 3] = [
    ("ca-file", "ssl.ca.location"),
    ("cert-file", "ssl.certificate.location"),
    ("key-file", "ssl.key.location"),
];

pub(super) struct Address {
    /// The brokers and the credentials.
    pub(super) config: ClientConfig,
    /// The replication factor of new topics; -1 for the brokers' default.
    pub(super) replication_factor: i16,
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
        let has_tls = set_tls(&mut config, &mut parameters)?;
        set_login(&mut config, login, parameters.remove("sasl"))?;
        let protocol = match (login.is_some(), has_tls) {
            (false, false) => "plaintext",
            (false, true) => "ssl",
            (true, false) => "sasl_plaintext",
            (true, true) => "sasl_ssl",
        };
        config.set("security.protocol", protocol);
        let replication_factor = match parameters.remove("replication-factor") {
            Some(text) => (text.parse().ok().filter(|factor| *factor > 0))
                .ok_or("replication-factor must be a number from 1 to 32767")?,
            None => -1,
        };
        if !parameters.is_empty() {
            return Err("unknown parameter; a Kafka URL can have tls, ca-file, cert-file, key-file, sasl and replication-factor".to_owned());
        }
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

/// Returns whether TLS is on.
fn set_tls(
    config: &mut ClientConfig,
    parameters: &mut BTreeMap<&str, String>,
) -> Result<bool, String> {
    let has_tls = (parameters.remove("tls"))
        .map_or(Ok(false), |text| text.parse())
        .map_err(|_| "tls must be true or false")?;
    if parameters.contains_key("cert-file") != parameters.contains_key("key-file") {
        return Err("cert-file and key-file must be given together".to_owned());
    }
    for (name, setting) in FILES {
        if let Some(path) = parameters.remove(name) {
            if !has_tls {
                return Err(format!("{name} needs tls=true"));
            }
            config.set(setting, path);
        }
    }
    Ok(has_tls)
}

fn set_login(
    config: &mut ClientConfig,
    login: Option<(&str, &str)>,
    mechanism: Option<String>,
) -> Result<(), String> {
    let Some((user, password)) = login else {
        return mechanism.map_or(Ok(()), |_| Err("sasl needs USER:PASSWORD@".to_owned()));
    };
    let mechanism = mechanism.map_or("SCRAM-SHA-512".to_owned(), |name| name.to_uppercase());
    if !["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"].contains(&mechanism.as_str()) {
        return Err("sasl must be plain, scram-sha-256 or scram-sha-512".to_owned());
    }
    config
        .set("sasl.mechanism", mechanism)
        .set("sasl.username", decode(user)?)
        .set("sasl.password", decode(password)?);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_becomes_settings() {
        let url = "kafka://me:a%40b+c@one:1,[::1]:2/?tls=true&sasl=plain&ca-file=/a%20b&replication-factor=3";
        let address = Address::parse(url).unwrap();
        assert_eq!(address.replication_factor, 3);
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
            ("host:1?acks=0", "unknown parameter"),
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
