//! Starts a member: opens its files, then starts consensus and the background tasks.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64},
};

use catena_runtime::{Network, Runtime, watch};
use catena_store::{Fatal, Member, Store, backend};
use catena_wal::{RecoverySummary, Wal};
use openraft::Raft;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Semaphore, mpsc};

use super::{
    Config, Leadership, Settings, Shared, StopSignal, WalObserver, background::background,
    handle::Inner,
};
use crate::{
    Remedy, StartError,
    consensus::{Consensus, OpenraftAdapter},
    data_dir::{DataDirPaths, checks, force_new_cluster, founding, identity},
    health::Monitor,
    history::{HistoryGuard, records, report::Reports},
    leadership::{LeaderContact, takeover::Takeover},
    log_retention::{LogBounds, LogMeter},
    proposals::ProposalQueue,
    read_index::ReadIndexQueue,
    replication::{CatchUpLimiter, RaftClientFactory},
    runtime::blocking,
    storage::{
        EngineRequest, EntryApplier, EntryApplierParts, LogStorage, StateMachineHandle, read_order,
    },
    types::TypeConfig,
};

/// Starts a member.
pub(crate) async fn start<C: TypeConfig>(
    runtime: Runtime,
    network: Arc<dyn Network>,
    config: Config,
) -> Result<Inner, StartError> {
    let openraft_config = config.openraft()?;
    check_ownership(&runtime, &config)?;
    let level = identity::level(runtime.disk.as_ref(), &config.data_dir)?;
    config.level.set(level);

    let stop = StopSignal::new();
    let (applier, engine_requests) = open(&runtime, &config, stop.clone()).await?;
    if let Some(initial) = config.initial.as_deref().filter(|_| is_new(&applier)) {
        config.addresses.replace(addresses(initial));
    }

    // openraft takes snapshots while it starts, so the flush task must run before.
    let mut tasks = vec![runtime.tasks.spawn(
        "flush",
        Box::pin(applier.clone().run_engine_flushes(engine_requests)),
    )];
    let catch_up = Arc::new(CatchUpLimiter::new(
        runtime.clock.clone(),
        config.catch_up_bytes_min,
        config.log_bytes_max,
    ));

    let client_factory = RaftClientFactory {
        network: network.clone(),
        runtime: runtime.clone(),
        addresses: config.addresses.clone(),
        stop: stop.clone(),
        removed: applier.removed.clone(),
        commit_notify: applier.commit_notify.clone(),
        heartbeat_answers: applier.heartbeat_answers.clone(),
        snapshot_tracker: applier.snapshot_tracker.clone(),
        catch_up: catch_up.clone(),
        history: applier.history.clone(),
        stall_timeout: 2 * config.election,
        heartbeat_timeout: config.election / 2,
    };

    let raft = Raft::<C, StateMachineHandle>::new(
        config.identity.member_id,
        openraft_config.clone(),
        client_factory,
        LogStorage::new(
            runtime.clone(),
            applier.wal.clone(),
            applier.single_member.clone(),
            applier.history.clone(),
            catch_up,
            config.observer.clone(),
        ),
        StateMachineHandle::new(applier.clone()),
    )
    .await
    .map_err(|fatal| StartError::Raft(fatal.to_string()))?;

    let consensus: Arc<dyn Consensus> = Arc::new(OpenraftAdapter {
        raft,
        applier: applier.clone(),
        id: config.identity.member_id,
        accepted_heartbeat: LeaderContact::new(applier.runtime.clock.clone()),
        contact_timeout: 2 * config.election,
        repeated_answer_delay: config.heartbeat,
        heartbeat_wait: config.heartbeat / 2,
        sync_wait_max: config.total_request_timeout(),
        snapshot_timeout: openraft_config.install_snapshot_timeout(),
    });

    // openraft publishes the recovered configuration when its task has begun to run. It answers
    // only after that.
    consensus.is_initialized().await;

    let configuration = consensus.configuration();
    if let Some(log_id) = configuration.log_id {
        applier
            .single_member
            .recovered(log_id.index, configuration.peers.into_keys());
    }

    let (leadership_sender, leadership) = watch::channel(Leadership::default());
    let tracking = consensus.track_leadership(leadership_sender);
    tasks.push(runtime.tasks.spawn("leadership", tracking));

    let shared = Arc::new(Shared {
        identity: config.identity,
        data_dir: config.data_dir.clone(),
        level: config.level.clone(),
        settings: settings(&config),
        runtime: runtime.clone(),
        network,
        applier,
        consensus,
        leadership,
        stop,
        handlers: RwLock::default(),
        transferring: AtomicBool::new(false),
        reconfiguring: Semaphore::new(1),
        transfer_hook: Mutex::default(),
        leader_since: AtomicU64::new(0),
        takeover: Takeover::new(runtime.clock.now()),
        incoming_call: LeaderContact::new(runtime.clock.clone()),
        reports: Reports::new(),
        monitor: Monitor::default(),
    });
    config.introducer.attach(&shared);

    let (proposals, proposal_receiver) = ProposalQueue::new();
    let (reads, pending_reads) = ReadIndexQueue::new();
    for (name, task) in background(&shared, proposal_receiver, pending_reads, config.initial) {
        tasks.push(runtime.tasks.spawn(name, task));
    }
    Ok(Inner {
        shared,
        proposals,
        reads: Arc::new(reads),
        tasks: Mutex::new(tasks),
    })
}

fn settings(config: &Config) -> Settings {
    Settings {
        heartbeat: config.heartbeat,
        election: config.election,
        total_request_timeout: config.total_request_timeout(),
        strict_reconfig: config.strict_reconfig,
        learners_max: config.max_learners,
    }
}

/// Checks that the data directory still belongs to this member.
fn check_ownership(runtime: &Runtime, config: &Config) -> Result<(), StartError> {
    let expected = config.identity;
    let (cluster_id, member_id) = (expected.cluster_id, expected.member_id);
    let actual = identity::open(runtime, &config.data_dir, cluster_id, member_id)?;
    match actual == expected {
        true => Ok(()),
        false => Err(StartError::DataDir {
            path: DataDirPaths::new(&config.data_dir).identity(),
            what: "the data directory was created anew while the member started".to_owned(),
            remedy: Remedy::SEE_MESSAGE,
        }),
    }
}

/// Opens the log, the engine and the store.
async fn open(
    runtime: &Runtime,
    config: &Config,
    stop: StopSignal,
) -> Result<(Arc<EntryApplier>, mpsc::Receiver<EngineRequest>), StartError> {
    let paths = DataDirPaths::new(&config.data_dir).with_wal_dir(config.wal_dir.as_deref());
    records::check_not_diverged(runtime.disk.as_ref(), &paths)?;
    checks::check_log(runtime.disk.as_ref(), &paths)?;
    founding::finish(runtime.disk.as_ref(), &paths)?;
    let (wal, recovered) = {
        let (runtime_of_wal, dir) = (runtime.clone(), paths.wal());
        let options = catena_wal::Options {
            observer: Some(Arc::new(WalObserver(config.observer.clone()))),
            ..config.wal.clone()
        };
        blocking(runtime, "open log", move || {
            Wal::open(&runtime_of_wal, &dir, options)
        })
        .await?
    };
    log_recovery(&recovered);
    let (backend, store) = {
        let (engine, disk, dir) = (config.engine, runtime.disk.clone(), paths.snap());
        let options = config.store.clone();
        blocking(runtime, "open store", move || {
            let backend = backend::open(engine, &disk, &dir)?;
            let store = Store::open(backend.clone(), options)?;
            Ok::<_, Fatal>((backend, store))
        })
        .await?
    };
    checks::check_log_matches_engine(&paths, &recovered, store.applied())?;
    if let Some(expected) = &config.expected {
        let members = store.reader().members();
        checks::check_owner(&paths, &config.identity, &members.present, expected)?;
    }
    let own = config.identity.member_id;
    let open_history = || {
        let order = read_order(&wal, store.applied())?;
        checks::check_vote_covers_engine(&paths, &order)?;
        HistoryGuard::open(runtime.clone(), paths.clone(), stop.clone(), order)
    };
    if config.force_new_cluster {
        force_new_cluster::force(runtime, &paths, own, &wal, &store, &open_history()?).await?;
    } else {
        force_new_cluster::delete_marker(runtime.disk.as_ref(), &paths)?;
    }
    let history = Arc::new(open_history()?);

    let bounds = LogBounds {
        proposals_max: config.log_proposals_max,
        bytes_max: config.log_bytes_max,
        proposals_keep: config.log_proposals_keep,
    };
    let applied = store.applied().map_or(0, |applied| applied.index + 1);
    let applied_entries = recovered.first.unwrap_or(applied)..applied;
    let parts = EntryApplierParts {
        runtime: runtime.clone(),
        wal,
        store,
        stop,
        history,
        member_id: own,
        addresses: config.addresses.clone(),
        meter: LogMeter::new(bounds, applied_entries),
        engine: config.engine,
        backend,
        snap_dir: paths.snap(),
        compaction_pause: config.compaction_pause,
        observer: config.observer.clone(),
    };
    Ok(EntryApplier::new(parts)?)
}

fn log_recovery(recovered: &RecoverySummary) {
    if let Some(torn) = &recovered.torn {
        tracing::warn!(
            path = %torn.path.display(),
            offset = torn.offset,
            bytes = torn.bytes,
            "removed an incomplete write at the end of the log, left by a crash; it had not been \
             acknowledged"
        );
    }

    tracing::info!(
        first = recovered.first,
        last = recovered.last,
        segments = recovered.segments,
        "opened log"
    );
}

fn is_new(applier: &EntryApplier) -> bool {
    applier.reader.applied().is_none() && applier.wal.bounds().1.is_none()
}

fn addresses(members: &[Member]) -> impl Iterator<Item = (u64, Vec<String>)> {
    members
        .iter()
        .map(|member| (member.id, member.peer_urls.clone()))
}
