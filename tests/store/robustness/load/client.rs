//! Clients, which send operations until they are stopped.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Result, bail};
use catena_api::errors;
use checker::{
    history::{Args, Outcome, Recorder},
    workload::Workload,
};
use framework::Client;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::{sleep, timeout};

use super::{
    endpoints::Endpoints,
    execute::{ANSWER_TIMEOUT, execute},
};
use crate::users;

/// Pause of a client between two operations. Eight clients then send some hundred operations per
/// second, which the checker can still search.
const PAUSE: Duration = Duration::from_millis(10);
/// Pause of a client after a failed operation.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(50);
/// In a secure run, a client logs in again before one operation in this many.
const LOGIN_ONCE_IN: u32 = 50;

/// The workload of a run, with any source of randomness.
pub(crate) type AnyWorkload = Workload<Box<dyn FnMut(u64) -> u64 + Send>>;

/// State that all clients and watchers share.
#[derive(Clone)]
pub(crate) struct LoadContext {
    /// The members.
    pub(crate) endpoints: Endpoints,
    /// What is recorded.
    pub(crate) recorder: Recorder,
    /// Generates the operations.
    pub(crate) workload: Arc<Mutex<AnyWorkload>>,
    /// Number of successful operations.
    pub(crate) done: Arc<AtomicU64>,
    /// Whether clients must stop.
    pub(crate) stopped: Arc<AtomicBool>,
}

impl LoadContext {
    /// Whether clients must stop.
    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Acquire)
    }
}

/// Runs a client. After an operation with an unknown outcome it continues as a new client. Fails if
/// it is denied access.
pub(crate) async fn client(context: LoadContext, seed: u64, secure: bool) -> Result<()> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut number = context.recorder.new_client();
    let mut auth_token = None;
    while !context.is_stopped() {
        if secure && (auth_token.is_none() || random.random_ratio(1, LOGIN_ONCE_IN)) {
            let endpoint = context.endpoints.by_index(random.random_range(0..60));
            auth_token = login(&endpoint.client).await?.or(auth_token);
        }

        let sent = send_next(&context, number, auth_token.as_deref(), &mut random);
        let pause = match sent.await? {
            OperationResult::Done => PAUSE,
            OperationResult::Failed => PAUSE_AFTER_FAILURE,
            OperationResult::Unknown => {
                number = context.recorder.new_client();
                PAUSE_AFTER_FAILURE
            }
        };
        sleep(pause).await;
    }
    Ok(())
}

/// Returns a new token; `None` if the member is not available.
async fn login(client: &Client) -> Result<Option<String>> {
    match timeout(ANSWER_TIMEOUT, client.login(users::CLIENT, users::PASSWORD)).await {
        Ok(Err(status)) if status.message() == errors::AUTH_FAILED.text => {
            bail!("the right password was refused")
        }
        result => Ok(result.ok().and_then(Result::ok)),
    }
}

enum OperationResult {
    Done,
    Failed,
    Unknown,
}

async fn send_next(
    context: &LoadContext,
    number: u64,
    auth_token: Option<&str>,
    random: &mut StdRng,
) -> Result<OperationResult> {
    let endpoint = context.endpoints.by_index(random.random_range(0..60));
    let request = context.workload.lock().next(number);
    let (mut args, token) = (request.args, request.token);
    if let Args::Compact(compact) = &mut args {
        compact.revision = compact.revision.min(context.endpoints.last_witnessed());
    }

    // Only `root` may compact and hash.
    let client = match auth_token {
        Some(token) if !matches!(args, Args::Compact(_) | Args::Hashkv(_)) => {
            endpoint.client.with_token(token)?
        }
        _ => endpoint.client.clone(),
    };

    let recorder = &context.recorder;
    let called = context.endpoints.now_ns();
    let id = recorder.call(number, &endpoint.endpoint, args.clone(), token, called);

    let outcome = execute(&client, &args).await;
    let result = match &outcome {
        Outcome::Ok(_) => OperationResult::Done,
        Outcome::Fail(failure) if failure.text == errors::PERMISSION_DENIED.text => {
            bail!("{} denied {args:?}", endpoint.name)
        }
        Outcome::Fail(_) => OperationResult::Failed,
        Outcome::Unknown(_) => OperationResult::Unknown,
    };

    if matches!(result, OperationResult::Done) {
        context.done.fetch_add(1, Ordering::Relaxed);
    }
    if let Some(operation) = recorder.finish(id, outcome, context.endpoints.now_ns()) {
        context.workload.lock().observe(&operation);
    }
    Ok(result)
}
