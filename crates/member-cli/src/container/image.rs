//! [`Image`]: which image this process runs in.

use std::{
    env,
    path::{Path, absolute},
};

use anyhow::{Result, ensure};
use tracing::warn;

use super::{
    bitnami, data_dir,
    real_path::real_path,
    volumes::{Storage, Volumes},
};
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
            return data_dir::check(&real_path(Path::new(given)), &volumes);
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
    data_dir::check(&real_path(&member.default_dir), &volumes)
}

/// Warns if nobody outside the container can reach the member, or if its data ends with the container.
pub fn warn_about_settings(settings: &ServerSettings) {
    let ServerSettings { server, tls, .. } = settings;
    let mut urls = server.listen_client.iter().chain(&tls.urls.listen_client);
    if is_inside() && !urls.any(is_reachable) {
        warn!(
            next = "set --listen-client-urls http://0.0.0.0:2379, and --advertise-client-urls to the URL that clients use",
            "the member listens only on the loopback address of its container, so published ports and other containers do not reach it"
        );
    }

    if Image::current().is_some() {
        warn_about_storage(settings);
    }
}

fn warn_about_storage(settings: &ServerSettings) {
    let has_config_file = settings
        .notices
        .iter()
        .any(|notice| matches!(notice, Notice::ConfigFile { .. }));
    let advice = |name: &str| {
        let setting = if has_config_file {
            format!("{name} in the configuration file")
        } else {
            format!("--{name}")
        };
        format!("mount a volume there, or set {setting} to a folder in your volume")
    };

    // The store is in `member`, which can be a link or a mount point itself.
    let volumes = Volumes::read();
    let data_dir = real_path(&settings.server.data_dir);
    let data_problem = problem_of(volumes.storage_of(&data_dir.join("member")));
    if let Some(problem) = data_problem {
        warn!(
            data_dir = %data_dir.display(),
            next = advice("data-dir").as_str(),
            "the data directory is {problem}, so a new container may start empty"
        );
    }

    let default_wal_dir = data_dir.join("member/wal");
    let wal_dir = settings.options.recovery.wal_dir.as_deref();
    let wal_dir = real_path(wal_dir.unwrap_or(&default_wal_dir));
    let is_reported = data_problem.is_some() && wal_dir.starts_with(&data_dir);
    if !is_reported && let Some(problem) = problem_of(volumes.storage_of(&wal_dir)) {
        warn!(
            wal_dir = %wal_dir.display(),
            next = advice("wal-dir").as_str(),
            "the write-ahead log is {problem}, so a new container may lack it; a member does not start without its log"
        );
    }
}

fn problem_of(storage: Storage) -> Option<&'static str> {
    match storage {
        Storage::Volume => None,
        Storage::Container => Some("in no named volume or mounted folder"),
        Storage::Memory => Some("in memory (tmpfs)"),
    }
}
