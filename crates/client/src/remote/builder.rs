//! [`RemoteBuilder`]: connects with a user, or with options of TLS.

use std::{fmt, path::PathBuf};

use super::{
    Options, Remote,
    address::{Address, invalid_endpoint},
    connector::Connector,
    credentials::{Credentials, User},
    endpoints::Endpoints,
    tls::{Identity, TlsClient, TlsOptions},
};
use crate::Result;

/// Prepares a [`Remote`]; see [`Remote::builder`].
///
/// The scheme of the first endpoint, `https` for TLS or `http` for no TLS, applies to all endpoints
/// without a scheme. If the first endpoint has no scheme, TLS is used if one of the TLS options is
/// set. Endpoints with different schemes are refused, because etcd's own client would then send the
/// password to the `https` endpoints without encryption.
///
/// An endpoint can contain a user, such as `http://name:password@host:2379`, with special
/// characters percent-encoded. [`user`](Self::user) takes precedence.
#[derive(Clone)]
#[must_use = "the client is created by `connect`"]
pub struct RemoteBuilder {
    endpoints: Vec<String>,
    options: Options,
    user: Option<User>,
    tls: TlsOptions,
}

impl fmt::Debug for RemoteBuilder {
    /// Omits the endpoints, which can contain a password, and the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemoteBuilder")
            .field("options", &self.options)
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

impl RemoteBuilder {
    pub(super) fn new<S: AsRef<str>>(endpoints: &[S]) -> Self {
        let endpoints = endpoints
            .iter()
            .map(|endpoint| endpoint.as_ref().to_owned());
        Self {
            endpoints: endpoints.collect(),
            options: Options::default(),
            user: None,
            tls: TlsOptions::default(),
        }
    }

    /// Sets timeouts and other options.
    pub fn options(mut self, options: Options) -> Self {
        self.options = options;
        self
    }

    /// Authenticates with a name and a password. The client gets a token for them when it sends the
    /// first request, and a new one when the store refuses the token. A store that does not use
    /// authentication ignores them.
    pub fn user(mut self, name: impl Into<String>, password: impl Into<String>) -> Self {
        self.user = Some(User {
            name: name.into(),
            password: password.into(),
        });
        self
    }

    /// Trusts only the certificate authorities in this PEM text. Default: those of the system, or
    /// in the files named by `SSL_CERT_FILE` and `SSL_CERT_DIR`.
    pub fn ca_certificate(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.tls.authorities = Some(pem.into());
        self
    }

    /// Sets the certificate and the key that identify this client, as PEM texts. The certificate
    /// may be followed by its intermediate certificates.
    pub fn client_certificate(
        mut self,
        certificate_pem: impl Into<Vec<u8>>,
        key_pem: impl Into<Vec<u8>>,
    ) -> Self {
        self.tls.identity = Some(Identity::Pem {
            certificate: certificate_pem.into(),
            key: key_pem.into(),
        });
        self
    }

    /// Like [`client_certificate`](Self::client_certificate), but with the paths of PEM files. They
    /// are read again for each connection, so a renewed certificate needs no new client.
    pub fn client_certificate_files(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        self.tls.identity = Some(Identity::Files {
            certificate: certificate.into(),
            key: key.into(),
        });
        self
    }

    /// Sets the name that the certificates of the members must contain. Default: the host of each
    /// endpoint.
    pub fn server_name(mut self, name: impl Into<String>) -> Self {
        self.tls.server_name = Some(name.into());
        self
    }

    /// Accepts any certificate of the store, such as one from `--auto-tls`. The traffic is encrypted,
    /// but anyone on the network path can pose as the store, and so obtain the password.
    pub fn insecure_skip_tls_verify(mut self) -> Self {
        self.tls.skips_verification = true;
        self
    }

    /// Creates the client. Connections are opened on demand, at first to a random member. Must be
    /// called within a tokio runtime.
    ///
    /// Fails if an endpoint or a certificate is invalid, but not if the store is unreachable or the
    /// password is wrong. The first request reports that.
    pub fn connect(self) -> Result<Remote> {
        let addresses = self
            .endpoints
            .iter()
            .map(|endpoint| Address::parse(endpoint));
        let addresses = addresses.collect::<Result<Vec<_>>>()?;
        let Some(first) = addresses.first() else {
            return Err(invalid_endpoint("", "no endpoints given"));
        };

        let uses_tls = uses_tls(first, &self.tls);
        let differs = |address: &&Address| address.tls.is_some_and(|tls| tls != uses_tls);
        if let Some(other) = addresses.iter().find(differs) {
            let reason = "it has another scheme than the first endpoint, use http or https for all";
            return Err(invalid_endpoint(&other.host, reason));
        }

        let tls = match uses_tls {
            true => Some(TlsClient::new(self.tls)?),
            false => None,
        };
        let connector = |address: &Address| {
            let connector = Connector::new(&address.host, self.options, tls.clone());
            connector.map(|connector| connector.with_socket(address.socket.clone()))
        };
        let connectors = addresses
            .iter()
            .map(connector)
            .collect::<Result<Vec<_>>>()?;

        let user = self
            .user
            .or_else(|| addresses.iter().find_map(|address| address.user.clone()));
        Ok(Remote {
            endpoints: Endpoints::new(connectors),
            options: self.options,
            credentials: Credentials::new(user),
        })
    }
}

/// Whether the client uses TLS. The scheme of the first endpoint decides. Without a scheme, TLS is
/// used if one of its options is set.
fn uses_tls(first: &Address, options: &TlsOptions) -> bool {
    first.tls.unwrap_or(options.is_set())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Error;

    #[test]
    fn scheme_or_options_decide_about_tls() {
        let named = TlsOptions {
            server_name: Some("a".to_owned()),
            ..TlsOptions::default()
        };
        for (endpoint, without_options, with_options) in [
            ("http://a:1", false, false),
            ("https://a:1", true, true),
            ("a:1", false, true),
        ] {
            let address = Address::parse(endpoint).unwrap();
            let found = [&TlsOptions::default(), &named].map(|options| uses_tls(&address, options));
            assert_eq!(found, [without_options, with_options], "{endpoint}");
        }
    }

    #[tokio::test]
    async fn endpoints_with_different_schemes_are_refused() {
        let mixed = ["http://a:1", "https://u:p@b:2"];
        let error = Remote::connect(&mixed, Options::default()).unwrap_err();
        assert!(error.to_string().contains("another scheme"), "{error}");
        assert!(Remote::connect(&["http://a:1", "b:2"], Options::default()).is_ok());
    }

    #[tokio::test]
    async fn invalid_options_are_rejected() {
        for endpoint in ["ftp://a:1", "http://a b", ""] {
            let error = Remote::connect(&[endpoint], Options::default()).unwrap_err();
            assert!(matches!(error, Error::BadEndpoint { .. }), "{error}");
        }
        assert!(Remote::connect::<&str>(&[], Options::default()).is_err());
        let error = Remote::builder(&["a:1"]).ca_certificate("x").connect();
        assert_eq!(
            error.unwrap_err().to_string(),
            "cannot use the CA certificate: it has no certificate in PEM format"
        );
    }

    #[tokio::test]
    async fn debug_output_has_no_secrets() {
        let builder = Remote::builder(&["http://u:secret@a:1"])
            .user("v", "secret")
            .client_certificate("", "secret");
        let shown = format!("{builder:?} {:?}", builder.clone().connect().unwrap());
        assert!(!shown.contains("secret"), "{shown}");
    }
}
