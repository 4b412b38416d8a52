//! [`Directory`]: the open directory of a cluster, and the owners of the keys in it.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use catena_member_cli::remote_store::{RemoteStore, TlsFiles};

use super::{
    authority::Authority,
    files::{entries, replace_file},
    generated,
};
use crate::{
    decide::plan::Folder,
    model::{
        binary::Binary,
        description::Description,
        holder::{Holder, Keyholder},
        host::{Host, endpoints},
        layout::{ADMIN, CA, CLIENTS, MACHINES, machine_folder},
    },
};

/// The directory of a cluster. Only one process has it open at a time.
pub(crate) struct Directory {
    pub(crate) path: PathBuf,
    pub(crate) authority: Authority,
    pub(crate) binary: Binary,
    _lock: File,
}

impl Directory {
    pub(crate) fn open(path: &Path, binary: Binary) -> Result<Self> {
        let shown = path.display();
        let authority = Authority::open(&path.join(ADMIN)).with_context(|| {
            format!("--dir {shown} must be a directory from `catena cluster init`")
        })?;

        let lock = File::open(path).with_context(|| format!("cannot open {shown}"))?;
        // Some network file systems have no locks.
        if let Err(fs::TryLockError::WouldBlock) = lock.try_lock() {
            bail!("another `catena cluster` command is using {shown}");
        }

        Ok(Self {
            path: path.to_owned(),
            authority,
            binary,
            _lock: lock,
        })
    }

    pub(crate) fn admin(&self) -> PathBuf {
        self.path.join(ADMIN)
    }

    pub(crate) fn machine_folder(&self, host: &Host) -> PathBuf {
        machine_folder(&self.path, host)
    }

    pub(crate) fn has_folder(&self, host: &Host) -> bool {
        self.machine_folder(host).exists()
    }

    pub(crate) fn hosts_with_folders(&self) -> Result<Vec<Host>> {
        let parent = &self.path.join(MACHINES);
        let parse = |name: &String| {
            let folder = parent.join(name);
            Host::from_member_name(name)
                .with_context(|| format!("{} is not the folder of a machine", folder.display()))
        };
        entries(parent, Path::is_dir)?.iter().map(parse).collect()
    }

    /// The cluster at these hosts, as the administrator connects to it.
    pub(crate) fn store(&self, hosts: &[Host]) -> Result<RemoteStore> {
        let path = |name| self.admin().join(name).display().to_string();
        let files = TlsFiles {
            cacert: path(CA),
            cert: path(Holder::root().certificate_file()),
            key: path(Holder::root().key_file()),
            ..TlsFiles::default()
        };
        RemoteStore::new(&endpoints(hosts), files)
    }

    pub(crate) fn client(&self, name: &str) -> Result<Keyholder> {
        let folder = self.path.join(CLIENTS).join(name);
        Ok(Holder::client(name)?.in_folder(folder))
    }

    /// The clients that have folders, and `root`.
    pub(crate) fn clients(&self) -> Result<Vec<Keyholder>> {
        let mut keyholders = vec![Holder::root().in_folder(self.admin())];
        for name in entries(&self.path.join(CLIENTS), Path::is_dir)? {
            keyholders.push(self.client(&name)?);
        }
        Ok(keyholders)
    }

    pub(crate) fn machine(&self, host: &Host) -> Keyholder {
        Holder::Member(host.to_string()).in_folder(self.machine_folder(host))
    }

    /// The machines that have folders.
    pub(crate) fn machines(&self) -> Result<Vec<Keyholder>> {
        let hosts = self.hosts_with_folders()?.into_iter();
        Ok(hosts.map(|host| self.machine(&host)).collect())
    }

    /// The clients and the servers of the programs that have folders.
    pub(crate) fn programs(&self, description: &Description) -> Vec<Keyholder> {
        let mut keyholders = Vec::new();
        for program in &description.programs {
            for holder in program.holders(description.namespace()) {
                keyholders.push(holder.in_folder(program.folder(&self.path)));
            }
        }
        keyholders.retain(|keyholder| keyholder.folder.exists());
        keyholders
    }

    /// Writes a new key, its certificate and the certificate of the authority.
    pub(crate) fn issue(&self, holder: &Holder, folder: &Path, days: u32) -> Result<()> {
        self.authority.issue(holder, folder, days)?;
        replace_file(folder, CA, &self.read(CA)?)
    }

    /// Writes the files of a planned folder, with new keys, to `path`.
    pub(super) fn fill(&self, folder: &Folder, path: &Path, days: u32) -> Result<()> {
        for holder in &folder.holders {
            self.issue(holder, path, days)?;
        }
        generated::write(path, &folder.files)?;
        Ok(())
    }

    /// Reads a file of the administrator.
    pub(crate) fn read(&self, name: &str) -> Result<String> {
        let path = self.admin().join(name);
        fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
    }
}
