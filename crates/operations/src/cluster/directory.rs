//! [`Directory`]: the folders of the administrator, the machines and the clients.

use std::{
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use catena_app::auth::AuthSettings;
use catena_member_cli::{
    files::{PRIVATE, write_file},
    remote_store::{RemoteStore, TlsFiles},
    server::shell_quoted,
};

use super::{
    authority::{Authority, CA, Holder, ROOT},
    files::{client_variables, create_folder, replace_file},
    host::{self, Host},
    machine::{self, AUTH_FILE, CLIENT_PORT, InitialCluster, SETTINGS_FILE, UNIT, UNIT_FILE},
};

pub(super) const ADMIN: &str = "admin";
const MACHINES: &str = "machines";
const CLIENTS: &str = "clients";

/// The file with the administrator's variables.
pub(super) const ENV_FILE: &str = "env";

/// The limit of a common name (RFC 5280).
const CLIENT_NAME_BYTES_MAX: usize = 64;

/// The directory of a cluster.
pub(super) struct Directory {
    path: PathBuf,
    authority: Authority,
}

impl Directory {
    /// Creates the directory of a new cluster.
    pub(super) fn create(path: &Path, hosts: &[Host], days: u32) -> Result<Self> {
        host::check_cluster(hosts)?;
        let cluster = InitialCluster {
            members: hosts.iter().map(machine::entry).collect(),
            token: Some(format!("catena-{:016x}", rand::random::<u64>())),
        };
        let endpoints = shell_quoted(endpoints(hosts));
        let variables = format!(
            "export ETCDCTL_ENDPOINTS={endpoints} CATENA_ENDPOINTS={endpoints}\n{}",
            client_variables(&path.join(ADMIN))?
        );
        create_folder(path, &|path| {
            create_folder(&path.join(ADMIN), &|admin| {
                Authority::create(admin)?.issue(&root(), admin, days)?;
                let auth = AuthSettings::template("catena").map_err(anyhow::Error::msg)?;
                write_file(admin, AUTH_FILE, &auth, PRIVATE)?;
                replace_file(admin, ENV_FILE, &variables)
            })?;
            let directory = Self::open(path)?;
            let add = |host| directory.add_machine(host, &cluster, days);
            hosts.iter().try_for_each(add)
        })?;
        Self::open(path)
    }

    pub(super) fn open(path: &Path) -> Result<Self> {
        let authority = Authority::open(&path.join(ADMIN)).with_context(|| {
            let path = path.display();
            format!("--dir {path} must be a directory from `catena cluster init`")
        })?;
        let path = path.to_owned();
        Ok(Self { path, authority })
    }

    pub(super) fn machine_folder(&self, host: &Host) -> PathBuf {
        self.path.join(MACHINES).join(host.member_name())
    }

    pub(super) fn hosts(&self) -> Result<Vec<Host>> {
        let parse = |name: &String| {
            let folder = self.path.join(MACHINES).join(name);
            Host::from_member_name(name)
                .with_context(|| format!("{} is not the folder of a machine", folder.display()))
        };
        self.folders(MACHINES)?.iter().map(parse).collect()
    }

    /// The running cluster, as the administrator connects to it.
    pub(super) fn store(&self) -> Result<RemoteStore> {
        let [cacert, cert, key] = [CA, root().certificate_file(), root().key_file()]
            .map(|name| self.path.join(ADMIN).join(name).display().to_string());
        let files = TlsFiles {
            cacert,
            cert,
            key,
            ..TlsFiles::default()
        };
        let (hosts, path) = (self.hosts()?, self.path.display());
        ensure!(!hosts.is_empty(), "{path}/{MACHINES} has no machine");
        RemoteStore::new(&endpoints(&hosts), files)
    }

    /// Fails if the files for the folder of a machine are missing or do not belong together.
    pub(super) fn check_admin_files(&self) -> Result<()> {
        self.read(AUTH_FILE)?;
        let admin = self.path.join(ADMIN);
        self.authority.certify(&root(), &admin, 1).map(drop)
    }

    pub(super) fn add_machine(
        &self,
        host: &Host,
        cluster: &InitialCluster,
        days: u32,
    ) -> Result<()> {
        create_folder(&self.machine_folder(host), &|folder| {
            self.issue(&Holder::Member(host.to_string()), folder, days)?;
            write_file(folder, AUTH_FILE, &self.read(AUTH_FILE)?, PRIVATE)?;
            replace_file(folder, SETTINGS_FILE, &machine::settings(host, cluster))?;
            replace_file(folder, UNIT_FILE, UNIT)
        })
    }

    /// Returns the new folder.
    pub(super) fn add_client(&self, name: &str, days: u32) -> Result<PathBuf> {
        check_client_name(name)?;
        let (path, holder) = (self.client_folder(name), Holder::Client(name.to_owned()));
        create_folder(&path, &|folder| self.issue(&holder, folder, days))?;
        Ok(path)
    }

    /// Replaces all certificates, and returns their paths. If a key cannot be used, nothing changes.
    ///
    /// The keys stay the same. So a machine needs only one new file, which is not a secret.
    pub(super) fn renew(&self, days: u32) -> Result<Vec<PathBuf>> {
        let mut holders = vec![(root(), self.path.join(ADMIN))];
        for host in self.hosts()? {
            holders.push((Holder::Member(host.to_string()), self.machine_folder(&host)));
        }
        for name in self.folders(CLIENTS)? {
            check_client_name(&name)?;
            holders.push((Holder::Client(name.clone()), self.client_folder(&name)));
        }
        let mut certificates = Vec::new();
        for (holder, folder) in &holders {
            certificates.push(self.authority.certify(holder, folder, days)?);
        }
        let mut paths = Vec::new();
        for ((holder, folder), certificate) in holders.iter().zip(&certificates) {
            replace_file(folder, holder.certificate_file(), certificate)?;
            paths.push(folder.join(holder.certificate_file()));
        }
        Ok(paths)
    }

    fn client_folder(&self, name: &str) -> PathBuf {
        self.path.join(CLIENTS).join(name)
    }

    fn issue(&self, holder: &Holder, folder: &Path, days: u32) -> Result<()> {
        self.authority.issue(holder, folder, days)?;
        replace_file(folder, CA, &self.read(CA)?)
    }

    /// Reads a file of the administrator.
    fn read(&self, name: &str) -> Result<String> {
        let path = self.path.join(ADMIN).join(name);
        fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
    }

    /// The sorted names of the folders in `parent`, without hidden ones.
    fn folders(&self, parent: &str) -> Result<Vec<String>> {
        let path = self.path.join(parent);
        let context = || format!("cannot read {}", path.display());
        let entries = match fs::read_dir(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.with_context(context)?,
        };
        let mut names = Vec::new();
        for entry in entries {
            let entry = entry.with_context(context)?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if !name.starts_with('.') && entry.path().is_dir() {
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    }
}

fn root() -> Holder {
    Holder::Client(ROOT.to_owned())
}

fn endpoints(hosts: &[Host]) -> String {
    let urls: Vec<String> = hosts.iter().map(|host| host.url(CLIENT_PORT)).collect();
    urls.join(",")
}

fn check_client_name(name: &str) -> Result<()> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-~".contains(c);
    ensure!(
        name.starts_with(|c: char| c.is_ascii_alphanumeric())
            && name.len() <= CLIENT_NAME_BYTES_MAX
            && name.chars().all(is_allowed),
        "invalid name of a client {name:?}: expected up to {CLIENT_NAME_BYTES_MAX} ASCII letters, digits, `.`, `_`, `-` and `~`, beginning with a letter or a digit"
    );
    ensure!(
        name != ROOT,
        "the certificate of {ROOT} is in the folder {ADMIN}: choose another name"
    );
    Ok(())
}
