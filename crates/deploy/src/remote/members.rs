//! Changes the members of a running cluster. Each change can be repeated after a failure.
//!
//! A member that is added as a voter is a learner in Raft until it has caught up, so a machine that
//! never starts does not count towards the quorum.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use catena_api::{
    errors,
    etcd::etcdserverpb::{
        self as pb, alarm_request::AlarmAction, cluster_client::ClusterClient,
        maintenance_client::MaintenanceClient,
    },
};
use catena_client::{Error, Kv, Remote, Retry, request};
use catena_member_cli::remote_store::RemoteStore;
use catena_terminal::print_to_stderr;
use catena_util::task::join_all;
use tokio::{
    net::TcpStream,
    time::{Instant, sleep, timeout},
};

use crate::model::host::{CLIENT_PORT, Host, PEER_PORT};

/// A cluster refuses changes during an election.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// A machine that accepts no connection within this time counts as stopped.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Adds the member, unless it was added before and has not started yet.
pub(crate) async fn add(store: &RemoteStore, host: &Host) -> Result<()> {
    let url = host.url(PEER_PORT);
    let add = async |remote: &Remote| add_if_missing(remote, &url).await;
    let known = retry(store, add).await.with_context(|| {
        format!("cannot add {host} to the cluster at {store}, all of whose members must run")
    })?;

    ensure!(
        !known.as_ref().is_some_and(has_started),
        "{host} is a member already: to give it an empty data directory, run `catena cluster replace {host}`"
    );
    Ok(())
}

/// Fails if another member has never started, because the store then refuses to add one.
pub(crate) async fn ensure_others_have_started(store: &RemoteStore, own: [&Host; 2]) -> Result<()> {
    let members = retry(store, async |remote| list(remote, true).await)
        .await
        .with_context(|| format!("the cluster at {store} has no quorum"))?;

    let own_urls = own.map(|host| host.url(PEER_PORT));
    if let Some(url) = other_unstarted_url(&members, &own_urls) {
        bail!("the member at {url} has never started: first start it, or remove it");
    }
    Ok(())
}

/// Removes the member, unless it is removed already. Also clears its alarms, which stop all writes.
pub(crate) async fn remove(store: &RemoteStore, host: &Host) -> Result<()> {
    let url = host.url(PEER_PORT);
    let remove = async |remote: &Remote| {
        remove_if_present(remote, &url).await?;
        clear_backup_problems(remote, host).await?;
        clear_alarms_of_removed(remote).await
    };

    retry(store, remove).await.with_context(|| {
        format!(
            "cannot remove {host} from the cluster at {store}: \
             a majority of the members must run, before and afterwards"
        )
    })
}

/// Whether the member of this machine accepts connections.
pub(crate) async fn is_running(host: &Host) -> bool {
    let connected = timeout(
        CONNECT_TIMEOUT,
        TcpStream::connect(host.with_port(CLIENT_PORT)),
    );
    matches!(connected.await, Ok(Ok(_)))
}

/// The names of the hosts whose members are running.
pub(crate) async fn running(hosts: &[Host]) -> Vec<String> {
    let answers = join_all(hosts.iter().map(is_running)).await;
    let hosts = hosts.iter().zip(answers);
    let running = hosts.filter(|(_, is_running)| *is_running);
    running.map(|(host, _)| host.to_string()).collect()
}

/// A member has no name before its first start.
fn has_started(member: &pb::Member) -> bool {
    !member.name.is_empty()
}

fn other_unstarted_url<'a>(members: &'a [pb::Member], own_urls: &[String]) -> Option<&'a String> {
    members
        .iter()
        .filter(|member| !has_started(member))
        .flat_map(|member| &member.peer_urls)
        .find(|url| !own_urls.contains(url))
}

/// Whether the member of an alarm has left. The id 0 says that the corrupt member is unknown.
fn is_removed(members: &[pb::Member], id: u64) -> bool {
    id != 0 && members.iter().all(|member| member.id != id)
}

async fn retry<T>(
    store: &RemoteStore,
    change: impl AsyncFn(&Remote) -> Result<T, Error>,
) -> Result<T> {
    let remote = store.connect()?;
    let deadline = Instant::now() + CHANGE_TIMEOUT;
    let mut is_reported = false;

    loop {
        let error = match change(&remote).await {
            Err(error) if may_pass(&error) && Instant::now() < deadline => error,
            result => return Ok(result?),
        };
        if !is_reported {
            report_wait(store, &error).await;
            is_reported = true;
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Prints the cause of the wait, and the machines that do not answer.
async fn report_wait(store: &RemoteStore, error: &Error) {
    print_to_stderr(format_args!(
        "waiting up to {CHANGE_TIMEOUT:?} for the cluster: {error}"
    ));
    let probes = store.endpoints.iter().map(|endpoint| async move {
        let mut machine = store.clone();
        machine.endpoints = vec![endpoint.clone()];
        if let Ok(remote) = machine.connect()
            && let Err(error) = list(&remote, false).await
        {
            print_to_stderr(format_args!("{machine} does not answer: {error}"));
        }
    });
    join_all(probes).await;
}

fn may_pass(error: &Error) -> bool {
    // A new id depends on the current second, so it can equal the id that was just removed.
    let passing = [
        errors::UNHEALTHY,
        errors::PEER_URL_EXISTS,
        errors::MEMBER_NOT_FOUND,
    ];
    error.is_transient() || passing.into_iter().any(|passing| error.is(passing))
}

async fn list(remote: &Remote, linearizable: bool) -> Result<Vec<pb::Member>, Error> {
    let request = pb::MemberListRequest { linearizable };
    let listed = remote.call(Retry::Always, request, |channel, request| async move {
        ClusterClient::new(channel).member_list(request).await
    });
    Ok(listed.await?.members)
}

async fn find(remote: &Remote, url: &str) -> Result<Option<pb::Member>, Error> {
    let mut members = list(remote, true).await?.into_iter();
    Ok(members.find(|member| member.peer_urls.iter().any(|known| known == url)))
}

/// Returns the member that had the URL before.
async fn add_if_missing(remote: &Remote, url: &str) -> Result<Option<pb::Member>, Error> {
    if let Some(member) = find(remote, url).await? {
        return Ok(Some(member));
    }
    let request = pb::MemberAddRequest {
        peer_urls: vec![url.to_owned()],
        is_learner: false,
    };
    let added = remote.call(Retry::IfUnsent, request, |channel, request| async move {
        ClusterClient::new(channel).member_add(request).await
    });
    added.await.map(|_| None)
}

async fn remove_if_present(remote: &Remote, url: &str) -> Result<(), Error> {
    let Some(pb::Member { id, .. }) = find(remote, url).await? else {
        return Ok(());
    };
    let request = pb::MemberRemoveRequest { id };
    let removed = remote.call(Retry::IfUnsent, request, |channel, request| async move {
        ClusterClient::new(channel).member_remove(request).await
    });
    removed.await.map(drop)
}

/// A backup service deletes its problem only while it runs.
async fn clear_backup_problems(remote: &Remote, host: &Host) -> Result<(), Error> {
    let all = pb::RangeRequest {
        keys_only: true,
        ..request::get_prefix("/observe/v1/")
    };
    let infix = format!("/backups/problems/{host}:");

    for pair in remote.range(all).await?.kvs {
        if String::from_utf8_lossy(&pair.key()).contains(&infix) {
            remote.delete_range(request::delete(pair.key())).await?;
        }
    }
    Ok(())
}

async fn clear_alarms_of_removed(remote: &Remote) -> Result<(), Error> {
    let call = |request| {
        remote.call(Retry::Always, request, |channel, request| async move {
            MaintenanceClient::new(channel).alarm(request).await
        })
    };

    let members = list(remote, true).await?;
    for alarm in call(pb::AlarmRequest::default()).await?.alarms {
        if is_removed(&members, alarm.member_id) {
            let request = pb::AlarmRequest {
                action: AlarmAction::Deactivate.into(),
                member_id: alarm.member_id,
                alarm: alarm.alarm,
            };
            call(request).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The member 1 has started, and the member 2 has not.
    fn members() -> [pb::Member; 2] {
        [(1, "a"), (2, "")].map(|(id, name)| pb::Member {
            id,
            name: name.to_owned(),
            peer_urls: vec![format!("url-{id}")],
            ..pb::Member::default()
        })
    }

    #[test]
    fn only_another_unstarted_member_prevents_a_replacement() {
        let members = members();
        for (own, expected) in [("url-1", Some("url-2")), ("url-2", None)] {
            let found = other_unstarted_url(&members, &[own.to_owned()]);
            assert_eq!(found.map(String::as_str), expected);
        }
    }

    #[test]
    fn alarms_of_present_and_of_unknown_members_stay() {
        for (id, expected) in [(0, false), (1, false), (2, false), (3, true)] {
            assert_eq!(is_removed(&members(), id), expected, "{id}");
        }
    }
}
