//! [`Healer`]: the steps of healing before, during and after the run of a member.

use std::{collections::BTreeSet, sync::OnceLock, time::Duration};

use anyhow::{Context, Result, bail};
use catena_api::etcd::etcdserverpb as pb;
use catena_client::cadence;
use catena_raft::{
    Node, Place, PlaceRequest,
    founding::{self, Standing},
    id,
    identity::{self, Identity},
    transport::{self, rejoin::WaitingMember},
};
use catena_runtime::{Runtime, SystemDisk};
use catena_server::{InitialState, Member, MemberOptions, Remedy, ServerConfig, StopReason};
use catena_telemetry::metrics::write_samples;
use tracing::{error, warn};

use super::{
    Marker,
    admission::{Founder, Situation},
    diagnosis::{Cause, Contents, Damage},
    directory::{self, Directory},
    error::CannotHeal,
    marker::Founding,
    wait::{Admission, Applicant, DISCOVER_TIMEOUT},
};
use crate::{
    config::{ServerSettings, TlsFlags},
    shutdown,
};

/// How often a running member looks at its alarms and at the list of members.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// After this many checks, a pod looks whether someone has deleted or replaced its ConfigMap.
const CHECKS_PER_MARKER_READ: u64 = 10;

/// The pause after the marker could not be written.
const MARKER_RETRY_PAUSE: Duration = Duration::from_secs(30);

/// With one election timeout added, the longest pause between two calls of a cluster to a member that
/// is down.
const CALL_PAUSE_MAX: Duration = Duration::from_secs(2);

/// Heals one member.
#[derive(Clone, Debug)]
pub struct Healer {
    config: ServerConfig,
    directory: Directory,
    marker: Marker,
    tls: TlsFlags,
    /// Why the member has replaced itself in this start.
    healing_cause: OnceLock<String>,
}

impl Healer {
    /// `None` without `--auto-heal`.
    pub fn of(settings: &ServerSettings) -> Option<Self> {
        let path = settings.server.data_dir.clone();
        let wal_dir = settings.options.recovery.wal_dir.clone();
        Some(Self {
            marker: settings.marker.clone()?,
            directory: Directory {
                wal_dir: wal_dir.filter(|dir| !dir.starts_with(path.join("member"))),
                path,
            },
            config: settings.server.clone(),
            tls: settings.tls.clone(),
            healing_cause: OnceLock::new(),
        })
    }

    /// Completes when the data directory has an identity with which the member may start.
    pub(crate) async fn prepare(&self, options: &MemberOptions) -> Result<()> {
        self.marker.check()?;

        let mut contents = self.directory.inspect()?;
        if let Ok(Some(own)) = identity::read(&SystemDisk, &self.directory.path)
            && self.marker.is_retired(own.cluster_id).await
        {
            let ids = (own.cluster_id, own.member_id);
            contents = Contents::Damaged(Damage::new(Cause::RetiredCluster, Some(ids)));
        }

        match contents {
            Contents::Present => Ok(()),
            Contents::Empty => self.obtain_identity(options, None).await,
            Contents::Damaged(damage) => {
                let obtained = self.obtain_identity(options, Some(&damage)).await;
                obtained.with_context(|| format!("{}; the member cannot heal", damage.cause))
            }
        }
    }

    async fn obtain_identity(
        &self,
        options: &MemberOptions,
        damage: Option<&Damage>,
    ) -> Result<()> {
        let probes = catena_server::listen_for_probes(&self.config, options).await?;
        tokio::select! {
            outcome = self.found_or_join(options, damage) => outcome,
            () = probes => unreachable!("it never completes"),
        }
    }

    async fn found_or_join(&self, options: &MemberOptions, damage: Option<&Damage>) -> Result<()> {
        self.directory.check_fitness()?;
        let _lock = directory::lock(&self.directory.path)?;

        let applicant = Applicant {
            situation: self.situation(damage).await?,
            data_dir: &self.directory.path,
            tls: &options.tls.peer,
            election: self.config.election,
            is_empty: damage.is_none(),
            log_owner: damage.and_then(Damage::log_owner),
            request: PlaceRequest {
                peer_urls: self.config.advertise_peer.clone(),
                new_id: Runtime::system().random.next_u64(),
                old_ids: damage.and_then(|damage| damage.ids),
            },
        };

        // The probes have the metrics ports.
        let mut config = self.config.clone();
        config.listen_metrics.clear();
        let waiting = WaitingMember::from(applicant.situation.standing());
        let answering =
            catena_server::listen_while_waiting(&config, options, waiting.clone()).await?;
        let admission = tokio::select! {
            admission = self.wait_for_admission(&applicant, &waiting) => admission?,
            () = answering => unreachable!("it never completes"),
        };

        match admission {
            Admission::Founder(own, others) => {
                founding::settle(&SystemDisk, &self.directory.path, &own, &others)?;
                self.marker
                    .record_founding(&self.config.token, own.cluster_id)
                    .await
            }
            Admission::Granted(place) => self.take_place(place, damage),
            Admission::DataAppeared => Ok(()),
        }
    }

    async fn situation(&self, damage: Option<&Damage>) -> Result<Situation> {
        let founding = self.read_marker().await?;
        let may_found = damage.is_none() && self.config.initial_state == InitialState::New;
        let founder = may_found.then(|| self.as_founder()).transpose()?;

        Ok(Situation {
            name: self.config.name.clone(),
            peer_urls: self.config.advertise_peer.clone(),
            has_marker: founding.is_some(),
            others: self.other_urls(founding),
            founder,
            delete_marker_command: self.marker.delete_command(),
            is_in_stateful_set: matches!(self.marker, Marker::ConfigMap(_)),
        })
    }

    /// The only founder of a cluster has nobody to ask. But its cluster may have grown, so it first
    /// listens for the calls of other members.
    async fn wait_for_admission(
        &self,
        applicant: &Applicant<'_>,
        waiting: &WaitingMember,
    ) -> Result<Admission> {
        if let Standing::Founder(own) = applicant.situation.standing()
            && applicant.situation.others.is_empty()
        {
            tokio::time::sleep(CALL_PAUSE_MAX + self.config.election).await;
            if waiting.is_called() {
                // The next start must not found a cluster either, even if the others are down then.
                self.marker
                    .record_founding(&self.config.token, own.cluster_id)
                    .await?;
                bail!(CannotHeal::ClusterHasGrown);
            }
        }

        applicant.wait().await
    }

    async fn read_marker(&self) -> Result<Option<Founding>> {
        let is_joining = self.config.initial_state == InitialState::Existing;
        let founding = self.marker.read().await?;
        Ok(founding.filter(|founding| is_joining || founding.token == self.config.token))
    }

    fn other_urls(&self, founding: Option<Founding>) -> Vec<String> {
        let initial = self
            .config
            .initial_cluster
            .iter()
            .filter(|(name, _)| *name != self.config.name);
        let mut urls = BTreeSet::from_iter(initial.map(|(_, url)| url.clone()));
        urls.extend(founding.unwrap_or_default().peer_urls);
        urls.retain(|url| !self.config.advertise_peer.contains(url));
        urls.into_iter().collect()
    }

    fn as_founder(&self) -> Result<Founder> {
        let (member_id, all_ids) = catena_server::founder_ids(&self.config)?;
        let incarnation = founding::draw_incarnation(&Runtime::system(), &self.directory.path)?;

        let identity = Identity {
            cluster_id: id::cluster_id(&all_ids),
            member_id,
            incarnation,
        };
        Ok(Founder { identity, all_ids })
    }

    fn take_place(&self, place: Place, damage: Option<&Damage>) -> Result<()> {
        let Place {
            cluster_id,
            member_id,
            is_replacement,
        } = place;
        let has_healed = is_replacement || damage.is_some();
        if has_healed {
            self.directory.record_replacement()?;
        }

        let old_files = if damage.is_some() {
            self.directory
                .move_aside()
                .context("cannot move the old files aside")?
        } else {
            Vec::new()
        };

        let own = Identity {
            cluster_id,
            member_id,
            incarnation: Runtime::system().random.next_u64(),
        };
        founding::settle(&SystemDisk, &self.directory.path, &own, &Default::default())?;

        if has_healed {
            let cause = self.healing_cause.get_or_init(|| match damage {
                Some(damage) => damage.cause.to_string(),
                None => "the data directory was empty".to_owned(),
            });
            warn!(
                cause,
                new_member_id = format!("{member_id:x}"),
                ?old_files,
                "this member has replaced itself, and gets its data from the others"
            );
        }
        Ok(())
    }

    /// Starts the tasks of a running member.
    pub(crate) fn attach(&self, member: &mut Member) {
        if let Some(cause) = self.healing_cause.get() {
            let detail = format!("{cause}; the new id is {:x}", member.id());
            member.auditor()("member-replace", &self.config.name, &detail);
        }

        let healed = self.directory.recent_replacements().pop();
        let keeps_other_history = self.directory.keeps_other_history();
        member.add_metrics(Box::new(move |text| {
            write_samples(
                text,
                "catena_server_keeps_other_history",
                "1 if the member has moved files aside whose data differed from the majority's.",
                keeps_other_history.then_some(([], 1)),
            );
            write_samples(
                text,
                "catena_server_healed_timestamp_seconds",
                "When the member has replaced its lost or damaged data, in seconds since 1970.",
                healed.map(|time| ([], time)),
            );
        }));

        let node = member.node().clone();
        member.run_in_background("own-alarm", Box::pin(stop_when_corrupt(node.clone())));
        member.run_in_background("marker", Box::pin(self.clone().keep_marker(node)));
        if let Marker::ConfigMap(set) = &self.marker {
            set.attach(member);
        }
    }

    async fn keep_marker(self, node: Node) {
        let mut written = None;
        for checks in 1..=u64::MAX {
            if matches!(self.marker, Marker::ConfigMap(_))
                && checks.is_multiple_of(CHECKS_PER_MARKER_READ)
                && matches!(self.marker.read().await, Ok(None))
            {
                written = None;
            }

            let members = node.reader().members();
            let founding = Founding {
                token: self.config.token.clone(),
                cluster_id: node.cluster_id(),
                peer_urls: members
                    .present
                    .values()
                    .flat_map(|member| member.peer_urls.clone())
                    .collect(),
            };

            // A member that catches up passes through old lists, which lack itself.
            if members.present.contains_key(&node.member_id())
                && written.as_ref() != Some(&founding)
            {
                match self.marker.write(&founding).await {
                    Ok(()) => written = Some(founding),
                    Err(error) => {
                        warn!(
                            error = format!("{error:#}"),
                            "cannot record that the cluster exists"
                        );
                        cadence::pause(MARKER_RETRY_PAUSE).await;
                    }
                }
            }
            cadence::pause(CHECK_INTERVAL).await;
        }
    }

    /// Starts the process again if the member has stopped for a reason that healing removes.
    pub async fn restart_if_curable(&self, reason: &StopReason) {
        let cause = match reason {
            StopReason::Failed {
                why,
                remedy: Remedy::Replace,
            } => why,
            StopReason::Removed if self.was_replaced().await => {
                "the id in the data directory was replaced"
            }
            StopReason::Failed { .. } | StopReason::Removed | StopReason::Asked => return,
        };

        warn!(
            cause,
            "the data of this member cannot be used; starting again to heal"
        );

        let error = match self.directory.note_damage(cause) {
            Ok(()) => shutdown::restart().into(),
            Err(error) => error,
        };
        error!(error = format!("{error:#}"), "cannot start again");
    }

    /// Whether the cluster has another id for the URLs of this member, or is about to add one.
    async fn was_replaced(&self) -> bool {
        if matches!(self.marker, Marker::ConfigMap(_)) {
            return true;
        }
        let Ok(Some(old)) = identity::read(&SystemDisk, &self.directory.path) else {
            return false;
        };

        let founding = self.read_marker().await.unwrap_or_default();
        let others = self.other_urls(founding);
        let own = &self.config.advertise_peer;
        let tls = self.tls.peer_client();
        let Ok(cluster) = transport::discover(&others, own, &tls, DISCOVER_TIMEOUT).await else {
            return false;
        };

        cluster
            .member_at(own)
            .is_some_and(|new| new.id != old.member_id)
    }
}

async fn stop_when_corrupt(node: Node) {
    let alarm = pb::AlarmMember {
        member_id: node.member_id(),
        alarm: pb::AlarmType::Corrupt.into(),
    };
    while !node.reader().alarms().contains(&alarm) {
        cadence::pause(CHECK_INTERVAL).await;
    }
    node.stop_as_damaged("the data differs from that of the other members".to_owned());
}
