//! The names in certificates, and the hosts that they stand for.

use std::net::IpAddr;

use tokio_rustls::rustls::pki_types::ServerName;

use crate::x509::Fields;

/// The names in the certificate of a peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerNames {
    /// The common name (CN) of the subject; empty if there is none.
    pub common_name: String,
    /// The host names among the subject alternative names (SAN). They can begin with `*.`.
    pub dns_names: Vec<String>,
    /// The addresses among the subject alternative names.
    pub ip_addresses: Vec<IpAddr>,
}

impl PeerNames {
    pub(crate) fn of(certificate: &[u8]) -> Self {
        Fields::parse(certificate).map_or_else(Self::default, |fields| Self {
            common_name: fields.common_name().unwrap_or_default(),
            dns_names: fields.dns_names(),
            ip_addresses: fields.ip_addresses(),
        })
    }

    /// Whether an alternative name matches a host name or an IP address. A wildcard stands for one
    /// label.
    pub fn is_valid_for(&self, host: &str) -> bool {
        if let Ok(address) = without_brackets(host).parse::<IpAddr>() {
            return self.ip_addresses.contains(&address.to_canonical());
        }
        let host = host.trim_end_matches('.');
        let domain = host.split_once('.').map(|(_, domain)| domain);
        let mut names = self.dns_names.iter();
        names.any(|name| match name.strip_prefix("*.") {
            Some(name) => domain.is_some_and(|domain| domain.eq_ignore_ascii_case(name)),
            None => host.eq_ignore_ascii_case(name),
        })
    }
}

pub(super) fn without_brackets(host: &str) -> &str {
    host.trim_start_matches('[').trim_end_matches(']')
}

/// The name that the certificate of the server at a Unix socket must have. As in etcd's client, it
/// is the name of the file without a port, such as `localhost` for `/run/localhost:2379`. If that
/// is not a host name, it is `localhost`.
pub fn socket_server_name(path: &str) -> &str {
    let file = path.rsplit('/').next().unwrap_or(path);
    let host = file.split(':').next().unwrap_or(file);
    match ServerName::try_from(host) {
        Ok(_) => host,
        Err(_) => "localhost",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_match_alternative_names_only() {
        let names = PeerNames {
            common_name: "common".to_owned(),
            dns_names: vec!["a.example".to_owned(), "*.b.example".to_owned()],
            ip_addresses: vec!["10.0.0.1".parse().unwrap(), "::1".parse().unwrap()],
        };
        for host in ["A.example.", "x.b.example", "::ffff:10.0.0.1", "[::1]"] {
            assert!(names.is_valid_for(host), "{host}");
        }
        for host in ["common", "b.example", "x.y.b.example", "xb.example", "::2"] {
            assert!(!names.is_valid_for(host), "{host}");
        }
    }

    #[test]
    fn server_name_of_a_socket_is_its_file_name() {
        for (path, name) in [
            ("db:2379", "db"),
            ("/run/etcd.sock", "etcd.sock"),
            ("/run/a b", "localhost"),
        ] {
            assert_eq!(socket_server_name(path), name);
        }
    }
}
