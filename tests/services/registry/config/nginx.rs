//! Configuration events through nginx.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use axum::body::Body;
use catena_middleware::serve::{ConnectionLimits, serve};
use framework::{
    Tool,
    programs::{self, Nginx},
};
use hyper_util::{client::legacy, rt::TokioExecutor};
use tokio::{net::TcpListener, time::timeout};

use crate::{
    config::{
        http_api::{Api, events},
        websocket::{self, Client},
    },
    fixture::{Case, Fixture, HISTORY_LOCK, STEP_TIMEOUT, case},
};

pub(crate) const CASES: &[Case] = &[case!(event_streams_and_websockets_pass_through_nginx)];

/// The settings that nginx's documentation recommends for WebSockets.
const WEBSOCKET_SETTINGS: &str = "
    proxy_http_version 1.1;
    proxy_set_header Upgrade $http_upgrade;
    proxy_set_header Connection upgrade;
    proxy_set_header Host $http_host;
";

async fn event_streams_and_websockets_pass_through_nginx(fixture: &Fixture) -> Result<()> {
    let websocket_program = programs::python("websocket.py", websocket::PACKAGE)?;
    let nginx_program = Nginx::find()?;
    // After a compaction, the streams would begin again.
    let _history = HISTORY_LOCK.read().await;
    let api = Api::new(fixture)?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let serving = serve(listener, api.gateway.clone(), ConnectionLimits::HTTP)?;
    let gateway = serving.address();

    let for_streams = proxy(&nginx_program, gateway, "").await?;
    let http = legacy::Client::builder(TokioExecutor::new()).build_http::<Body>();
    let url = format!("http://{}{}/events", for_streams.address(), api.app);
    let response = timeout(STEP_TIMEOUT, http.get(url.parse()?)).await??;
    let mut stream = Body::new(response.into_body());
    let first = events(&mut stream, 1).await?;
    ensure!(first[0].1 == "documents", "{first:?}");

    let for_websockets = proxy(&nginx_program, gateway, WEBSOCKET_SETTINGS).await?;
    let at = for_websockets.address();
    let origin = format!("Origin=http://{at}");
    let websocket = Client::start(&websocket_program, &api, at, "", &[&origin])?;
    let first = websocket.messages(1).await?;
    ensure!(first[0]["event"] == "documents", "{first:?}");

    api.publish(1).await?;
    // The stream stays open, so nothing would arrive if nginx buffered it.
    let received = events(&mut stream, 1).await?;
    ensure!(received[0].1 == "published", "{received:?}");
    let messages = websocket.messages(2).await?;
    ensure!(messages[1]["event"] == "published", "{messages:?}");
    Ok(())
}

/// Starts nginx with `proxy_pass` and further `settings`.
async fn proxy(program: &Tool, gateway: SocketAddr, settings: &str) -> Result<Nginx> {
    let location = format!("location / {{ proxy_pass http://{gateway}; {settings} }}");
    Nginx::start(program, &location).await
}
