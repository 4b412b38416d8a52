//! The APIs of Nacos, for configuration and discovery. [`catena_nacos`] lists the requests.
//!
//! | setting | HTTP | gRPC |
//! |---|---|---|
//! | `--nacos` | port 8848 of the gateway's host, or `--gateway-nacos-listen` | 1000 above that port |
//! | `--gateway-nacos` | below `/nacos` on the gateway's port | 1000 above the gateway's port |

use std::net::SocketAddr;

use catena_app::{
    App, Service, StartError,
    module::{Key, Values},
};
use catena_middleware::{Limits, admit::body::BodyLimits, serve::Threads};

use crate::{https::Certificates, settings::NACOS_PORT};
#[doc(hidden)]
pub use catena_nacos::{GRPC_PORT_OFFSET, Server};
pub use catena_nacos::{PREFIX, naming_router, router};

/// The setting of a process that serves clients of Nacos on their usual ports.
#[doc(hidden)]
pub const FLAG: Key = Key::boolean(
    "nacos",
    "Serve clients of Nacos on ports 8848 and 9848 of the gateway's host",
);

/// The name of the setting with another address for these ports.
#[doc(hidden)]
pub const LISTEN_SETTING: &str = "gateway.nacos-listen";

const LISTEN_FLAG: &str = "--gateway-nacos-listen";

/// The default for the largest request to that port. In a form, each byte of a document can take three.
const BODY_BYTES_MAX: u64 = 5 << 20;

/// The address of the HTTP port that is only for clients of Nacos, if there is one.
#[doc(hidden)]
pub fn address(values: &Values) -> Option<String> {
    match values.text(LISTEN_SETTING) {
        "" if values.is_on(FLAG.name) => {
            let (host, _port) = values.text("gateway.listen").rsplit_once(':')?;
            Some(format!("{host}:{NACOS_PORT}"))
        }
        "" => None,
        address => Some(address.to_owned()),
    }
}

/// Starts the listeners for clients of Nacos, with the gateway's certificates.
pub(crate) struct Ports<'a> {
    pub(crate) app: &'a App,
    pub(crate) server: &'a Server,
    pub(crate) certificates: &'a Certificates,
}

impl Ports<'_> {
    /// Serves HTTP at an address, and gRPC above it.
    pub(crate) async fn serve_at(
        &self,
        address: &str,
        mut limits: Limits,
    ) -> Result<(), StartError> {
        if limits.body.bytes_max == BodyLimits::default().bytes_max {
            limits.body.bytes_max = BODY_BYTES_MAX;
        }
        self.server.start_checks();
        let http = self
            .start(self.server.http().limits(limits), address, LISTEN_FLAG)
            .await?;
        self.serve_grpc(http, LISTEN_FLAG).await
    }

    /// Serves gRPC above the gateway's port. Earlier releases did not need that port, so the gateway
    /// also starts without it.
    pub(crate) async fn serve_above(&self, gateway: SocketAddr) {
        self.server.start_checks();
        if let Err(error) = self.serve_grpc(gateway, "--gateway-listen").await {
            tracing::warn!(%error, "clients of Nacos 2 and later cannot connect; --nacos serves \
                them on their usual ports");
        }
    }

    async fn serve_grpc(
        &self,
        mut address: SocketAddr,
        flag: &'static str,
    ) -> Result<(), StartError> {
        let port = address.port().checked_add(GRPC_PORT_OFFSET);
        let too_high = || {
            format!(
                "there is no port {GRPC_PORT_OFFSET} above {address}: set a lower one with {flag}"
            )
        };
        let port = port.ok_or_else(|| StartError::Setting(too_high()))?;
        address.set_port(port);
        self.start(self.server.grpc(), &address.to_string(), flag)
            .await
            .map(drop)
    }

    async fn start(
        &self,
        service: Service,
        address: &str,
        flag: &'static str,
    ) -> Result<SocketAddr, StartError> {
        let service = service.listen(address, flag).threads(Threads::PerCore);
        Ok(self
            .app
            .start(self.certificates.add_to(service))
            .await?
            .address())
    }
}
