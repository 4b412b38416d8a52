//! [`Address`]: an endpoint as the user writes it, such as `https://name:password@host:2379`.

use std::path::PathBuf;

use catena_tls::socket_server_name;

use super::credentials::User;
use crate::{Error, Result};

/// A parsed endpoint.
#[derive(Debug)]
pub(super) struct Address {
    /// Whether the scheme is `https` or `unixs`. `None` if there is no scheme.
    pub(super) tls: Option<bool>,
    /// Host and port.
    pub(super) host: String,
    /// The path of a Unix socket, which is then used and not the host.
    pub(super) socket: Option<PathBuf>,
    /// The name and the password, if there are any.
    pub(super) user: Option<User>,
}

impl Address {
    pub(super) fn parse(endpoint: &str) -> Result<Self> {
        if let Some((scheme @ ("unix" | "unixs"), path)) = endpoint.split_once(':') {
            // As in etcd's client, the slashes can be left out.
            let path = path.strip_prefix("//").unwrap_or(path);
            return Ok(Self {
                tls: Some(scheme == "unixs"),
                host: match scheme {
                    "unixs" => socket_server_name(path).to_owned(),
                    _ => "localhost".to_owned(),
                },
                socket: Some(path.into()),
                user: None,
            });
        }

        // Everything before the last `@` may be a part of a password, so errors do not show it.
        let shown = endpoint.rsplit_once('@').map(|(_, host)| host);
        let invalid = |reason: &str| invalid_endpoint(shown.unwrap_or(endpoint), reason);
        let (tls, rest) = match endpoint.split_once("://") {
            None => (None, endpoint),
            Some(("http", rest)) => (Some(false), rest),
            Some(("https", rest)) => (Some(true), rest),
            Some(_) => {
                return Err(invalid(
                    "unsupported scheme, use http, https, unix or unixs",
                ));
            }
        };

        let (user, host) = match rest.rsplit_once('@') {
            None => (None, rest),
            Some((login, host)) => {
                let user = parse_login(login).ok_or_else(|| {
                    invalid(
                        "special characters in its user name or password must be percent-encoded, \
                         such as %2F for a slash",
                    )
                })?;
                (user, host)
            }
        };

        Ok(Self {
            tls,
            host: host.to_owned(),
            socket: None,
            user,
        })
    }
}

/// Parses `name:password`. Returns `None` if it is invalid, and no user if it is empty.
fn parse_login(login: &str) -> Option<Option<User>> {
    if login.contains(['/', '?', '#']) {
        return None;
    }
    let (name, password) = login.split_once(':').unwrap_or((login, ""));
    let user = User {
        name: catena_text::percent_decode(name)?,
        password: catena_text::percent_decode(password)?,
    };
    Some((!login.is_empty()).then_some(user))
}

pub(super) fn invalid_endpoint(endpoint: &str, reason: impl ToString) -> Error {
    Error::BadEndpoint {
        endpoint: endpoint.to_owned(),
        reason: reason.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scheme_user_and_host_are_separated() {
        for (endpoint, tls, host, user) in [
            ("a:1", None, "a:1", None),
            ("http://a:1", Some(false), "a:1", None),
            ("https://u:p@a:1", Some(true), "a:1", Some(("u", "p"))),
            ("u:p:q@a:1", None, "a:1", Some(("u", "p:q"))),
            ("http://u:p@q@a", Some(false), "a", Some(("u", "p@q"))),
            (
                "http://u%40x:%2f%C3%A9@[::1]:1",
                Some(false),
                "[::1]:1",
                Some(("u@x", "/é")),
            ),
            ("http://u@a:1", Some(false), "a:1", Some(("u", ""))),
            ("http://@a:1", Some(false), "a:1", None),
        ] {
            let address = Address::parse(endpoint).unwrap();
            let found = address
                .user
                .as_ref()
                .map(|user| (&user.name[..], &user.password[..]));
            assert_eq!((address.tls, &address.host[..], found), (tls, host, user));
        }
    }

    #[test]
    fn unix_sockets_have_a_path() {
        for (endpoint, path) in [
            ("unix:///run/a", "/run/a"),
            ("unix:/run/a", "/run/a"),
            ("unix://a:1", "a:1"),
            ("unixs://a:1", "a:1"),
        ] {
            let address = Address::parse(endpoint).unwrap();
            assert_eq!(address.socket, Some(path.into()), "{endpoint}");
        }
        assert_eq!(Address::parse("http://unix:1").unwrap().socket, None);
    }

    #[test]
    fn errors_do_not_show_the_password() {
        for endpoint in [
            "ftp://u:secret@a:1",
            "http://u:secret/x@a:1",
            "http://u:secret%@a:1",
            "http://u:secret%é@a:1",
            "http://u:secret%+1@a:1",
            "http://u:secret%ff@a:1",
            "u:secret://x@a:1",
        ] {
            let error = Address::parse(endpoint).unwrap_err();
            assert!(matches!(error, Error::BadEndpoint { .. }), "{error}");
            assert!(!format!("{error} {error:?}").contains("secret"), "{error}");
        }
    }
}
