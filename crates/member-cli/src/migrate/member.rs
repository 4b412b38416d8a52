//! [`Member`]: the requests to the member on this machine, which is first the old and then the new one.

use std::{collections::BTreeSet, io::Write, path::Path, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use catena_api::{
    errors,
    etcd::etcdserverpb::{
        self as pb, alarm_request::AlarmAction, auth_client::AuthClient,
        maintenance_client::MaintenanceClient,
    },
};
use catena_client::{Error, Kv, Options, Remote, Retry};
use catena_terminal::PROGRAM;
use catena_util::private;
use tokio::time::timeout;

use super::{
    marks::{Mark, WRONG_STORE_ALARM},
    plan::{Auth, Contents, Plan, checksum},
};
use crate::{remote_store::RemoteStore, requests};

/// Time limit of a small request. A member without a quorum gives up after 7 seconds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Time limit of a hash or a snapshot, for which the member reads all its data.
const READ_ALL_TIMEOUT: Duration = Duration::from_secs(1800);

/// The id of the lease with which the first machine shows that it is ready. The others follow it.
const FIRST_LEASE: i64 = 0x4a7e_0000_0000_0000;

/// For so many seconds, a command that was killed still seems to be ready.
const LEASE_TTL_SECS: i64 = 10;

/// The member at `--endpoints`.
pub(super) struct Member {
    store: Remote,
    /// Its URL, without the user.
    pub(super) endpoint: String,
}

/// What a member knows without a quorum.
pub(super) struct Status {
    pub(super) member_id: u64,
    pub(super) revision: i64,
    pub(super) version: String,
    pub(super) has_leader: bool,
    /// The index of the last log entry that it has applied.
    pub(super) applied: u64,
    pub(super) size_bytes: u64,
    pub(super) quota_bytes: i64,
    pub(super) marks: BTreeSet<Mark>,
    /// The alarms that are not marks.
    alarms: Vec<String>,
}

impl Status {
    /// Fails if the cluster has an alarm of its own, which the copy would inherit.
    pub(super) fn check_alarms(&self) -> Result<()> {
        ensure!(
            self.alarms.is_empty(),
            "the cluster has an alarm ({}): remove its cause, and clear it",
            self.alarms.join(", ")
        );
        Ok(())
    }

    /// The checksum of the copy that a machine has announced.
    pub(super) fn copy_of(&self, wanted: u8) -> Option<u32> {
        self.marks.iter().find_map(|mark| match *mark {
            Mark::Copied { machine, checksum } if machine == wanted => Some(checksum),
            _ => None,
        })
    }
}

impl Member {
    pub(super) fn connect(store: &RemoteStore) -> Result<Self> {
        ensure!(
            store.endpoints.len() == 1,
            "--endpoints must have one URL, that of the member on this machine"
        );
        let options = Options {
            request_timeout: READ_ALL_TIMEOUT,
            ..Options::default()
        };
        let builder = Remote::builder(&store.endpoints).options(options);
        let remote = store.tls.apply(builder)?.connect();
        let endpoint = store.to_string();
        let store = remote.with_context(|| format!("--endpoints {store}"))?;
        Ok(Self { store, endpoint })
    }

    pub(super) async fn status(&self) -> Result<Status> {
        let status = limited(requests::status(&self.store)).await;
        let status = status.context("cannot ask the member")?;
        let texts = || status.errors.iter().map(|text| text.trim());
        let is_alarm = |text: &&str| text.contains("alarm:") && Mark::from_text(text).is_none();
        Ok(Status {
            member_id: status.header.as_ref().map_or(0, |header| header.member_id),
            revision: status.header.as_ref().map_or(0, |header| header.revision),
            version: status.version.clone(),
            has_leader: status.leader != 0,
            applied: status.raft_applied_index,
            size_bytes: status.db_size.unsigned_abs(),
            quota_bytes: status.db_size_quota,
            marks: texts().filter_map(Mark::from_text).collect(),
            alarms: texts().filter(is_alarm).map(str::to_owned).collect(),
        })
    }

    pub(super) async fn plan(&self) -> Result<Plan> {
        let list = limited(requests::members(&self.store)).await;
        Plan::new(list.context("cannot list the members, all of which must run")?)
    }

    pub(super) async fn auth(&self) -> Result<Auth> {
        let request = pb::AuthStatusRequest {};
        let call = self
            .store
            .call(Retry::Always, request, |channel, request| async move {
                AuthClient::new(channel).auth_status(request).await
            });
        let status = limited(call).await;
        let status = status.context("cannot read the status of authentication")?;
        Ok(Auth {
            is_enabled: status.enabled,
            revision: status.auth_revision,
        })
    }

    /// Fails unless the marks also stop changes of users and roles. No role has an empty name.
    pub(super) async fn check_auth_is_frozen(&self) -> Result<()> {
        let request = pb::AuthRoleDeleteRequest::default();
        let call = self
            .store
            .call(Retry::Always, request, |channel, request| async move {
                AuthClient::new(channel).role_delete(request).await
            });

        match limited(call).await {
            Err(error) if error.is(errors::CORRUPT) => Ok(()),
            Err(error) if !error.is(errors::ROLE_NOT_FOUND) => {
                Err(error).context("cannot access the roles")
            }
            _ => {
                bail!("the member does not stop changes of users and roles, which --etcdutl needs")
            }
        }
    }

    /// The hash of the history of the keys up to a revision; 0 is the current one.
    pub(super) async fn hash(&self, revision: i64) -> Result<pb::HashKvResponse> {
        let request = pb::HashKvRequest { revision };
        let call = self
            .store
            .call(Retry::Always, request, |channel, request| async move {
                MaintenanceClient::new(channel).hash_kv(request).await
            });
        call.await.context("cannot get the hash of the keys")
    }

    /// Needs a quorum.
    pub(super) async fn contents(&self) -> Result<Contents> {
        Ok(self.contents_and_hash().await?.0)
    }

    pub(super) async fn contents_and_hash(&self) -> Result<(Contents, pb::HashKvResponse)> {
        // This request is linearizable, so the next two find the member up to date.
        let auth = self.auth().await?;
        let hashed = self.hash(0).await?;
        let listed = limited(self.store.leases()).await;
        let listed = listed.context("cannot list the leases")?.leases;
        let ids = listed.iter().map(|lease| lease.id);
        let ids: BTreeSet<i64> = ids.filter(|id| id & !0xff != FIRST_LEASE).collect();
        let bytes: Vec<u8> = ids.iter().flat_map(|id| id.to_be_bytes()).collect();
        let contents = Contents {
            revision: hashed.header.unwrap_or_default().revision,
            hash: hashed.hash,
            leases: ids.len(),
            lease_checksum: checksum(&bytes),
            auth,
        };
        Ok((contents, hashed))
    }

    /// Saves a snapshot. The file is not synced, since it is deleted after the restore.
    pub(super) async fn save_snapshot(&self, path: &Path) -> Result<()> {
        let cannot_write = || format!("cannot write {}", path.display());
        let mut file = private::create_file(path).with_context(cannot_write)?;
        let request = pb::SnapshotRequest {};
        let call = self
            .store
            .call(Retry::Always, request, |channel, request| async move {
                MaintenanceClient::new(channel).snapshot(request).await
            });

        let mut parts = call.await.context("cannot get a snapshot")?;
        loop {
            let part = parts.message().await.map_err(Error::from);
            let Some(part) = part.context("cannot get a snapshot")? else {
                return Ok(());
            };
            file.write_all(&part.blob).with_context(cannot_write)?;
        }
    }

    pub(super) async fn raise(&self, mark: Mark) -> Result<()> {
        self.alarm(AlarmAction::Activate, mark.id()).await.map(drop)
    }

    pub(super) async fn clear(&self, mark: Mark) -> Result<()> {
        let cleared = self.alarm(AlarmAction::Deactivate, mark.id()).await;
        cleared.map(drop)
    }

    /// Stops the writes of a store that has no part in the move.
    pub(super) async fn stop_writes(&self) -> Result<()> {
        let raised = self.alarm(AlarmAction::Activate, WRONG_STORE_ALARM).await;
        raised.map(drop)
    }

    /// Fails unless the cluster accepts a write. The write is the grant of a lease, which every alarm
    /// forbids, and which leaves the keys and the revision unchanged.
    pub(super) async fn check_writes(&self) -> Result<()> {
        // No machine has this number.
        let (id, ttl) = (lease_of(u8::MAX), LEASE_TTL_SECS);
        match limited(self.store.lease_grant(pb::LeaseGrantRequest { id, ttl })).await {
            // Another machine makes the same check. An alarm takes precedence over this error.
            Err(error) if error.is(errors::LEASE_EXISTS) => {}
            granted => {
                granted.with_context(|| {
                    format!("the cluster refuses writes; see `{PROGRAM} etcdctl alarm list`")
                })?;
            }
        }
        self.leave(u8::MAX).await;
        Ok(())
    }

    /// The marks, confirmed by a quorum.
    pub(super) async fn marks(&self) -> Result<BTreeSet<Mark>> {
        let ids = self.alarm(AlarmAction::Get, 0).await?;
        Ok(ids.into_iter().filter_map(Mark::from_id).collect())
    }

    async fn alarm(&self, action: AlarmAction, member_id: u64) -> Result<Vec<u64>> {
        let ids = limited(requests::alarm(&self.store, action, member_id)).await;
        ids.context("cannot access the alarms")
    }

    /// Whether the machine holds its lease. A lease changes neither keys nor the revision.
    pub(super) async fn is_ready(&self, machine: u8) -> Result<bool> {
        let (id, keys) = (lease_of(machine), false);
        let request = pb::LeaseTimeToLiveRequest { id, keys };
        let lease = limited(self.store.lease_time_to_live(request)).await;
        Ok(lease.context("cannot read a lease")?.ttl > 0)
    }

    /// Grants or renews the lease of the machine.
    pub(super) async fn announce(&self, machine: u8) -> Result<()> {
        let (id, ttl) = (lease_of(machine), LEASE_TTL_SECS);
        if self.is_ready(machine).await? {
            let renewed = limited(self.store.lease_renew(id)).await;
            return renewed.map(drop).context("cannot renew a lease");
        }
        match limited(self.store.lease_grant(pb::LeaseGrantRequest { id, ttl })).await {
            // The lease is about to expire, or another machine has stopped the writes.
            Err(error) if error.is(errors::LEASE_EXISTS) || error.is(errors::CORRUPT) => Ok(()),
            granted => granted.map(drop).context("cannot grant a lease"),
        }
    }

    /// Revokes the lease of the machine, which would otherwise expire.
    pub(super) async fn leave(&self, machine: u8) {
        let _expires = limited(self.store.lease_revoke(lease_of(machine))).await;
    }
}

fn lease_of(machine: u8) -> i64 {
    FIRST_LEASE + i64::from(machine)
}

async fn limited<T>(request: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let answer = timeout(REQUEST_TIMEOUT, request).await;
    answer.unwrap_or(Err(Error::Deadline))
}

/// Turns the failures of a member that is down or has no quorum into `None`.
pub(super) fn if_available<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error)
            if error
                .downcast_ref::<Error>()
                .is_some_and(Error::is_transient) =>
        {
            Ok(None)
        }
        result => result.map(Some),
    }
}
