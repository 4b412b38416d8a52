//! The user service and the gateways, as `catena run` starts them.

use std::{net::SocketAddr, path::Path, time::Duration};

use anyhow::Result;
use catena_app::{App, AuthSource, ConnectionLimits, LogConfig, Settings, balanced_transport};
use catena_gateway::{LiveFeatureSettings, LiveFeatures, ServiceRoutes, definition};
use catena_middleware::Outbound;
use catena_services::user::{
    UserModule,
    rest::{self, UserClient},
};
use catena_services::user::{UserOptions, UserRules, UserService};
use catena_telemetry::log::{self, Output};
use framework::wait_until;
use serde_json::{from_value, json};

use super::server_process::{database, print_addresses};

/// The settings for authentication, in the directory of the database.
pub(crate) const AUTH_FILE: &str = "auth.yaml";

/// A free port of this machine.
const LISTEN: &str = "127.0.0.1:0";

/// How long a gateway can take to read the settings for authentication.
const SETTINGS_TIMEOUT: Duration = Duration::from_secs(10);

/// How a gateway serves `GET /ping`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// With the policy `direct`.
    Direct,
    /// With the policy `pool`.
    Pool,
    /// With the policy `guarded`.
    Guarded,
}

/// The gateways: how each serves `GET /ping`, and whether the request needs a token.
pub(super) const GATEWAYS: [(Mode, bool); 6] = [
    (Mode::Direct, false),
    (Mode::Pool, false),
    (Mode::Guarded, false),
    (Mode::Direct, true),
    (Mode::Pool, true),
    (Mode::Guarded, true),
];

impl Mode {
    /// The name in tables.
    pub(super) fn title(self) -> &'static str {
        match self {
            Self::Direct => "gateway, policy `direct`",
            Self::Pool => "gateway, policy `pool`",
            Self::Guarded => "gateway, policy `guarded`",
        }
    }

    /// The settings that configuration documents would contain.
    fn settings(self) -> Result<LiveFeatureSettings> {
        let policy = match self {
            Mode::Direct => json!({"path": "/ping", "serve": "direct"}),
            Mode::Pool => json!({"path": "/ping", "serve": "pool"}),
            // No client reaches this limit.
            Mode::Guarded => {
                json!({"path": "/ping", "serve": "guarded", "limits": ["1000000/s"]})
            }
        };
        Ok(LiveFeatureSettings {
            policies: from_value(json!({"paths": [policy]}))?,
            ..LiveFeatureSettings::default()
        })
    }
}

/// Runs the user service and the [`GATEWAYS`] until the process is killed, and prints their addresses in
/// this order.
pub(super) async fn serve(directory: &Path, store: &str) -> Result<()> {
    // The log is turned on, so that it takes as much CPU time as in production.
    log::init(&LogConfig {
        outputs: vec![Output::File("/dev/null".into())],
        ..LogConfig::default()
    })?;

    let app = App::new(Settings::new("user").endpoints([store]))?;
    let users = UserService::open(UserOptions {
        database: database(directory),
        rules: UserRules::default(),
        hosts: app.hosts(),
        health: app.health(),
        registry: app.metrics(),
        metrics: app.request_metrics(),
    });

    let users = users.await?;
    let service = users
        .definition()
        .listen(LISTEN, "--user-listen")
        .connection_limits(ConnectionLimits::GRPC)
        .without_registration();

    let mut addresses = vec![app.start(service).await?.address()];
    for (mode, needs_token) in GATEWAYS {
        let auth = needs_token.then(|| AuthSource::File(directory.join(AUTH_FILE)));
        let settings = Settings::new("gateway").endpoints([store]).auth(auth);
        addresses.push(start_gateway(App::new(settings)?, mode).await?);
    }
    print_addresses(&addresses)?;
    std::future::pending().await
}

async fn start_gateway(app: App, mode: Mode) -> Result<SocketAddr> {
    let features = LiveFeatures::new(&app);
    features.apply(&mode.settings()?);
    let transport = balanced_transport(app.built_in_channel("user")?, &Outbound::default());
    let users = UserClient::remote(transport);
    let service = definition(
        ServiceRoutes::new(&[&UserModule], |_| true),
        rest::router(users),
        Some(features),
    )
    .listen(LISTEN, "--gateway-listen")
    .without_registration();
    let running = app.start(service).await?;

    if let Some(authenticator) = app.authenticator() {
        let has_settings = async || authenticator.has_login().then_some(());
        wait_until(
            "the settings for authentication",
            SETTINGS_TIMEOUT,
            has_settings,
        )
        .await?;
    }
    Ok(running.address())
}
