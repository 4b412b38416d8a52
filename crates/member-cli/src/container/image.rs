//! [`Image`]: which image this process runs in.

use std::{env, path::absolute};

use anyhow::{Result, ensure};
use tracing::warn;

use super::{bitnami, data_dir, volumes::Volumes};
use crate::{
    config::{FlagValues, Notice, ServerSettings, parse_initial_cluster},
    server::open_ports::is_reachable,
};

/// The Dockerfiles set it.
const VARIABLE: &str = "IN_CATENA_IMAGE";

/// The source of a default, for `catena config explain`.
pub(super) const ORIGIN: &str = "the image";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Image {
    /// `cluster/Dockerfile`.
    Catena,
    /// `cluster/etcd.Dockerfile`, which replaces etcd's own image and Bitnami's.
    Etcd,
}

/// Whether this process runs in a container, also one of another image.
pub fn is_inside() -> bool {
    Image::current().is_some() || std::process::id() == 1
}

impl Image {
    pub(crate) fn current() -> Option<Self> {
        match env::var(VARIABLE).as_deref() {
            Ok("catena") => Some(Self::Catena),
            Ok("etcd") => Some(Self::Etcd),
            _ => None,
        }
    }

    /// The configuration file that applies although no setting names it.
    pub(crate) fn config_file(self) -> Option<String> {
        bitnami::config_file().filter(|_| self == Self::Etcd)
    }

    /// Adds the defaults of the image. Fails if an empty store would hide an existing one.
    pub(crate) fn complete(self, values: &mut FlagValues) -> Result<()> {
        if self == Self::Etcd {
            bitnami::complete(values)?;
        }

        let volumes = Volumes::read();
        let given = values.text("data-dir");
        if !given.is_empty() {
            return data_dir::check(&absolute(given)?, &volumes);
        }

        let name = values.text("name");
        let cluster = parse_initial_cluster(values.text("initial-cluster"));
        let member = data_dir::Member {
            name,
            default_dir: match self {
                Self::Catena => absolute(format!("{name}.etcd"))?,
                Self::Etcd => bitnami::DATA_DIR.into(),
            },
            is_alone: cluster.len() <= 1,
        };
        let chosen = data_dir::choose(&member, &volumes)?;
        values.set_default("data-dir", &chosen.to_string_lossy(), ORIGIN);
        Ok(())
    }
}

/// Fails if the member of `catena run` would hide a store. It keeps its own place, beside the files of its services.
pub fn check_member_of_services(
    ServerSettings {
        server, notices, ..
    }: &ServerSettings,
) -> Result<()> {
    if Image::current().is_none() {
        return Ok(());
    }

    let volumes = Volumes::read();
    let member = data_dir::Member {
        name: &server.name,
        default_dir: absolute(&server.data_dir)?,
        is_alone: server.initial_cluster.len() <= 1,
    };
    if notices
        .iter()
        .any(|notice| matches!(notice, Notice::DefaultDataDir { .. }))
    {
        let found = data_dir::choose(&member, &volumes)?;
        ensure!(
            found == member.default_dir || !found.exists(),
            "there is a store in {}: set --data-dir",
            found.display()
        );
    }
    data_dir::check(&member.default_dir, &volumes)
}

/// Warns if nobody outside the container can reach the member, or if its data ends with the container.
pub fn warn_about_settings(ServerSettings { server, tls, .. }: &ServerSettings) {
    let mut urls = server.listen_client.iter().chain(&tls.urls.listen_client);
    if is_inside() && !urls.any(is_reachable) {
        warn!(
            next = "set --listen-client-urls http://0.0.0.0:2379, and --advertise-client-urls to the URL that clients use",
            "the member listens only on the loopback address of its container, so published ports and other containers do not reach it"
        );
    }

    if Image::current().is_some()
        && let Ok(data_dir) = absolute(&server.data_dir)
        && !Volumes::read().keeps(&data_dir)
    {
        warn!(
            data_dir = %data_dir.display(),
            next = "mount a volume there, or set --data-dir to a folder in your volume",
            "the data directory is in no named volume or mounted folder, so a new container may start empty"
        );
    }
}
