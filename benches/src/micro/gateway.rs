//! A request to the gateway, without a connection.

use std::{convert::Infallible, hint::black_box, sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use axum::body::Body;
use catena_app::{
    App, AuthSource, Keyring, Kv, LogConfig, ProcessState, Settings, auth::Authenticator,
    balanced_transport,
};
use catena_gateway::{LiveFeatures, ServiceRoutes, definition};
use catena_middleware::Outbound;
use catena_services::user::{
    UserModule,
    rest::{self, UserClient},
};
use catena_telemetry::log::{self, Output};
use framework::{Cluster, Setup, Target};
use http_body_util::BodyExt;
use hyper::{
    Request, Response,
    header::{AUTHORIZATION, HOST, HeaderValue},
};
use tokio::runtime::{self, Runtime};
use tower::{Service, ServiceExt};

use super::measured;
use crate::services::{AUTH_FILE, create_token};

/// Measures `GET /ping` in the gateway with its default settings, with or without authentication.
pub(super) fn gateway(times: u64, needs_token: bool) -> Result<(u64, Duration)> {
    // The log is on, as in production. Later calls fail, because it is already on.
    let _already_on = log::init(&LogConfig {
        outputs: vec![Output::File("/dev/null".into())],
        ..LogConfig::default()
    });

    let runtime = runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let (_store, service, token) = runtime.block_on(async {
        let store = Cluster::start(Setup::new(Target::InProcess, 1)).await?;
        let kv = store.members[0].embedded();
        let kv = kv.context("the store is not running")?;
        let (authenticator, token) = match needs_token {
            true => {
                let (authenticator, token) = authentication(kv.clone()).await?;
                (Some(authenticator), Some(token))
            }
            false => (None, None),
        };

        let app = App::with_store(kv, Settings::new("gateway"))?;
        let features = LiveFeatures::new(&app);
        let transport = balanced_transport(app.built_in_channel("user")?, &Outbound::default());
        let users = UserClient::remote(transport);
        let process = ProcessState::new(app.health(), app.metrics(), app.request_metrics());
        let process = process.with_authenticator(authenticator);
        let service = definition(
            ServiceRoutes::new(&[&UserModule], |_| true),
            rest::router(users),
            Some(features),
        )
        .into_chained(&process)?;
        Ok::<_, anyhow::Error>((store, service, token))
    })?;
    Ok((times, ping(&runtime, &service, token.as_ref(), times)?))
}

/// An authenticator that requires a token for `/ping`, and the value of `Authorization` with such a
/// token.
async fn authentication(kv: Arc<dyn Kv>) -> Result<(Authenticator, HeaderValue)> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join(AUTH_FILE);
    let token = create_token(&file, kv.clone()).await?;
    let source = AuthSource::File(file);
    let settings = source.read(kv.clone(), "default", Keyring::default());
    let authenticator = Authenticator::new(kv, "default");
    authenticator.apply(settings.await?);
    Ok((authenticator, token))
}

/// Sends `GET /ping` to a service `times` times. `token` is the value of `Authorization`.
fn ping<S>(
    runtime: &Runtime,
    service: &S,
    token: Option<&HeaderValue>,
    times: u64,
) -> Result<Duration>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone,
{
    measured(&mut || {
        runtime.block_on(async {
            for _ in 0..times {
                let mut request = Request::get("/ping").header(HOST, "localhost");
                if let Some(token) = token {
                    request = request.header(AUTHORIZATION, token);
                }
                let request = request.body(Body::empty())?;
                let response = service.clone().oneshot(request).await?;
                ensure!(response.status() == 200, "status {}", response.status());
                black_box(response.into_body().collect().await?);
            }
            Ok(())
        })
    })
}
