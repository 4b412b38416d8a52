//! [`ServerUrl`]: finds the parameters of a URL that sqlx would ignore.

use std::fs::File;

use url::Url;

use crate::{OpenError, open::UnusedParameters};

/// The parameters of all servers.
const COMMON: &str =
    "ssl-mode sslmode ssl-ca ssl-cert sslcert ssl-key sslkey statement-cache-capacity";

/// The further parameters of MySQL and MariaDB.
pub(crate) const MYSQL: &str = "sslca socket charset collation timezone time-zone";

/// The further parameters of PostgreSQL.
pub(crate) const POSTGRES: &str =
    "sslrootcert ssl-root-cert host hostaddr port dbname user password application_name options";

const AUTHORITY_FILES: [&str; 4] = ["ssl-ca", "sslca", "sslrootcert", "ssl-root-cert"];
const CLIENT_FILES: [&str; 4] = ["ssl-cert", "sslcert", "ssl-key", "sslkey"];

/// The URL of a database server, without unknown parameters.
pub(crate) struct ServerUrl {
    pub(crate) url: Url,
    unused: UnusedParameters,
    /// An `@` follows the host. So the host and the parameters may be parts of a password that is
    /// not percent-encoded, and messages must not show them.
    is_ambiguous: bool,
}

impl ServerUrl {
    /// `own` is [`MYSQL`] or [`POSTGRES`].
    pub(crate) fn parse(
        text: &str,
        own: &str,
        unused: UnusedParameters,
    ) -> Result<Self, OpenError> {
        let url = Url::parse(text).map_err(|error| {
            OpenError::configuration(format!(
                "invalid URL: {error}; special characters in a password must be percent-encoded"
            ))
        })?;
        let mut parsed = Self {
            is_ambiguous: url[url::Position::BeforePath..].contains('@'),
            url: url.clone(),
            unused,
        };
        parsed.url.set_query(None);
        let known = format!("{COMMON} {own}");
        for (name, value) in url.query_pairs() {
            let is_option = own == POSTGRES && name.starts_with("options[") && name.ends_with(']');
            if is_option || known.split(' ').any(|known| known == name) {
                parsed.url.query_pairs_mut().append_pair(&name, &value);
            } else {
                let name = if parsed.is_ambiguous { "…" } else { &name };
                let known = known.replace(' ', ", ");
                parsed.report(format!(
                    "the URL has the unknown parameter {name:?}; the parameters are {known}"
                ))?;
            }
        }
        Ok(parsed)
    }

    /// Checks the parameters that name files. `verifies` tells whether the TLS mode verifies the
    /// server's certificate.
    pub(crate) fn check_certificates(&self, verifies: bool) -> Result<(), OpenError> {
        for (name, path) in self.url.query_pairs() {
            let is_authority = AUTHORITY_FILES.contains(&&*name);
            if is_authority && !verifies {
                self.report(format!(
                    "{name} has no effect: add ssl-mode=verify_identity for MySQL and MariaDB, \
                     or ssl-mode=verify-full for PostgreSQL"
                ))?;
            } else if (is_authority || CLIENT_FILES.contains(&&*name))
                && let Err(error) = File::open(&*path)
            {
                self.report(format!("cannot read the file in {name}: {error}"))?;
            }
        }
        Ok(())
    }

    /// The server, for messages.
    pub(crate) fn address(&self) -> &str {
        let mut names = self.url.query_pairs().map(|(name, _)| name);
        let is_overridden =
            names.any(|name| ["socket", "host", "hostaddr", "port"].contains(&&*name));
        match &self.url[url::Position::BeforeHost..url::Position::AfterPort] {
            address if address.is_empty() || is_overridden || self.is_ambiguous => "the server",
            address => address,
        }
    }

    fn report(&self, problem: String) -> Result<(), OpenError> {
        match self.unused {
            UnusedParameters::Refuse => return Err(OpenError::configuration(problem)),
            UnusedParameters::Warn => tracing::warn!(problem, "check the URL of the database"),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_parameters_are_kept_and_others_are_dropped_with_a_warning() {
        let url = "postgres://h/d?options[search_path]=a+b&sslpassword=x&host=/run";
        let parsed = ServerUrl::parse(url, POSTGRES, UnusedParameters::Warn).unwrap();
        let kept = "options%5Bsearch_path%5D=a+b&host=%2Frun";
        assert_eq!(parsed.url.query(), Some(kept));
    }

    #[test]
    fn a_password_that_is_not_encoded_is_not_shown() {
        for url in ["mysql://u:12?secret@h/d", "mysql://u:secret/x@h/d"] {
            let refused = ServerUrl::parse(url, MYSQL, UnusedParameters::Refuse);
            assert!(!refused.err().unwrap().to_string().contains("secret"));
        }
        let parsed = ServerUrl::parse("mysql://u:12/x@h/d", MYSQL, UnusedParameters::Refuse);
        assert_eq!(parsed.unwrap().address(), "the server");
    }
}
