//! Clients that execute the operations of the workload.

use std::{sync::Arc, time::Duration};

use catena_api::etcd::etcdserverpb as pb;
use catena_client::{Error, Kv};
use catena_store::Identity;
use checker::{
    history::{Args, Operation, Outcome, Put, Response, not_sent, outcome_of},
    workload::{Request, Workload},
};
use futures_util::future::{self, Either};
use parking_lot::Mutex;
use tonic::Status;

use super::{WitnessProgress, users::propose_put};
use crate::{
    cluster::{Cluster, Process, name, now_ns},
    sim::{self, Event, SimRng, count_event},
};

/// Longest delay between a client and a member, one way.
const ONE_WAY_MICROS_MAX: u64 = 500;

/// One response in this many is lost.
const RESPONSE_LOST_ONCE_IN: u64 = 300;

/// After one response in this many, the durability of the member's state is checked.
const DURABILITY_CHECKED_ONCE_IN: u64 = 12;

type Draw = Box<dyn FnMut(u64) -> u64 + Send>;

/// The workload that all clients of a run share. Cheap to clone.
#[derive(Clone)]
pub(crate) struct SharedWorkload(Arc<Mutex<Workload<Draw>>>);

impl SharedWorkload {
    /// Creates a workload with its own random numbers.
    pub(crate) fn new(rng: &SimRng, settings: checker::workload::Settings) -> Self {
        let rng = rng.fork();
        let draw: Draw = Box::new(move |bound| rng.below(bound));
        Self(Arc::new(Mutex::new(Workload::new(draw, settings))))
    }
}

/// Sends operations until `done` returns true.
pub(crate) async fn run_client(
    cluster: Cluster,
    workload: SharedWorkload,
    seen: WitnessProgress,
    rng: SimRng,
    done: impl Fn() -> bool + Send + 'static,
) {
    let pause_max = cluster.settings().pause_max.as_micros() as u64;
    let mut number = cluster.recorder().new_client();
    while !done() {
        sim::sleep(rng.micros(pause_max)).await;
        let ids = cluster.ids();
        let id = *rng.pick(&ids);
        // Clients mostly avoid members that do not run.
        if cluster.process(id).is_none() && !rng.once_in(20) {
            continue;
        }

        let request = workload.0.lock().next(number);
        // The history cannot be validated if a revision is compacted before any witness has received it.
        if matches!(&request.args, Args::Compact(compact) if compact.revision > seen.highest() + 1)
        {
            continue;
        }
        let Some(ended) = execute_and_record(&cluster, &rng, (number, id), None, request).await
        else {
            continue;
        };

        workload.0.lock().observe(&ended);
        match &ended.outcome {
            Outcome::Unknown(_) => count_event(Event::OutcomeUnknown),
            Outcome::Fail(_) => count_event(Event::Refused),
            Outcome::Ok(_) if matches!(ended.args, Args::Compact(_)) => {
                count_event(Event::Compacted)
            }
            Outcome::Ok(_) => {}
        }

        if ended.is_unknown() {
            number = cluster.recorder().new_client();
        }
        if ended.response().is_some() && rng.once_in(DURABILITY_CHECKED_ONCE_IN) {
            cluster.invariants().check_response(&cluster, id);
        }
    }
}

/// Puts a key through a member, without a retry. Returns whether it succeeded.
pub(crate) async fn put(cluster: &Cluster, rng: &SimRng, id: u64, put: Put) -> bool {
    put_as(cluster, rng, id, None, put).await
}

/// Like [`put`], with the identity of a user if there is one.
pub(super) async fn put_as(
    cluster: &Cluster,
    rng: &SimRng,
    id: u64,
    user: Option<Identity>,
    put: Put,
) -> bool {
    let number = cluster.recorder().new_client();
    let token = String::from_utf8_lossy(put.value.token()).into_owned();
    let request = Request {
        args: Args::Put(put),
        token: Some(token),
    };
    let ended = execute_and_record(cluster, rng, (number, id), user, request).await;
    ended.is_some_and(|ended| ended.response().is_some())
}

/// Executes an operation of a client on a member and records it.
async fn execute_and_record(
    cluster: &Cluster,
    rng: &SimRng,
    (client, member): (u64, u64),
    user: Option<Identity>,
    request: Request,
) -> Option<Operation> {
    let (recorder, endpoint) = (cluster.recorder(), name(member));
    let args = request.args.clone();
    let op = recorder.call(client, &endpoint, args, request.token, now_ns());
    sim::trace(|| {
        format!(
            "client {client} calls {op} at {endpoint}: {:?}",
            request.args
        )
    });
    let outcome = send(cluster, member, user, request.args, rng).await;
    sim::trace(|| format!("client {client} has {op}: {outcome:?}"));
    recorder.finish(op, outcome, now_ns())
}

async fn send(
    cluster: &Cluster,
    id: u64,
    user: Option<Identity>,
    args: Args,
    rng: &SimRng,
) -> Outcome {
    sim::sleep(rng.micros(ONE_WAY_MICROS_MAX)).await;
    let Some(process) = cluster.process(id) else {
        return not_sent("connection refused");
    };

    let (kv, node) = (process.core.kv(), process.node.clone());
    let call = process.call(async move {
        match (user, args) {
            (Some(user), Args::Put(put)) => {
                Ok(propose_put(&node, user, (&put).into()).await?.into())
            }
            (_, args) => execute(kv.as_ref(), args).await,
        }
    });

    let response = with_timeout(cluster.settings().timeout, call)
        .await
        .flatten();

    sim::sleep(rng.micros(ONE_WAY_MICROS_MAX)).await;
    match response {
        // If the member has ended before the response arrived, no response was sent.
        _ if !is_same(cluster, &process) => Outcome::Unknown(None),
        None => Outcome::Unknown(None),
        Some(_) if rng.once_in(RESPONSE_LOST_ONCE_IN) => Outcome::Unknown(None),
        Some(Ok(response)) => Outcome::Ok(response),
        Some(Err(error)) => outcome_of(&Status::new(error.code(), error.to_string())),
    }
}

fn is_same(cluster: &Cluster, process: &Arc<Process>) -> bool {
    let now = cluster.process(process.id);
    now.is_some_and(|now| Arc::ptr_eq(&now, process))
}

/// Waits for `future`, at most for the duration `limit`.
pub(crate) async fn with_timeout<T>(limit: Duration, future: impl Future<Output = T>) -> Option<T> {
    let future = std::pin::pin!(future);
    let sleep = std::pin::pin!(sim::sleep(limit));
    match future::select(future, sleep).await {
        Either::Left((output, _)) => Some(output),
        Either::Right(((), _)) => None,
    }
}

async fn execute(kv: &dyn Kv, args: Args) -> Result<Response, Error> {
    Ok(match args {
        Args::Get(get) => kv.range((&get).into()).await?.into(),
        Args::Put(put) => kv.put((&put).into()).await?.into(),
        Args::Delete(delete) => kv.delete_range((&delete).into()).await?.into(),
        Args::Txn(txn) => kv.txn((&txn).into()).await?.into(),
        Args::Compact(compact) => kv.compact((&compact).into()).await?.into(),
        Args::LeaseGrant(grant) => kv.lease_grant((&grant).into()).await?.into(),
        Args::LeaseRevoke(lease) => kv.lease_revoke(lease.id).await?.into(),
        Args::LeaseKeepalive(lease) => kv.lease_renew(lease.id).await?.into(),
        Args::LeaseTtl(lease) => kv.lease_time_to_live((&lease).into()).await?.into(),
        Args::Leases {} => kv.leases().await?.into(),
        Args::Hashkv(_) | Args::Other(_) => unreachable!("the workload does not generate it"),
    })
}

/// Reads all pairs from the local state of a member.
pub(super) async fn all_pairs(process: &Arc<Process>) -> Option<pb::RangeResponse> {
    let kv = process.core.kv();
    let request = pb::RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        serializable: true,
        ..pb::RangeRequest::default()
    };
    process
        .call(async move { kv.range(request).await })
        .await?
        .ok()
}
