//! [`Applicant`]: a member without usable data, which waits until it may found or join its cluster.

use std::time::Duration;

use anyhow::{Result, bail};
use catena_raft::{
    Place, PlaceError, PlaceRequest,
    founding::{self, Incarnations, Standing},
    identity::{self, Identity},
    transport::{
        self,
        rejoin::{self, NoAnswer},
    },
};
use catena_runtime::SystemDisk;
use catena_terminal::PROGRAM;
use catena_tls::TlsContext;
use catena_util::task::join_all;
use tokio::time::{Instant, sleep};

use super::{Healer, Marker, healer::DISCOVER_TIMEOUT};
use crate::notify;

const ROUND_PAUSE: Duration = Duration::from_millis(500);

/// Members start a little apart, which is not worth a warning. After that, it is repeated seldom.
const FIRST_WARNING: Duration = Duration::from_secs(3);
const WARNING_PAUSE: Duration = Duration::from_secs(30);

pub(super) struct Applicant<'a> {
    pub(super) healer: &'a Healer,
    pub(super) tls: &'a TlsContext,
    /// The peer URLs of the other members.
    pub(super) others: Vec<String>,
    /// For an empty member of `--initial-cluster-state new`: its first identity, and the ids of all founders.
    pub(super) founder: Option<(Identity, Vec<u64>)>,
    pub(super) has_marker: bool,
    pub(super) is_empty: bool,
    /// The member id in the log directory, if the data directory has another one.
    pub(super) log_owner: Option<u64>,
    pub(super) request: PlaceRequest,
}

pub(super) enum Admission {
    Founder(Identity, Incarnations),
    Granted(Place),
    /// A volume was mounted in the meantime.
    DataAppeared,
}

/// Why a member must wait.
struct Obstacle {
    refusal: PlaceError,
    /// What each other member has said, or why it has not answered.
    details: Vec<String>,
    may_be_first_start: bool,
    /// Whether so many members report the loss of their data that the rest is no quorum.
    is_majority_lost: bool,
}

impl Applicant<'_> {
    pub(super) fn standing(&self) -> Standing {
        match &self.founder {
            Some((own, _)) if !self.has_marker => Standing::Founder(*own),
            Some(_) | None => Standing::Waiting,
        }
    }

    /// Fails only if waiting cannot help.
    pub(super) async fn wait(&self) -> Result<Admission> {
        let mut warn_at = Instant::now() + FIRST_WARNING;
        loop {
            let attempt = self.apply().await;
            if self.is_empty && identity::read(&SystemDisk, &self.healer.directory.path)?.is_some()
            {
                return Ok(Admission::DataAppeared);
            }
            let obstacle = match attempt {
                Ok(admission) => return Ok(admission),
                Err(obstacle) => obstacle,
            };
            let (reason, next) = self.explain(&obstacle)?;
            if Instant::now() >= warn_at {
                tracing::warn!(
                    reason,
                    members = obstacle.details.join("; "),
                    next,
                    "this member has no usable data, and waits"
                );
                notify::send_state(&format!("STATUS=waiting: {reason}"));
                warn_at = Instant::now() + WARNING_PAUSE;
            }
            sleep(ROUND_PAUSE).await;
        }
    }

    async fn apply(&self) -> Result<Admission, Obstacle> {
        let own_id = self.founder.as_ref().map_or(0, |(own, _)| own.member_id);
        let questions = self
            .others
            .iter()
            .map(|url| rejoin::ask_standing(url, self.tls, own_id));
        let answers = join_all(Vec::from_iter(questions)).await;
        let standings = Vec::from_iter(answers.iter().flatten().copied());
        // In Kubernetes, the members share one marker, which the faster founders have just written.
        if let Some((own, founders)) = &self.founder
            && (!self.has_marker || founding::is_recorded(own, &standings))
            && let Some(others) = founding::decide(own, founders, &standings)
        {
            return Ok(Admission::Founder(*own, others));
        }
        let is_founder = |standing: &Standing| matches!(standing, Standing::Founder(_));
        let without_data = 1 + standings
            .iter()
            .filter(|standing| !matches!(standing, Standing::Running(_)))
            .count();
        let mut obstacle = Obstacle {
            is_majority_lost: 2 * without_data > self.others.len(),
            refusal: PlaceError::NoQuorum,
            details: Vec::new(),
            may_be_first_start: is_founder(&self.standing()) && standings.iter().all(is_founder),
        };
        for (url, answer) in self.others.iter().zip(&answers) {
            match self.ask_place(url, answer).await {
                Some(Ok(place)) => return Ok(Admission::Granted(place)),
                Some(Err(refusal)) => obstacle.refusal = refusal.max(obstacle.refusal),
                None => {}
            }
            obstacle.details.push(self.describe(url, answer));
        }
        Err(obstacle)
    }

    async fn ask_place(
        &self,
        url: &str,
        standing: &Result<Standing, NoAnswer>,
    ) -> Option<Result<Place, PlaceError>> {
        match standing {
            Ok(Standing::Running(_)) => {
                if self.has_log_of_another_member().await? {
                    return Some(Err(PlaceError::ForeignFiles));
                }
                rejoin::ask_place(url, self.tls, &self.request).await.ok()
            }
            Err(NoAnswer::OldRelease(_)) if self.is_empty => self.added_place().await.map(Ok),
            Ok(_) | Err(_) => None,
        }
    }

    /// The leader checks only the id in the data directory. `None` if no member answers.
    async fn has_log_of_another_member(&self) -> Option<bool> {
        let Some(owner) = self.log_owner else {
            return Some(false);
        };
        let own = &self.request.peer_urls;
        let cluster = transport::discover(&self.others, own, self.tls, DISCOVER_TIMEOUT)
            .await
            .ok()?;
        let listed = cluster.members.iter().find(|member| member.id == owner);
        Some(listed.is_some() && listed != cluster.member_at(own))
    }

    /// A leader of 0.4.0 grants no places, but a member that was just added can join without one.
    async fn added_place(&self) -> Option<Place> {
        let own = &self.request.peer_urls;
        let cluster = transport::discover(&self.others, own, self.tls, DISCOVER_TIMEOUT)
            .await
            .ok()?;
        let added = cluster
            .member_at(own)
            .filter(|member| member.name.is_empty())?;
        cluster.check_new(added.id).ok()?;
        Some(Place {
            cluster_id: cluster.cluster_id,
            member_id: added.id,
            is_replacement: false,
        })
    }

    fn describe(&self, url: &str, answer: &Result<Standing, NoAnswer>) -> String {
        match (answer, self.standing()) {
            (Ok(Standing::Founder(other)), Standing::Founder(own))
                if other.cluster_id != own.cluster_id =>
            {
                format!("{url} has another --initial-cluster or --initial-cluster-token")
            }
            (Ok(Standing::Founder(_) | Standing::Waiting), _) => {
                format!("{url} has no usable data")
            }
            (Ok(Standing::Running(_)), _) => format!("{url} runs"),
            (Err(error), _) => error.to_string(),
        }
    }

    /// The reason for waiting, and the advice.
    fn explain(&self, obstacle: &Obstacle) -> Result<(String, String)> {
        let (refusal, marker) = (&obstacle.refusal, &self.healer.marker);
        let start_anew = match self.has_marker && self.founder.is_some() {
            true => format!(
                "; to begin with an empty store instead, run `{}` for each member, and restart them",
                marker.delete_command()
            ),
            false => String::new(),
        };
        let next = match refusal {
            _ if self.others.is_empty() => bail!(
                "this member has no usable data, and knows no other member: if the cluster has others, list all members in --initial-cluster; \
                 otherwise restore a backup or a snapshot{start_anew}"
            ),
            PlaceError::NoQuorum if obstacle.may_be_first_start => {
                let reason =
                    "a cluster is founded only when all its first members run and have no data";
                return Ok((reason.to_owned(), "start the other members".to_owned()));
            }
            // The others may work well without this member, so the advice must not be a restore.
            PlaceError::NoQuorum if !obstacle.is_majority_lost => {
                let reason = "this member reaches no leader that has a quorum without it";
                let next = "start the other members, and check that this machine reaches their peer ports (docs/store/recovery.md)";
                return Ok((reason.to_owned(), next.to_owned()));
            }
            PlaceError::NoQuorum if matches!(marker, Marker::ConfigMap(_)) => format!(
                "start the pods that have data. If a majority has lost its volumes, restore a backup, or continue with one pod (docs/store/helm.md){start_anew}"
            ),
            PlaceError::NoQuorum => format!(
                "start the members that have data. If a majority has lost its data, restore a backup, or start one member that has data \
                 with --force-new-cluster, and add the others again (docs/store/recovery.md; after `catena cluster init`, docs/operations/secure-cluster.md){start_anew}"
            ),
            PlaceError::StillRunning => {
                "stop that process, or check the peer URLs of this one".to_owned()
            }
            PlaceError::OtherReplacement(name) => {
                format!("wait; if {name} does not run, start it or remove it")
            }
            PlaceError::NotListed if matches!(marker, Marker::ConfigMap(_)) => {
                "wait until the leader has added the pods before this one".to_owned()
            }
            PlaceError::NotListed => bail!(
                "{refusal}, and a removed member does not heal. To add it, run `{PROGRAM} etcdctl member add {} --peer-urls={}`, or in a \
                 cluster from `catena cluster init`, `catena cluster replace HOST`",
                self.healer.config.name,
                self.request.peer_urls.join(",")
            ),
            PlaceError::ForeignFiles => bail!("{refusal}: check --data-dir and --wal-dir"),
            PlaceError::ForeignCertificate => {
                bail!("{refusal}, so it cannot heal: add that host to the certificate")
            }
        };
        Ok((refusal.to_string(), next))
    }
}
