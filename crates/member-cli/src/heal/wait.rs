//! [`Applicant`]: a member without usable data, which waits until it may found or join its cluster.

use std::{path::Path, time::Duration};

use anyhow::Result;
use catena_raft::{
    Place, PlaceError, PlaceRequest,
    founding::{Incarnations, Standing},
    identity::{self, Identity},
    transport::{
        self,
        rejoin::{self, NoAnswer},
    },
};
use catena_runtime::SystemDisk;
use catena_tls::TlsContext;
use catena_util::task::join_all;
use tokio::time::{Instant, sleep};

use super::admission::Situation;
use crate::notify;

/// Timeout for each other member to list the members.
pub(super) const DISCOVER_TIMEOUT: Duration = Duration::from_secs(2);

const ROUND_PAUSE: Duration = Duration::from_millis(500);

/// Members start a little apart, which is not worth a warning. After that, it is repeated seldom.
const FIRST_WARNING: Duration = Duration::from_secs(3);
const WARNING_PAUSE: Duration = Duration::from_secs(30);

pub(super) struct Applicant<'a> {
    pub(super) situation: Situation,
    pub(super) data_dir: &'a Path,
    pub(super) tls: &'a TlsContext,
    pub(super) election: Duration,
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

/// The result of a round without admission.
struct Obstacle {
    refusal: PlaceError,
    standings: Vec<Standing>,
    /// What each other member has said, or why it has not answered.
    details: Vec<String>,
}

impl Applicant<'_> {
    /// Fails only if waiting cannot help.
    pub(super) async fn wait(&self) -> Result<Admission> {
        let situation = &self.situation;
        let mut warn_at = Instant::now() + FIRST_WARNING;

        loop {
            let attempt = self.apply().await;
            if self.is_empty && identity::read(&SystemDisk, self.data_dir)?.is_some() {
                return Ok(Admission::DataAppeared);
            }
            let obstacle = match attempt {
                Ok(admission) => return Ok(admission),
                Err(obstacle) => obstacle,
            };

            let wait = situation.after_refusal(&obstacle.refusal, &obstacle.standings)?;
            if Instant::now() >= warn_at {
                let reason = wait.reason(&obstacle.refusal);
                tracing::warn!(
                    reason,
                    members = obstacle.details.join("; "),
                    next = situation.advice(&wait),
                    "this member has no usable data, and waits"
                );
                notify::send_state(&format!("STATUS=waiting: {reason}"));
                warn_at = Instant::now() + WARNING_PAUSE;
            }

            sleep(ROUND_PAUSE).await;
        }
    }

    async fn apply(&self) -> Result<Admission, Obstacle> {
        let answers = self.ask_standings().await;
        let standings = Vec::from_iter(answers.iter().flatten().copied());
        if let Some((own, others)) = self.situation.may_found(&standings) {
            return Ok(Admission::Founder(own, others));
        }

        // Followers answer `NoQuorum`, which is the lowest refusal, so the leader's answer wins.
        let mut obstacle = Obstacle {
            refusal: PlaceError::NoQuorum,
            standings,
            details: Vec::new(),
        };
        for (url, answer) in self.situation.others.iter().zip(&answers) {
            match self.ask_place(url, answer).await {
                Some(Ok(place)) => return Ok(Admission::Granted(place)),
                Some(Err(refusal)) => obstacle.refusal = refusal.max(obstacle.refusal),
                None => {}
            }
            obstacle.details.push(self.situation.describe(url, answer));
        }
        Err(obstacle)
    }

    async fn ask_standings(&self) -> Vec<Result<Standing, NoAnswer>> {
        let founder = self.situation.founder.as_ref();
        let own_id = founder.map_or(0, |founder| founder.identity.member_id);

        let urls = self.situation.others.iter();
        let questions = urls.map(|url| rejoin::ask_standing(url, self.tls, own_id));
        join_all(Vec::from_iter(questions)).await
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
                rejoin::ask_place(url, self.tls, &self.request, self.election)
                    .await
                    .ok()
            }
            Ok(_) | Err(_) => None,
        }
    }

    /// The leader checks only the id in the data directory. `None` if no member answers.
    async fn has_log_of_another_member(&self) -> Option<bool> {
        let Some(owner) = self.log_owner else {
            return Some(false);
        };
        let own = &self.request.peer_urls;
        let cluster = transport::discover(&self.situation.others, own, self.tls, DISCOVER_TIMEOUT)
            .await
            .ok()?;
        let listed = cluster.members.iter().find(|member| member.id == owner);
        Some(listed.is_some() && listed != cluster.member_at(own))
    }
}
