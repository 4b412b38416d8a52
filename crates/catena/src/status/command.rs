//! The command itself: prints the health checks of a running system.

use std::{path::Path, process::ExitCode, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use catena_app::{
    App, Settings,
    module::{config_center, parse, table},
};
use catena_client::Remote;
use catena_collector::{
    Client,
    health::{self, Check, Quorum, State},
};
use catena_gateway::stored_holes;
use catena_text::{printable, trim};
use catena_util::{now_ms, task::spawn};
use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::{RemoteProbe, probe::read_quorum};
use crate::remote_store::{RemoteStore, TlsFiles};

/// The time for all checks, so that the command ends within 5 s unless the store is slow.
const TIME_LIMIT: Duration = Duration::from_secs(4);

/// After this time, a read goes to the next member, so that one that hangs does not use up the limit.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// If a read takes longer, the store's delay may be the reason why a check has timed out.
const QUICK_READ: Duration = Duration::from_millis(250);

const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:2379";
const DEFAULT_NAMESPACE: &str = "default";

/// Arguments of `catena status`.
#[derive(clap::Args, Debug)]
pub(crate) struct Options {
    /// Print all checks as JSON
    #[arg(long)]
    json: bool,

    /// Client URLs of the store, separated by commas
    #[arg(long, env = "CATENA_ENDPOINTS", hide_env_values = true, value_name = "URLS", default_value = DEFAULT_ENDPOINT)]
    endpoints: String,

    #[command(flatten)]
    tls: TlsFiles,

    /// Namespace in the store
    #[arg(long, env = "CATENA_NAMESPACE", value_name = "NAME", default_value = DEFAULT_NAMESPACE)]
    namespace: String,

    /// CA certificate of a collector with TLS, in PEM format [default: the system's CAs]
    #[arg(long, env = "CATENA_SERVICES_CA", value_name = "FILE")]
    services_ca: Option<String>,
}

/// Prints the checks. The exit code is 1 if one has failed or is unknown.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(options: &Options) -> Result<ExitCode> {
    let checks = check(options).await?;
    let state = checks
        .iter()
        .map(|it| it.state)
        .max()
        .unwrap_or(State::Unknown);

    crate::print(&match options.json {
        true => format!(
            "{:#}",
            serde_json::json!({ "state": state, "checks": checks })
        ),
        false => render(&health::summary(&checks)),
    });
    Ok(match state {
        State::Ok | State::Warning => ExitCode::SUCCESS,
        State::Unknown | State::Failure => ExitCode::FAILURE,
    })
}

async fn check(options: &Options) -> Result<Vec<Check>> {
    let namespace = given_or(&options.namespace, DEFAULT_NAMESPACE);
    parse::namespace(namespace).map_err(anyhow::Error::msg)?;
    let endpoints = given_or(&options.endpoints, DEFAULT_ENDPOINT);
    let store = RemoteStore::new(endpoints, options.tls.clone())?;

    let limits = catena_client::Options {
        connect_timeout: CONNECT_TIMEOUT,
        ..Default::default()
    };
    let client = store
        .tls
        .apply(Remote::builder(&store.endpoints).options(limits))?;
    let client = client
        .connect()
        .with_context(|| format!("--endpoints {store}"))?;

    let authority = trim(options.services_ca.as_deref().unwrap_or_default());
    let settings = Settings::new("catena")
        .namespace(namespace)
        .services_ca(authority);

    let deadline = Instant::now() + TIME_LIMIT;
    let mut probe = RemoteProbe::new(store.clone(), client.clone());
    let state = AbortOnDropHandle::new(spawn(async move { probe.read(TIME_LIMIT).await }));
    let state = state.map(Result::unwrap_or_default).shared();
    let member = first_with_quorum(&store).await.unwrap_or(client);
    let app = App::with_store(Arc::new(member), settings)?;

    let of_store = async || {
        let mut checks = state.clone().await.checks(now_ms());
        let file = options.tls.cert.as_str();
        let expiry = catena_tls::expiry(Path::new(file));
        checks.extend(expiry.map(|end| Check::certificate((file, ""), end as f64, now_ms())));
        checks.extend(
            [file, &options.tls.cacert]
                .into_iter()
                .filter_map(not_valid_yet),
        );
        checks
    };

    let left = deadline.saturating_duration_since(Instant::now());
    let declared = catena_collector::health::DeclaredChecks::of(crate::modules::all(), &app);
    let collector = Client::new(&app);
    let documents = config_center(app.kv(), crate::modules::all(), None);
    let list = async |limit| {
        let (checks, closed, holes) = tokio::join!(
            health::list(&app, &collector, &declared, of_store(), limit),
            health::closed_sites(&documents, namespace, limit),
            timeout(limit, stored_holes(&documents, namespace)),
        );
        let holes = unreported_holes(holes.unwrap_or_default(), &checks);
        [checks, closed, holes].concat()
    };
    let checks = list(left).await;

    let state = state.clone().await;
    if state.read_time > QUICK_READ && checks.iter().any(|check| check.state == State::Unknown) {
        return Ok(list(state.extend(TIME_LIMIT)).await);
    }
    Ok(checks)
}

/// A failed check for each hole in the stored rules that no running gateway has reported to a collector.
fn unreported_holes(holes: Vec<(String, String)>, checks: &[Check]) -> Vec<Check> {
    let is_reported = |message: &str| checks.iter().any(|check| check.detail == message);
    let check = |(key, message): (String, String)| {
        Check::new("rule", &key, message).with(State::Failure, "correct the setting")
    };
    let holes = holes.into_iter();
    holes
        .filter(|(_, message)| !is_reported(message))
        .map(check)
        .collect()
}

/// The client of the member that first serves a linearizable read. A client of all endpoints could
/// wait at a member that runs, but has no leader.
async fn first_with_quorum(store: &RemoteStore) -> Option<Remote> {
    let deadline = Instant::now() + CONNECT_TIMEOUT;
    let members = store.endpoints.iter();
    let members = members.filter_map(|endpoint| store.member(endpoint).connect().ok());
    let mut reads = FuturesUnordered::from_iter(members.map(async |member| {
        let quorum = read_quorum(&member, true, deadline).await;
        (quorum == Quorum::Confirmed).then_some(member)
    }));
    loop {
        if let Some(member) = reads.next().await? {
            return Some(member);
        }
    }
}

/// Variables without a value count as not set.
fn given_or<'a>(text: &'a str, default: &'a str) -> &'a str {
    Some(trim(text))
        .filter(|it| !it.is_empty())
        .unwrap_or(default)
}

/// A table, and below it each different advice.
fn render(checks: &[Check]) -> String {
    let row = |check: &Check| {
        let state = match check.state {
            State::Ok => "ok",
            State::Warning => "warn",
            State::Unknown => "UNKNOWN",
            State::Failure => "FAIL",
        };
        [state, check.name, &check.subject, &check.detail].map(str::to_owned)
    };

    let mut text = table(&Vec::from_iter(checks.iter().map(row)));
    for (at, check) in checks
        .iter()
        .enumerate()
        .filter(|it| !it.1.advice.is_empty())
    {
        if checks[..at].iter().all(|it| it.advice != check.advice) {
            text += &format!("\n{}: {}", check.name, printable(&check.advice));
        }
    }
    text.trim_end().to_owned()
}

/// A failed check if the certificate in a file is dated in the future.
fn not_valid_yet(file: &str) -> Option<Check> {
    let lifetime = catena_tls::lifetime(&std::fs::read_to_string(file).ok()?)?;
    let advice = "correct the clock of this machine; if it is right, run `catena cluster renew`, or \
        for ca.pem, replace the CA";
    let check = Check::new("certificate", file, "is not valid yet").with(State::Failure, advice);
    (lifetime.start > now_ms() / 1000).then_some(check)
}
