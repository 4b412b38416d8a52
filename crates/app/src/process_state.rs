//! [`ProcessState`]: what the middleware of a service needs from its process.

use std::sync::Arc;

use catena_auth::Authenticator;
use catena_middleware::{
    Health, admit::host::Hosts, client_address::TrustedProxies, observe::RequestMetrics,
};
use catena_telemetry::metrics::Registry;

/// What [`Service::into_chained`](crate::Service::into_chained) needs from the process: readiness,
/// metrics, accepted hosts and authentication. [`App`](crate::App) creates it. Programs that serve
/// without an `App` create their own.
#[derive(Clone)]
pub struct ProcessState {
    pub(crate) health: Health,
    pub(crate) metrics: Arc<Registry>,
    pub(crate) request_metrics: Arc<RequestMetrics>,
    pub(crate) hosts: Hosts,
    pub(crate) authenticator: Option<Authenticator>,
    pub(crate) trusted_proxies: Option<TrustedProxies>,
}

impl ProcessState {
    /// `/metrics` returns `metrics`, in which `request_metrics` must be registered.
    pub fn new(
        health: Health,
        metrics: Arc<Registry>,
        request_metrics: Arc<RequestMetrics>,
    ) -> Self {
        Self {
            health,
            metrics,
            request_metrics,
            hosts: Hosts::Loopback(Vec::new()),
            authenticator: None,
            trusted_proxies: None,
        }
    }

    /// Requires a token for requests.
    #[must_use]
    pub fn with_authenticator(mut self, authenticator: Option<Authenticator>) -> Self {
        self.authenticator = authenticator;
        self
    }

    /// Sets the proxies that may report the client's address.
    pub(crate) fn with_trusted_proxies(mut self, proxies: Option<TrustedProxies>) -> Self {
        self.trusted_proxies = proxies;
        self
    }

    /// Sets the accepted values of the `Host` header. Default: `localhost` and loopback addresses.
    #[must_use]
    pub fn with_hosts(mut self, hosts: Hosts) -> Self {
        self.hosts = hosts;
        self
    }
}

impl std::fmt::Debug for ProcessState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ProcessState").finish_non_exhaustive()
    }
}
