//! The APIs of Nacos, for configuration and discovery. [`catena_nacos`] lists the requests.
//!
//! HTTP is on port 8848 of the gateway's host, or at `--gateway-nacos-listen`. gRPC is 1000 ports above.

use std::net::SocketAddr;

use catena_app::{
    App, Service, StartError,
    module::{Key, Values},
};
use catena_middleware::{Limits, admit::body::BodyLimits, serve::Threads};

use crate::{https::Certificates, settings::NACOS_PORT};
#[doc(hidden)]
pub use catena_nacos::{
    GRPC_PORT_OFFSET, PREFIX, Server, naming_router as unguarded_naming_router,
    router as unguarded_config_router,
};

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

        let mut address = self
            .start(self.server.http().limits(limits), address)
            .await?;
        // The setting leaves room for this port.
        address.set_port(address.port().saturating_add(GRPC_PORT_OFFSET));
        self.start(self.server.grpc(), &address.to_string()).await?;
        Ok(())
    }

    async fn start(&self, service: Service, address: &str) -> Result<SocketAddr, StartError> {
        let service = service
            .listen(address, LISTEN_FLAG)
            .threads(Threads::PerCore);
        let running = self.app.start(self.certificates.add_to(service)).await?;
        Ok(running.address())
    }
}
