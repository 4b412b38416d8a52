//! The `Kv` interface, and sessions, locks and elections on it: the same over the network and in
//! process.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use catena_client::{
    Election, Error, LeaseState, Mutex, Session, SessionOptions, Watcher, election,
    pb::{EventType, PutRequest, RangeRequest, TxnRequest, WatchCreateRequest},
    request::{self, Operation},
};
use tokio::time::timeout;

use crate::fixture::{Case, Fixture, HISTORY_LOCK, STEP_TIMEOUT, case};

pub(crate) const CASES: &[Case] = &[
    case!(reads_see_writes),
    case!(transaction_runs_one_branch),
    case!(errors_are_those_of_the_store),
    case!(lease_is_granted_renewed_and_revoked),
    case!(expired_lease_deletes_its_keys),
    case!(watch_starts_at_the_given_revision),
    case!(watch_delivers_each_event_once),
    case!(watch_reports_progress),
    case!(watch_of_a_compacted_revision_ends),
    case!(future_and_compacted_revisions_are_distinguished),
    case!(session_ends_with_its_lease),
    case!(session_adopts_an_existing_lease),
    case!(lock_passes_to_the_next_waiter),
    case!(try_lock_does_not_wait),
    case!(lock_can_fence_a_transaction),
    case!(lock_of_a_lost_session_is_released),
    case!(leader_proclaims_and_resigns),
    case!(leadership_can_fence_a_transaction),
];

/// A key that no other case uses.
fn key(fixture: &Fixture, name: &str) -> String {
    format!("{}/{name}", fixture.service)
}

async fn session(fixture: &Fixture) -> Result<Arc<Session>> {
    let options = SessionOptions {
        ttl_secs: 30,
        lease: 0,
    };
    Ok(Arc::new(Session::open(fixture.kv.clone(), options).await?))
}

async fn reads_see_writes(fixture: &Fixture) -> Result<()> {
    let _history = HISTORY_LOCK.read().await;
    let key = key(fixture, "k");
    let revision = fixture.put(&key, "1").await?;
    let kv = fixture.get(&key).await?.context("the key exists")?;
    ensure!((kv.mod_revision, kv.create_revision, kv.version) == (revision, revision, 1));
    fixture.put(&key, "2").await?;
    let then = RangeRequest {
        revision,
        ..request::get(key.clone())
    };
    ensure!(fixture.kv.range(then).await?.kvs[0].value() == "1");
    fixture.delete(&key).await?;
    ensure!(fixture.get(&key).await?.is_none());
    Ok(())
}

async fn transaction_runs_one_branch(fixture: &Fixture) -> Result<()> {
    let key = key(fixture, "k");
    let create = TxnRequest {
        compare: vec![request::absent(key.clone())],
        success: vec![request::put(key.clone(), "first").op()],
        failure: vec![request::get(key.clone()).op()],
    };
    ensure!(fixture.kv.txn(create.clone()).await?.succeeded);
    let again = fixture.kv.txn(create).await?;
    ensure!(!again.succeeded);
    let range = request::range_response(&again.responses[0]);
    ensure!(range.kvs[0].value() == "first");
    Ok(())
}

async fn errors_are_those_of_the_store(fixture: &Fixture) -> Result<()> {
    let empty = fixture
        .kv
        .put(request::put("", ""))
        .await
        .err()
        .context("an error")?;
    ensure!(
        empty.is(catena_api::errors::EMPTY_KEY) && !empty.is_unknown_outcome(),
        "{empty}"
    );

    let put = PutRequest {
        lease: 0x7777,
        ..request::put(key(fixture, "k"), "")
    };
    let unleased = fixture.kv.put(put).await.err().context("an error")?;
    ensure!(
        unleased.is_lease_not_found() && !unleased.is_unknown_outcome(),
        "{unleased}"
    );

    let error = fixture
        .kv
        .lease_revoke(0x7777)
        .await
        .err()
        .context("an error")?;
    ensure!(error.is_lease_not_found(), "{error}");
    Ok(())
}

async fn lease_is_granted_renewed_and_revoked(fixture: &Fixture) -> Result<()> {
    let granted = fixture.kv.lease_grant(request::grant(60)).await?;
    ensure!(granted.ttl == 60 && granted.id != 0);
    ensure!(fixture.kv.lease_renew(granted.id).await?.ttl == 60);
    let all = fixture.kv.leases().await?.leases;
    ensure!(all.iter().any(|lease| lease.id == granted.id));
    fixture.kv.lease_revoke(granted.id).await?;
    ensure!(fixture.kv.lease_renew(granted.id).await?.ttl <= 0);
    ensure!(fixture.ttl(granted.id).await? == -1);
    Ok(())
}

async fn expired_lease_deletes_its_keys(fixture: &Fixture) -> Result<()> {
    let granted = fixture.kv.lease_grant(request::grant(1)).await?;
    let key = key(fixture, "k");
    let put = PutRequest {
        lease: granted.id,
        ..request::put(key.clone(), "")
    };
    fixture.kv.put(put).await?;
    fixture.wait_for_key(&key, false).await?;
    ensure!(fixture.ttl(granted.id).await? == -1);
    Ok(())
}

/// The values of the next `count` events, `-` for a deletion.
async fn values(watcher: &mut Watcher, count: usize) -> Result<Vec<String>> {
    let mut values = Vec::new();
    while values.len() < count {
        for event in timeout(STEP_TIMEOUT, watcher.next()).await??.events {
            let value = event.kv().context("events carry a pair")?.value();
            values.push(match event.kind() {
                EventType::Put => String::from_utf8(value.to_vec())?,
                EventType::Delete => "-".to_owned(),
            });
        }
    }
    Ok(values)
}

async fn watch_starts_at_the_given_revision(fixture: &Fixture) -> Result<()> {
    let _history = HISTORY_LOCK.read().await;
    let key = key(fixture, "k");
    fixture.put(&key, "1").await?;

    let revision = fixture.put(&key, "2").await?;
    fixture.put(&key, "3").await?;
    let watch = WatchCreateRequest {
        start_revision: revision,
        ..request::watch(key.clone())
    };
    let mut old = fixture.kv.watch(watch).await?;
    ensure!(values(&mut old, 2).await? == ["2", "3"]);

    let mut new = fixture.kv.watch(request::watch(key.clone())).await?;
    fixture.put(&key, "4").await?;
    ensure!(values(&mut new, 1).await? == ["4"]);
    ensure!(values(&mut old, 1).await? == ["4"]);
    Ok(())
}

async fn watch_delivers_each_event_once(fixture: &Fixture) -> Result<()> {
    let mut watcher = fixture
        .kv
        .watch(request::watch_prefix(key(fixture, "")))
        .await?;
    let mut expected = Vec::new();
    for number in 0..50 {
        fixture.put(&key(fixture, "k"), &number.to_string()).await?;
        expected.push(number.to_string());
    }
    fixture.delete(&key(fixture, "k")).await?;
    expected.push("-".to_owned());
    let seen = values(&mut watcher, expected.len()).await?;
    ensure!(seen == expected, "{seen:?}");
    Ok(())
}

async fn watch_reports_progress(fixture: &Fixture) -> Result<()> {
    let mut watcher = fixture.kv.watch(request::watch(key(fixture, "k"))).await?;
    let revision = fixture.put(&key(fixture, "other"), "").await?;
    let progress = async {
        loop {
            watcher.request_progress();
            // The store may ignore the request until the watch has caught up.
            let soon = timeout(std::time::Duration::from_millis(500), watcher.next()).await;
            match soon {
                Ok(Ok(response))
                    if response.is_progress() && response.header.revision >= revision =>
                {
                    return Ok(());
                }
                Ok(Err(error)) => return Err(error),
                Ok(Ok(_)) | Err(_) => {}
            }
        }
    };

    timeout(STEP_TIMEOUT, progress).await??;
    Ok(())
}

async fn compact(fixture: &Fixture) -> Result<i64> {
    let first = fixture.put(&key(fixture, "k"), "1").await?;
    fixture.put(&key(fixture, "k"), "2").await?;
    fixture.compact().await?;
    Ok(first)
}

async fn watch_of_a_compacted_revision_ends(fixture: &Fixture) -> Result<()> {
    let first = compact(fixture).await?;
    let watch = WatchCreateRequest {
        start_revision: first,
        ..request::watch(key(fixture, "k"))
    };
    let end = match fixture.kv.watch(watch).await {
        Ok(mut watcher) => timeout(STEP_TIMEOUT, watcher.next()).await?.err(),
        Err(refused) => Some(refused),
    };
    ensure!(end.as_ref().is_some_and(Error::is_compacted), "{end:?}");
    Ok(())
}

async fn future_and_compacted_revisions_are_distinguished(fixture: &Fixture) -> Result<()> {
    let first = compact(fixture).await?;
    let at = |revision| RangeRequest {
        revision,
        ..request::get(key(fixture, "k"))
    };
    let compacted = fixture
        .kv
        .range(at(first))
        .await
        .err()
        .context("an error")?;
    ensure!(
        compacted.is_compacted() && !compacted.is_future_revision(),
        "{compacted}"
    );

    let future = fixture
        .kv
        .range(at(1 << 40))
        .await
        .err()
        .context("an error")?;
    ensure!(
        future.is_future_revision() && !future.is_compacted(),
        "{future}"
    );
    Ok(())
}

async fn session_ends_with_its_lease(fixture: &Fixture) -> Result<()> {
    let session = session(fixture).await?;
    let lost = session.lost();
    fixture.kv.lease_revoke(session.lease()).await?;
    // The session notices at its next renewal, after a third of the TTL.
    let lost = timeout(STEP_TIMEOUT, lost).await?;
    ensure!(lost.is_lease_not_found(), "{lost}");
    ensure!(matches!(*session.state().borrow(), LeaseState::Lost(_)));
    Ok(())
}

async fn session_adopts_an_existing_lease(fixture: &Fixture) -> Result<()> {
    let granted = fixture.kv.lease_grant(request::grant(30)).await?;
    let options = SessionOptions {
        ttl_secs: 0,
        lease: granted.id,
    };
    let session = Session::open(fixture.kv.clone(), options).await?;
    ensure!(session.lease() == granted.id);
    session.close().await?;
    ensure!(fixture.ttl(granted.id).await? == -1);
    let error = Session::open(fixture.kv.clone(), options).await;
    ensure!(error.is_err_and(|error| error.is_lease_not_found()));
    Ok(())
}

async fn lock_passes_to_the_next_waiter(fixture: &Fixture) -> Result<()> {
    let name = key(fixture, "lock");
    let first = Mutex::new(session(fixture).await?, &name).lock().await?;
    let waiting = Mutex::new(session(fixture).await?, &name);
    let waiting = tokio::spawn(async move { waiting.lock().await });

    let queue = request::get_prefix(format!("{name}/"));
    framework::wait_until("the second waits", STEP_TIMEOUT, async || {
        let keys = fixture.kv.range(queue.clone()).await.ok()?;
        (keys.count == 2).then_some(())
    })
    .await?;
    ensure!(!waiting.is_finished());

    let before = first.revision();
    first.unlock().await?;
    let second = timeout(STEP_TIMEOUT, waiting).await???;
    ensure!(second.revision() > before);
    second.unlock().await?;
    Ok(())
}

async fn try_lock_does_not_wait(fixture: &Fixture) -> Result<()> {
    let name = key(fixture, "lock");
    let held = Mutex::new(session(fixture).await?, &name)
        .try_lock()
        .await?;
    ensure!(held.is_some());
    let other = Mutex::new(session(fixture).await?, &name);
    ensure!(other.try_lock().await?.is_none());
    held.context("the lock is not held")?.unlock().await?;
    ensure!(other.try_lock().await?.is_some());
    Ok(())
}

async fn lock_can_fence_a_transaction(fixture: &Fixture) -> Result<()> {
    let session = session(fixture).await?;
    let lock = Mutex::new(session.clone(), &key(fixture, "lock"))
        .lock()
        .await?;
    let work = TxnRequest {
        compare: vec![lock.held()],
        success: vec![request::put(key(fixture, "work"), "done").op()],
        failure: Vec::new(),
    };
    ensure!(fixture.kv.txn(work.clone()).await?.succeeded);
    session.close().await?;
    ensure!(!fixture.kv.txn(work).await?.succeeded);
    Ok(())
}

async fn lock_of_a_lost_session_is_released(fixture: &Fixture) -> Result<()> {
    let name = key(fixture, "lock");
    let session_of_first = session(fixture).await?;
    let _held = Mutex::new(session_of_first.clone(), &name).lock().await?;
    let second = Mutex::new(session(fixture).await?, &name);
    fixture.kv.lease_revoke(session_of_first.lease()).await?;
    timeout(STEP_TIMEOUT, second.lock())
        .await??
        .unlock()
        .await?;
    Ok(())
}

async fn leader_proclaims_and_resigns(fixture: &Fixture) -> Result<()> {
    let name = key(fixture, "election");
    let mut observer = election::observe(fixture.kv.clone(), name.as_bytes());
    let leadership = Election::new(session(fixture).await?, &name)
        .campaign("first")
        .await?;
    let mut next = async || -> Result<String> {
        let observed = timeout(STEP_TIMEOUT, observer.next()).await??;
        let value = observed.kv.context("a leader")?.value();
        Ok(String::from_utf8(value.to_vec())?)
    };
    ensure!(next().await? == "first");

    leadership.proclaim("again").await?;
    ensure!(next().await? == "again");

    let other = Election::new(session(fixture).await?, &name);
    let campaign = tokio::spawn(async move { other.campaign("second").await });
    leadership.resign().await?;
    let second = timeout(STEP_TIMEOUT, campaign).await???;
    ensure!(next().await? == "second");
    second.resign().await?;

    let none = election::leader(fixture.kv.as_ref(), name.as_bytes()).await;
    ensure!(none.is_err_and(|error| error.is(catena_api::errors::ELECTION_NO_LEADER)));
    Ok(())
}

async fn leadership_can_fence_a_transaction(fixture: &Fixture) -> Result<()> {
    let session = session(fixture).await?;
    let leadership = Election::new(session.clone(), key(fixture, "election").as_str())
        .campaign("first")
        .await?;
    let work = TxnRequest {
        compare: vec![request::created_at(
            leadership.key().clone(),
            leadership.revision(),
        )],
        success: vec![request::put(key(fixture, "work"), "done").op()],
        failure: Vec::new(),
    };
    ensure!(fixture.kv.txn(work.clone()).await?.succeeded);

    session.close().await?;
    ensure!(!fixture.kv.txn(work).await?.succeeded);

    let late = leadership.proclaim("late").await;
    ensure!(late.is_err_and(|error| error.is(catena_api::errors::ELECTION_NOT_LEADER)));
    Ok(())
}
