//! [`Security`]: the certificates of a cluster with TLS, and the credentials of its clients.

use std::{fmt, sync::OnceLock};

use anyhow::{Result, anyhow};
use catena_tls::{Identity, TlsContext, TlsSettings};

use super::{Authority, Pair};
use crate::Client;

/// The common name in the certificate of [`Member::client`](super::Member::client). It is not the
/// name of a user.
const DEFAULT_NAME: &str = "nobody";

/// The certificates of a cluster whose members use TLS on all ports, and require a certificate from
/// clients and peers.
pub struct Security {
    authority: Authority,
    /// The certificate of every member.
    member: Pair,
    default_client: TlsContext,
    default_token: OnceLock<String>,
}

impl Security {
    /// Creates an authority, and a certificate for members on 127.0.0.1 or on one of `hosts`.
    pub fn new(hosts: &[&str]) -> Result<Self> {
        let authority = Authority::new("authority")?;
        Ok(Self {
            member: authority.issue("member", &[&["127.0.0.1"], hosts].concat())?,
            default_client: client_context(&authority, DEFAULT_NAME)?,
            default_token: OnceLock::new(),
            authority,
        })
    }

    /// A client whose certificate has this common name. It sends no token.
    pub fn client_named(&self, name: &str, endpoint: &str) -> Result<Client> {
        Client::with_tls(endpoint, client_context(&self.authority, name)?)
    }

    /// The flags with which etcd's tools connect. Their certificate names no user.
    pub fn client_flags(&self) -> Result<[String; 3]> {
        let Pair { certificate, key } = self.authority.issue("tool", &[])?;
        Ok([
            format!("--cacert={}", self.authority.path("ca.pem")),
            format!("--cert={certificate}"),
            format!("--key={key}"),
        ])
    }

    /// Sets the token of all clients that members and their cluster create from now on.
    pub fn set_default_token(&self, token: String) -> Result<()> {
        let result = self.default_token.set(token);
        result.map_err(|_| anyhow!("the default token is set already"))
    }

    pub(super) fn default_client(&self, endpoint: &str) -> Result<Client> {
        let client = Client::with_tls(endpoint, self.default_client.clone())?;
        match self.default_token.get() {
            Some(token) => client.with_token(token),
            None => Ok(client),
        }
    }

    pub(super) fn member_flags(&self) -> Vec<String> {
        self.authority.member_flags(&self.member)
    }
}

impl fmt::Debug for Security {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Security").field(&self.member).finish()
    }
}

fn client_context(authority: &Authority, name: &str) -> Result<TlsContext> {
    let Pair { certificate, key } = authority.issue(name, &[])?;
    let mut settings = TlsSettings::default();
    settings.authorities = Some(authority.path("ca.pem").into());
    settings.identity = Some(Identity {
        certificate: certificate.into(),
        key: key.into(),
    });
    Ok(TlsContext::open(settings)?)
}
