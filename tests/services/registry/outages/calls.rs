//! Calls between services keep succeeding while the store is down.

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use catena_client::request;
use catena_registry::{
    Instance, RegisterOptions, Registrar, RegistrationState,
    channel::{ChannelOptions, HttpClient},
};
use framework::wait_until;
use futures_util::future::join_all;
use http_body_util::{BodyExt, Empty, Full};
use hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::{
    net::TcpListener,
    task::JoinSet,
    time::{Instant, sleep},
};

use crate::fixture::{
    DedicatedCase as Case, DedicatedStore, Fixture, RECOVERY_LIMIT, SHORT_TTL, STEP_TIMEOUT, case,
    latency_limit, wait_for_state, wait_registered,
};

pub(crate) const CASES: &[Case] = &[case!(calls_succeed_while_the_store_is_down)];

const INSTANCES: u16 = 200;

/// Concurrent callers, which call without pause during the outage.
const CALLERS: usize = 4;

/// How long the store is down: longer than the leases last. The variable `CATENA_OUTAGE_SECS` sets
/// another duration; for measurements, use 60.
const OUTAGE: Duration = Duration::from_secs(6);

fn outage() -> Duration {
    let outage_secs = std::env::var("CATENA_OUTAGE_SECS").ok();
    let outage_secs = outage_secs.and_then(|secs| secs.parse().ok());
    outage_secs.map_or(OUTAGE, Duration::from_secs)
}

/// An HTTP server that responds with the local address of the connection. It stands for all
/// instances, which have different loopback addresses.
async fn serve(listener: TcpListener) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let at = stream.local_addr().map(|at| at.to_string());
        let at = Bytes::from(at.unwrap_or_default());
        connections.spawn(async move {
            let service = service_fn(move |_: Request<Incoming>| {
                let answer = Response::new(Full::new(at.clone()));
                async move { Ok::<_, Infallible>(answer) }
            });
            // The caller closes the connection.
            let _closed = http1::Builder::new()
                .serve_connection(TokioIo::new(stream), service)
                .await;
        });
    }
}

/// An instance with the endpoint `127.1.x.y:port`.
fn at(fixture: &Fixture, number: u16, port: u16) -> Instance {
    let (high, low) = (number >> 8, number & 255);
    let endpoint = format!("http://127.1.{high}.{low}:{port}");
    Instance {
        endpoints: vec![endpoint.parse().expect("an endpoint")],
        ..fixture.instance(number)
    }
}

fn options() -> RegisterOptions {
    RegisterOptions {
        ttl: SHORT_TTL,
        ..RegisterOptions::default()
    }
}

/// Makes one call; returns the address that responded.
async fn call(client: &HttpClient) -> Result<String> {
    let request = Request::get("/").body(Empty::<Bytes>::new())?;
    let answer = client.send(request).await?;
    let body = answer.into_body().collect().await?;
    Ok(String::from_utf8_lossy(&body.to_bytes()).into_owned())
}

/// State shared by the callers.
#[derive(Debug, Default)]
struct Calls {
    answered: AtomicU64,
    stopped: AtomicBool,
}

async fn call_repeatedly(client: HttpClient, calls: Arc<Calls>) -> Result<()> {
    while !calls.stopped.load(Ordering::Relaxed) {
        call(&client).await?;
        calls.answered.fetch_add(1, Ordering::Relaxed);
        sleep(Duration::from_millis(1)).await;
    }
    Ok(())
}

async fn calls_succeed_while_the_store_is_down(store: &mut DedicatedStore) -> Result<()> {
    let fixture = store.fixture();
    let listener = TcpListener::bind("0.0.0.0:0").await?;
    let port = listener.local_addr()?.port();
    let mut tasks = JoinSet::new();
    tasks.spawn(serve(listener));
    let registry = fixture.registry()?;
    let register = |number| registry.register(at(&fixture, number, port), options());
    let all = join_all((1..=INSTANCES).map(register)).await;
    let all = all.into_iter().collect::<Result<Vec<_>, _>>()?;
    for registration in &all {
        wait_registered(registration).await?;
    }
    let client =
        HttpClient::connect(&registry, &fixture.service, None, ChannelOptions::default()).await?;
    wait_until("all instances are discovered", STEP_TIMEOUT, async || {
        (client.instances().len() == usize::from(INSTANCES)).then_some(())
    })
    .await?;

    let calls = Arc::new(Calls::default());
    let mut callers = JoinSet::new();
    for _ in 0..CALLERS {
        callers.spawn(call_repeatedly(client.clone(), calls.clone()));
    }
    store.kill()?;
    let before = calls.answered.load(Ordering::Relaxed);
    sleep(outage()).await;
    for registration in &all {
        let lost = |state: &RegistrationState| matches!(state, RegistrationState::Lost { .. });
        wait_for_state(registration, "lost", lost).await?;
    }
    let meanwhile = calls.answered.load(Ordering::Relaxed) - before;
    store.restart().await?;
    let start = Instant::now();
    for registration in &all {
        wait_registered(registration).await?;
    }
    let back = start.elapsed();
    // Leases from before the outage expire meanwhile. No registration may disappear with them.
    sleep(2 * SHORT_TTL).await;
    calls.stopped.store(true, Ordering::Relaxed);
    while let Some(caller) = callers.join_next().await {
        caller?.context("a call failed")?;
    }
    println!(
        "store down for {:?}: {meanwhile} calls succeeded, none failed; {INSTANCES} registrations restored after {back:?}",
        outage()
    );
    ensure!(meanwhile > 0, "no call succeeded without the store");
    ensure!(
        back <= latency_limit(RECOVERY_LIMIT),
        "the registrations returned only after {back:?}"
    );
    let prefix = format!("/registry/v1/{}/", fixture.namespace());
    let registered = fixture.kv.range(request::get_prefix(prefix)).await?;
    ensure!(
        registered.count == i64::from(INSTANCES),
        "{} keys",
        registered.count
    );
    ensure!(client.instances().len() == usize::from(INSTANCES));
    Ok(())
}
