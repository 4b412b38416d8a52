//! [`RouteOptions`] and [`Shared`]: what all routes have in common.

use std::{path::PathBuf, sync::Arc, time::Duration};

use catena_middleware::compression::Compression;
use catena_transcode::Transcoder;
use tokio_util::sync::CancellationToken;

use catena_app::auth::SettingsOfRoute;

use super::identity::Vouchers;

/// The settings of the gateway that apply to its routes.
pub(crate) struct RouteOptions {
    /// The folders that routes may serve. No document can change them.
    pub(crate) folders: Vec<PathBuf>,
    /// The timeout of the routes of built-in services, except streams.
    pub(crate) request_timeout: Option<Duration>,
    /// The time within which a response must begin, if the route has no timeout.
    pub(crate) response_timeout: Duration,
    /// How long an instance that has left the registry may be silent.
    pub(crate) unregistered_timeout: Duration,
    /// With `--auth store`, the settings that were published with the routes.
    pub(crate) auth: Option<SettingsOfRoute>,
}

/// For programs that serve a gateway themselves.
impl Default for RouteOptions {
    fn default() -> Self {
        Self {
            folders: Vec::new(),
            request_timeout: None,
            auth: None,
            response_timeout: Duration::from_secs(60),
            unregistered_timeout: Duration::from_secs(20),
        }
    }
}

/// The parts of the gateway that its routes use.
pub(super) struct Shared {
    pub(super) options: RouteOptions,
    pub(super) transcoder: Transcoder,
    pub(super) compression: Compression,
    pub(super) stop_deadline: CancellationToken,
    pub(super) vouchers: Option<Arc<Vouchers>>,
}
