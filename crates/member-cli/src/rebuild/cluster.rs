//! The requests to the other members.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use catena_api::{
    errors,
    etcd::etcdserverpb::{self as pb, alarm_request::AlarmAction, cluster_client::ClusterClient},
};
use catena_client::{Error, Remote, Retry};
use catena_terminal::PROGRAM;
use tokio::time::{Instant, sleep};

use super::decide::Seat;
use crate::requests;

/// How long a change of the members is repeated. The removal of the leader causes an election.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The cluster of the member.
pub(super) struct Cluster {
    store: Remote,
    pub(super) id: u64,
}

impl Cluster {
    /// Connects to the cluster with this id, or to any cluster if the id is unknown.
    pub(super) async fn connect(store: Remote, id: Option<u64>) -> Result<Self> {
        let id = match id {
            Some(id) => id,
            None => list(&store).await?.header.unwrap_or_default().cluster_id,
        };
        Ok(Self { store, id })
    }

    /// Lists the members. Fails without a quorum, and if the endpoints belong to another cluster.
    pub(super) async fn members(&self) -> Result<Vec<pb::Member>> {
        let listed = list(&self.store).await?;
        let found = listed.header.unwrap_or_default().cluster_id;
        ensure!(
            found == self.id,
            "the endpoints belong to cluster {found:x}, the data directory to cluster {:x}: \
             correct --endpoints; or, to give up data that was restored here, move the data \
             directory away, and add --peer-urls",
            self.id
        );
        Ok(listed.members)
    }

    /// Fails if the leader, which sends the data, is another corrupt member.
    pub(super) async fn check_leader(&self, own: u64) -> Result<()> {
        let status = requests::status(&self.store);
        let leader = status.await.context("cannot find the leader")?.leader;
        ensure!(
            [own, 0].contains(&leader) || !self.alarm(AlarmAction::Get, 0).await?.contains(&leader),
            "the leader {leader:x} has the alarm CORRUPT, and would send its data: choose another \
             leader with `{PROGRAM} etcdctl move-leader`, or rebuild that member first"
        );
        Ok(())
    }

    /// Removes a member, unless it is removed already.
    pub(super) async fn remove(&self, id: u64) -> Result<()> {
        let deadline = Instant::now() + CHANGE_TIMEOUT;
        while self.members().await?.iter().any(|member| member.id == id) {
            let request = pb::MemberRemoveRequest { id };
            let removed =
                self.store
                    .call(Retry::IfUnsent, request, |channel, request| async move {
                        ClusterClient::new(channel).member_remove(request).await
                    });
            if let Err(error) = removed.await {
                let paused = pause_or_fail(error, deadline).await;
                paused.context("cannot remove the member")?;
            }
        }
        Ok(())
    }

    /// Adds a member, unless it is added already. Returns its id.
    pub(super) async fn add(&self, seat: &Seat) -> Result<u64> {
        let deadline = Instant::now() + CHANGE_TIMEOUT;
        let mut peer_urls = seat.peer_urls.clone();
        peer_urls.sort_unstable();

        loop {
            let members = self.members().await?;
            if let Some(added) = members.iter().find(|member| member.peer_urls == peer_urls) {
                ensure!(
                    added.name.is_empty(),
                    "the peer URLs of this member now belong to the member {}",
                    added.name
                );
                return Ok(added.id);
            }

            let request = pb::MemberAddRequest {
                peer_urls: peer_urls.clone(),
                is_learner: seat.is_learner,
            };
            let added = self
                .store
                .call(Retry::IfUnsent, request, |channel, request| async move {
                    ClusterClient::new(channel).member_add(request).await
                });

            match added.await {
                Ok(added) => return Ok(added.member.context("the response has no member")?.id),
                Err(error) => {
                    let paused = pause_or_fail(error, deadline).await;
                    paused.context("cannot add the member")?;
                }
            }
        }
    }

    /// Clears the alarms CORRUPT of removed members. Returns the member ids of the other alarms.
    pub(super) async fn clear_alarms_of_removed(&self) -> Result<Vec<u64>> {
        let members = self.members().await?;
        let alarms = self.alarm(AlarmAction::Get, 0).await?;
        // The id 0 says that the corrupt member is unknown.
        let stays = |id: &u64| *id == 0 || members.iter().any(|member| member.id == *id);
        let (remaining, outdated): (Vec<u64>, Vec<u64>) = alarms.into_iter().partition(stays);
        for id in outdated {
            self.alarm(AlarmAction::Deactivate, id).await?;
        }
        Ok(remaining)
    }

    /// Lists or clears alarms of the type CORRUPT. Returns their member ids.
    async fn alarm(&self, action: AlarmAction, member_id: u64) -> Result<Vec<u64>> {
        let ids = requests::alarm(&self.store, action, member_id).await;
        ids.context("cannot access the alarms")
    }
}

async fn list(store: &Remote) -> Result<pb::MemberListResponse> {
    requests::members(store)
        .await
        .context("cannot list the members, a majority of which must run")
}

/// The store's refusal of the credentials, if that is the cause of the error.
pub(crate) fn refusal_of_credentials(error: &anyhow::Error) -> Option<&Error> {
    let refusals = [
        errors::USER_EMPTY,
        errors::USER_NOT_FOUND,
        errors::AUTH_FAILED,
        errors::NO_PASSWORD_USER,
        errors::PERMISSION_DENIED,
    ];
    let cause = error.downcast_ref::<Error>()?;
    let is_refusal = refusals.iter().any(|refusal| cause.is(*refusal));
    is_refusal.then_some(cause)
}

/// Pauses after an error that may pass before the deadline. Returns all other errors.
async fn pause_or_fail(error: Error, deadline: Instant) -> Result<(), Error> {
    // A new id depends on the current second, so it can equal the id that was just removed.
    let passing = [errors::UNHEALTHY, errors::MEMBER_NOT_FOUND];
    let may_pass = error.is_transient() || passing.iter().any(|passing| error.is(*passing));
    if !may_pass || Instant::now() >= deadline {
        return Err(error);
    }
    sleep(RETRY_PAUSE).await;
    Ok(())
}
