//! [`ServerUrl`]: the URL of a database server, and its parameters.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use url::{Position, Url};

use crate::OpenError;

/// The parameters of one kind of server. `|` separates the spellings of a parameter.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Parameters {
    /// Those that sqlx applies.
    of_sqlx: &'static str,
    /// Those that the tunnel applies.
    own: &'static str,
}

pub(super) const MYSQL: Parameters = Parameters {
    of_sqlx: "socket charset collation timezone|time-zone statement-cache-capacity",
    own: "ssl-mode|sslmode|ssl_mode ssl-ca|sslca|ssl_ca ssl-cert|sslcert|ssl_cert \
          ssl-key|sslkey|ssl_key connect-timeout|connect_timeout pool_max_conns",
};

pub(super) const POSTGRES: Parameters = Parameters {
    of_sqlx: "host port dbname user password application_name options statement-cache-capacity",
    own: "sslmode|ssl-mode sslrootcert|ssl-root-cert|ssl-ca sslcert|ssl-cert sslkey|ssl-key ssl \
          hostaddr connect_timeout target_session_attrs client_encoding gssencmode channel_binding \
          pool_max_conns",
};

/// The URL of a database server, without unknown parameters.
pub(super) struct ServerUrl {
    /// The URL for sqlx. It has only the first host.
    pub(super) url: Url,
    /// By the first spelling of each name.
    values: BTreeMap<&'static str, String>,
    /// An `@` follows the host. So the host and the parameters may be parts of a password that is
    /// not percent-encoded, and messages must not show them.
    is_ambiguous: bool,
}

impl ServerUrl {
    pub(super) fn parse(text: &str, known: Parameters) -> Result<Self, OpenError> {
        let rewritten = hosts_as_parameters(text).filter(|_| known == POSTGRES);
        let url = Url::parse(rewritten.as_deref().unwrap_or(text)).map_err(|error| {
            OpenError::configuration(format!(
                "invalid URL: {error}; special characters in a password must be percent-encoded"
            ))
        })?;

        let mut parsed = Self {
            is_ambiguous: url[Position::BeforePath..].contains('@'),
            url: url.clone(),
            values: BTreeMap::new(),
        };
        parsed.url.set_query(None);

        let pairs = url.query().unwrap_or_default().split('&');
        for pair in pairs.filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = decode(name);
            // `psql` keeps a `+`. In `options`, earlier releases read it as a space.
            let value = match known == POSTGRES && !name.starts_with("options") {
                true => decode(value),
                false => decode(&value.replace('+', " ")),
            };
            parsed.add(known, &name, value)?;
        }
        Ok(parsed)
    }

    fn add(&mut self, known: Parameters, name: &str, value: String) -> Result<(), OpenError> {
        if let Some(name) = find(known.of_sqlx, name) {
            let first = match name {
                "host" | "port" => value.split(',').next().unwrap_or_default(),
                _ => &value,
            };
            self.url.query_pairs_mut().append_pair(name, first);
            self.values.insert(name, value);
        } else if let Some(name) = find(known.own, name) {
            self.values.insert(name, value);
        } else if known == POSTGRES && name.starts_with("options[") && name.ends_with(']') {
            self.url.query_pairs_mut().append_pair(name, &value);
        } else {
            let name = if self.is_ambiguous { "…" } else { name };
            let all = [known.own, known.of_sqlx].map(|list| list.split(' ').map(first_spelling));
            let all = Vec::from_iter(all.into_iter().flatten()).join(", ");
            let problem =
                format!("the URL has the unknown parameter {name:?}; the parameters are {all}");
            return Err(OpenError::configuration(problem));
        }
        Ok(())
    }

    /// The value of a parameter, by the first spelling of its name.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    /// The password in front of the host.
    pub(super) fn password(&self) -> String {
        decode(self.url.password().unwrap_or_default())
    }

    /// The server, for messages.
    pub(super) fn address(&self) -> &str {
        let overriding = ["socket", "host", "hostaddr", "port"];
        let is_overridden = overriding.iter().any(|name| self.get(name).is_some());
        match &self.url[Position::BeforeHost..Position::AfterPort] {
            address if address.is_empty() || is_overridden || self.is_ambiguous => "the server",
            address => address,
        }
    }
}

fn find(list: &'static str, name: &str) -> Option<&'static str> {
    let has_name = |spellings: &&str| spellings.split('|').any(|known| known == name);
    list.split(' ').find(has_name).map(first_spelling)
}

fn first_spelling(spellings: &str) -> &str {
    spellings.split('|').next().unwrap_or_default()
}

/// Decodes percent-encoding, and nothing else.
fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Rewrites `postgres://a:1,b/db` as `postgres://a:1/db?host=a,b&port=1,5432`. `None` if the URL
/// has no list of hosts.
fn hosts_as_parameters(text: &str) -> Option<String> {
    let start = text.find("://")? + "://".len();
    let end = start + text[start..].find(['/', '?']).unwrap_or(text.len() - start);
    let start = text[..end].rfind('@').map_or(start, |at| at + 1);
    let (first, _) = text[start..end].split_once(',')?;
    let (mut hosts, mut ports) = (Vec::new(), Vec::new());
    for address in text[start..end].split(',') {
        let url = Url::parse(&format!("postgres://{address}")).ok()?;
        hosts.push(url.host_str()?.to_owned());
        ports.push(url.port().unwrap_or(5432).to_string());
    }

    let (path, query) = text[end..].split_once('?').unwrap_or((&text[end..], ""));
    let (login, hosts, ports) = (&text[..start], hosts.join(","), ports.join(","));
    Some(format!(
        "{login}{first}{path}?host={hosts}&port={ports}&{query}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_parameters_are_kept() {
        let url = "postgres://h/d?options[search_path]=a+b&host=/run&password=a+b";
        let parsed = ServerUrl::parse(url, POSTGRES).unwrap();
        let kept = "options%5Bsearch_path%5D=a+b&host=%2Frun&password=a%2Bb";
        assert_eq!(parsed.url.query(), Some(kept));
    }

    #[test]
    fn an_unknown_parameter_is_refused_with_its_name() {
        for (url, known, name) in [
            ("mysql://h/d?sslMode=REQUIRED", MYSQL, "\"sslMode\""),
            ("mysql://h/d?useSSL=false", MYSQL, "\"useSSL\""),
            ("postgres://h/d?sslmod=disable", POSTGRES, "\"sslmod\""),
        ] {
            let error = ServerUrl::parse(url, known).err().unwrap().to_string();
            assert!(error.contains(name), "{error}");
        }
    }

    #[test]
    fn a_password_that_is_not_encoded_is_not_shown() {
        for url in ["mysql://u:12?secret@h/d", "mysql://u:secret/x@h/d"] {
            let refused = ServerUrl::parse(url, MYSQL);
            assert!(!refused.err().unwrap().to_string().contains("secret"));
        }
        let parsed = ServerUrl::parse("mysql://u:12/x@h/d", MYSQL);
        assert_eq!(parsed.unwrap().address(), "the server");
    }
}
