//! The context of the cases, and checks that several modules use.

use std::{fmt::Debug, time::Duration};

use anyhow::{Result, ensure};
use catena_api::{
    errors::{self, ApiError},
    etcd::etcdserverpb as pb,
};
pub(crate) use framework::case;
use framework::{Client, Cluster, Pool, wait_until};
use futures_util::future::LocalBoxFuture;
use tonic::Status;

use crate::differences;

/// Time limit of a case. The slowest ones make hundreds of synced writes, which is slow on a busy disk.
const TIME_LIMIT: Duration = Duration::from_secs(300);

/// etcd considers a voter connected after 5 s.
const CONNECTED_WITHIN: Duration = Duration::from_secs(20);

/// A fact about the API: an async function over a [`Session`].
pub(crate) type Case = framework::Case<Run>;
type Run = for<'a> fn(&'a Session<'_>) -> LocalBoxFuture<'a, Result<()>>;

/// Runs a case on a cluster of the pool.
pub(crate) fn run(case: &Case, pool: &Pool) -> Result<()> {
    pool.run(case.flags, TIME_LIMIT, async |cluster| {
        // The name selects the member, so that followers receive requests too.
        let member = case.name().bytes().map(usize::from).sum();
        let client = cluster.client(member)?;
        // A linearizable read, because a follower may not have applied yet that the keys of the
        // previous case were deleted.
        client.revision().await?;
        (case.run)(&Session { cluster, client }).await
    })
}

/// A cluster without keys and leases, and a client of one of its members.
pub(crate) struct Session<'a> {
    /// The cluster.
    pub(crate) cluster: &'a Cluster,
    /// A client of one member, which is selected by the name of the case.
    pub(crate) client: Client,
}

impl Session<'_> {
    /// Whether the members are Catena's and have the difference `name` in [`differences::TABLE`].
    pub(crate) fn differs(&self, name: &str) -> bool {
        let difference = differences::TABLE
            .iter()
            .find(|difference| difference.name == name);
        let known = difference.is_some_and(|difference| !difference.reason.is_empty());
        assert!(known, "no such difference: {name}");
        self.cluster.setup.target.is_catena()
    }

    /// Puts `key = value` pairs, each in its own revision. Returns the last revision.
    pub(crate) async fn puts(&self, pairs: &[(&'static str, &'static str)]) -> Result<i64> {
        let mut revision = self.client.revision().await?;
        for (key, value) in pairs {
            revision = revision_of(&self.client.put(*key, *value).await?.header);
        }
        Ok(revision)
    }

    /// Waits until the cluster accepts membership changes. etcd requires that every voter has been
    /// connected for 5 s.
    pub(crate) async fn wait_until_members_can_change(&self) -> Result<()> {
        let probe = pb::MemberAddRequest {
            peer_urls: vec![self.cluster.members[0].peer_url()],
            is_learner: true,
        };
        wait_until("the cluster is healthy", CONNECTED_WITHIN, async || {
            let error = self
                .client
                .cluster()
                .member_add(probe.clone())
                .await
                .err()?;
            (error.message() == errors::PEER_URL_EXISTS.text).then_some(())
        })
        .await
    }
}

/// The revision in the header of a response.
pub(crate) fn revision_of(header: &Option<pb::ResponseHeader>) -> i64 {
    header.as_ref().map_or(0, |header| header.revision)
}

/// Checks that the result is this error, with its code and exact text.
pub(crate) fn ensure_error<T: Debug>(result: Result<T, Status>, error: ApiError) -> Result<()> {
    match result {
        Ok(response) => anyhow::bail!("no error {:?} but {response:?}", error.text),
        Err(status) => {
            let (code, text) = (status.code(), status.message());
            ensure!(
                (code, text) == (error.code, error.text),
                "{code:?} {text:?} instead of {:?} {:?}",
                error.code,
                error.text
            );
            Ok(())
        }
    }
}
