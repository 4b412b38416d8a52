//! [`MemberTls`]: the TLS settings of a member.

use catena_tls::TlsContext;

use crate::Url;

/// The TLS settings of a member, for [`MemberOptions`](crate::MemberOptions). With
/// the default, no port uses TLS.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct MemberTls {
    /// The addresses that are served with TLS.
    pub urls: TlsUrls,
    /// For clients, also on the ports for metrics.
    pub client: TlsContext,
    /// For connections from and to other members.
    pub peer: TlsContext,
    /// `--peer-skip-client-san-verification`: whether a member may connect from an address that is
    /// not in its certificate.
    pub skips_peer_address_check: bool,
}

/// The addresses of the `https` and `unixs` URLs to listen on. Those of the other URLs are in
/// [`ServerConfig`](crate::ServerConfig), under the same names. An address that is in both lists is
/// served with and without TLS.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsUrls {
    /// Of `--listen-client-urls`.
    pub listen_client: Vec<Url>,
    /// Of `--listen-client-http-urls`.
    pub listen_client_http: Vec<Url>,
    /// Of `--listen-metrics-urls`.
    pub listen_metrics: Vec<Url>,
    /// Of `--listen-peer-urls`.
    pub listen_peer: Vec<Url>,
}
