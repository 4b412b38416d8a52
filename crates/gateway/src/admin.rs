//! The admin port: the configuration API, the metrics and the targets for Prometheus.
//!
//! A plain reverse proxy adds no header, so no check on the public port could tell its visitors from an
//! operator on the same machine. Management therefore has its own port, which is on loopback by
//! default. Routes, policies and the settings for browsers do not apply to it.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use catena_app::{
    App, Service,
    module::{Values, default_admin_port},
};
use catena_config::ConfigCenter;

#[doc(hidden)]
pub use crate::config_api::{PREFIX as CONFIG_PREFIX, router as config_router};
use crate::{
    LiveFeatures, NAME, access, config_api,
    endpoints::{Group, own_endpoints},
    gateway::with_fallbacks,
    handlers::{openapi, ping, prometheus},
};

/// The name of the setting with the address.
#[doc(hidden)]
pub const LISTEN_SETTING: &str = "gateway.admin-listen";

/// The flag of that setting.
#[doc(hidden)]
pub const LISTEN_FLAG: &str = "--gateway-admin-listen";

/// The admin port of a gateway, for [`Service::admin`].
#[inline]
pub fn definition(app: &App, center: ConfigCenter, features: &LiveFeatures) -> Service {
    let is_served = |group| !matches!(group, Group::Jobs | Group::Login);
    let endpoints: Vec<_> = own_endpoints()
        .filter(|endpoint| is_served(endpoint.group))
        .collect();
    let router = ping::router()
        .merge(config_api::router(center, app.closing()))
        .merge(prometheus::router(app.registry()))
        .merge(openapi::admin_router(
            endpoints.clone(),
            app.authenticator().is_some(),
        ));
    let router = features.idempotency_keys.wrap(router, &endpoints);

    Service::new(NAME)
        .http(with_fallbacks(router, &endpoints))
        .compression(features.web.compression.clone())
        .without_time_limit(config_api::PREFIX)
        .without_time_limit(prometheus::PATH)
        .map_access(access::with_admin_defaults)
}

/// The address of the admin port.
#[doc(hidden)]
pub fn address(values: &Values) -> String {
    match values.text(LISTEN_SETTING) {
        "" => default_address(values.text("gateway.listen")).to_string(),
        address => address.to_owned(),
    }
}

/// Gateways on 127.0.0.1 and 127.0.0.2 can have the same port, so a loopback address is kept.
fn default_address(public: &str) -> SocketAddr {
    let host = public.parse::<SocketAddr>().ok().map(|public| public.ip());
    let host = host.filter(IpAddr::is_loopback);
    let port = public.rsplit(':').next().and_then(|port| port.parse().ok());
    SocketAddr::new(
        host.unwrap_or(Ipv4Addr::LOCALHOST.into()),
        default_admin_port(port.unwrap_or(0)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_address_is_on_loopback_and_follows_the_public_port() {
        for (public, admin) in [
            ("127.0.0.1:8080", "127.0.0.1:9580"),
            ("127.0.0.2:8080", "127.0.0.2:9580"),
            ("[::1]:8081", "[::1]:9581"),
            ("0.0.0.0:443", "127.0.0.1:1943"),
            ("[::]:80", "127.0.0.1:1580"),
            ("10.0.0.1:8080", "127.0.0.1:9580"),
            ("shop.example:8080", "127.0.0.1:9580"),
            ("0.0.0.0:0", "127.0.0.1:0"),
            ("0.0.0.0:64035", "127.0.0.1:65535"),
            ("0.0.0.0:65535", "127.0.0.1:64035"),
        ] {
            assert_eq!(default_address(public).to_string(), admin, "{public}");
        }
    }
}
