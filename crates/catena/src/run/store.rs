//! The store that the registry uses: an embedded member, or remote endpoints.

use std::{path::PathBuf, sync::Arc};

use anyhow::{Result, anyhow, ensure};
use catena_app::module::Host;
use catena_backup::Snapshots;
use catena_client::{Kv, Remote};
use catena_console::StatusSource;
use catena_member_cli::heal::Healer;
use catena_server::{Member, ServerConfig, StopReason};
use futures_util::FutureExt;

use super::settings::StoreSettings;
use crate::{config::TlsFlags, remote_store::RemoteStore, server};

/// The store of a process.
pub(crate) enum Store {
    /// A store member in this process.
    Embedded {
        member: Box<Member>,
        config: Box<ServerConfig>,
        tls: Box<TlsFlags>,
        wal_dir: Option<PathBuf>,
        healer: Option<Box<Healer>>,
    },
    /// A store in other processes, and its client.
    Remote(RemoteStore, Box<Remote>),
}

impl Store {
    /// Opens the store. A remote store need not answer yet, and an embedded member need not have
    /// found the others.
    pub(crate) async fn open(settings: StoreSettings) -> Result<(Self, Arc<dyn Kv>)> {
        match settings {
            StoreSettings::Embedded(mut settings) => {
                let discovered = server::discover_members(&mut settings).await;
                discovered.map_err(|error| anyhow!(error))?;

                let config = Box::new(settings.server.clone());
                let tls = Box::new(settings.tls.clone());
                let wal_dir = settings.options.recovery.wal_dir.clone();
                let healer = Healer::of(&settings).map(Box::new);
                let has_compaction_flags = settings.has_compaction_flags;
                match server::start(*settings).await {
                    Ok(mut member) => {
                        if !has_compaction_flags {
                            member.compact_near_quota();
                        }

                        let (kv, member) = (member.kv(), Box::new(member));
                        Ok((
                            Self::Embedded {
                                member,
                                config,
                                tls,
                                wal_dir,
                                healer,
                            },
                            kv,
                        ))
                    }
                    Err(failure) => Err(anyhow!(
                        "{}",
                        server::failure_message(failure, &config, &tls, wal_dir.as_deref()).await
                    )),
                }
            }
            StoreSettings::Remote(store) => {
                let kv = store.connect()?;
                Ok((Self::Remote(store, Box::new(kv.clone())), Arc::new(kv)))
            }
        }
    }

    /// Opens a store that is already running. `what` says in the error message who needs it.
    pub(crate) async fn open_running(
        settings: &StoreSettings,
        what: &str,
    ) -> Result<(Self, Arc<dyn Kv>)> {
        ensure!(
            matches!(settings, StoreSettings::Remote(_)),
            "{what} needs a running store, and --registry embedded would start one in the process: use --registry etcd and set --endpoints to the address of the running store"
        );
        Self::open(settings.clone()).await
    }

    /// Gives the console and the backup service their access to the members.
    pub(super) fn pass_to(&self, host: &Host) {
        match self {
            Self::Embedded { member, .. } => {
                host.pass(StatusSource::Embedded(member.status_reader().into()));
                host.pass(Snapshots::Embedded(member.snapshot_reader().into()));
            }
            Self::Remote(_, client) => {
                host.pass(StatusSource::Remote(Remote::clone(client)));
                host.pass(Snapshots::Remote(client.clone()));
            }
        }
    }

    /// The address of the store, for messages.
    pub(crate) fn address(&self) -> String {
        match self {
            Self::Embedded { member, config, .. } if config.advertise_client.is_empty() => {
                let addresses = member.client_addrs().iter();
                let urls: Vec<String> = addresses
                    .map(|address| format!("http://{address}"))
                    .collect();
                urls.join(",")
            }
            Self::Embedded { config, .. } => config.advertise_client.join(","),
            Self::Remote(store, _) => store.to_string(),
        }
    }

    /// Whether the store is a member in this process.
    pub(crate) fn is_embedded(&self) -> bool {
        matches!(self, Self::Embedded { .. })
    }

    /// Whether an embedded member has stopped already.
    pub(super) fn has_stopped(&self) -> bool {
        matches!(self, Self::Embedded { member, .. } if member.stopped().now_or_never().is_some())
    }

    /// Completes when an embedded member serves clients; at once for a remote store.
    pub(crate) async fn ready(&self) {
        match self {
            Self::Embedded { member, .. } => member.ready().await,
            Self::Remote(..) => {}
        }
    }

    /// Completes when an embedded member has stopped. As in etcd, a member that was removed from
    /// its cluster counts as success.
    pub(crate) async fn member_stopped(&self) -> Result<()> {
        let Self::Embedded {
            member,
            config,
            tls,
            wal_dir,
            ..
        } = self
        else {
            return std::future::pending().await;
        };

        match member.stopped().await {
            StopReason::Asked => Ok(()),
            reason @ StopReason::Removed => {
                tracing::warn!("{reason}");
                tracing::warn!("the data-dir used by this member must be removed");
                Ok(())
            }
            StopReason::Failed { why, remedy } => {
                let next = server::advice_for(remedy, config, tls, wal_dir.as_deref()).await;
                let next = next.map(|next| format!(": {next}")).unwrap_or_default();
                Err(anyhow!("{why}{next}").context("the member stopped after an error"))
            }
        }
    }

    /// Stops an embedded member. If it has failed and can heal, the process starts again.
    pub(crate) async fn stop(self) {
        match self {
            Self::Embedded { member, healer, .. } => {
                let reason = member.stopped().now_or_never();
                member.stop().await;
                if let (Some(healer), Some(reason)) = (healer, reason) {
                    healer.restart_if_curable(&reason).await;
                }
            }
            Self::Remote(..) => {}
        }
    }
}
