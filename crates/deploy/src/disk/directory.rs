//! [`Directory`]: the description, and the folders of the administrator and of the clients.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, anyhow, ensure};
use catena_app::auth::AuthSettings;
use catena_backup::{BUCKET_VARIABLE, IDENTITY_VARIABLE};
use catena_member_cli::{
    files::{PRIVATE, write_file},
    remote_store::{RemoteStore, TlsFiles},
    server::shell_quoted,
};

use crate::{
    decide::machine::{AUTH_FILE, CLIENT_PORT},
    decide::plan::{Check, Plan},
    disk::adopt::adopt,
    disk::authority::{Authority, CA, Holder, ROOT},
    disk::files::{client_variables, create_folder, entries, replace_file},
    disk::generated,
    disk::issued_keys,
    disk::renewals,
    model::description::{DESCRIPTION_FILE, Description},
    model::host::Host,
};
use catena_ctl::AUTH_VARIABLE;

pub(crate) const ADMIN: &str = "admin";
const MACHINES: &str = "machines";
pub(crate) const CLIENTS: &str = "clients";
pub(crate) const PROGRAMS: &str = "programs";

/// The file with the administrator's variables.
pub(crate) const ENV_FILE: &str = "env";

/// The file with the token of a new cluster. It is deleted when the machines change: from then on,
/// a machine without data can join the cluster, but not found another one.
const TOKEN_FILE: &str = "initial-cluster-token";

/// The private key for the backups in the bucket.
pub(crate) const BACKUP_KEY: &str = "backup.key";

/// A copy of the description, with which `admin` alone can bring the cluster back.
const DESCRIPTION_COPY: &str = "cluster.toml.copy";

/// The limit of a common name (RFC 5280).
const CLIENT_NAME_BYTES_MAX: usize = 64;

/// The subject of a certificate, and the folder with its files.
pub(crate) type Keyholder = (Holder, PathBuf);

/// The directory of a cluster. Only one process has it open at a time.
pub(crate) struct Directory {
    pub(crate) path: PathBuf,
    pub(crate) authority: Authority,
    _lock: File,
}

impl Directory {
    /// Creates the directory of a new cluster.
    pub(crate) fn create(
        path: &Path,
        description: &Description,
        days: u32,
        check: Check,
    ) -> Result<Self> {
        create_folder(path, &|path| {
            create_folder(&path.join(ADMIN), &|admin| {
                Authority::create(admin)?.issue(&root(), admin, days)?;
                let auth = AuthSettings::template("catena").map_err(anyhow::Error::msg)?;
                write_file(admin, AUTH_FILE, &auth, PRIVATE)
            })?;
            let token = format!("catena-{:016x}", rand::random::<u64>());
            let directory = Self::open(path)?;
            let plan = Plan::new(&directory, description.clone(), Some(token))?;
            plan.check_settings(check)?;
            plan.write(days).map(drop)
        })?;
        // The variables have the path of the directory.
        let directory = Self::open(path)?;
        directory.write_variables(description)?;
        Ok(directory)
    }

    pub(crate) fn open(path: &Path) -> Result<Self> {
        let shown = path.display();
        let authority = Authority::open(&path.join(ADMIN)).with_context(|| {
            format!("--dir {shown} must be a directory from `catena cluster init`")
        })?;
        let lock = File::open(path).with_context(|| format!("cannot open {shown}"))?;
        // Some network file systems have no locks.
        if let Err(fs::TryLockError::WouldBlock) = lock.try_lock() {
            return Err(anyhow!("another `catena cluster` command is using {shown}"));
        }
        Ok(Self {
            path: path.to_owned(),
            authority,
            _lock: lock,
        })
    }

    /// Reads the description. A directory of release 0.3.0 gets one first.
    pub(crate) fn description(&self) -> Result<Description> {
        let path = self.path.join(DESCRIPTION_FILE);
        let context = || format!("cannot use {}", path.display());
        if path.symlink_metadata().is_err()
            && let Ok(copy) = self.read(DESCRIPTION_COPY)
        {
            write_file(&self.path, DESCRIPTION_FILE, &copy, PRIVATE)?;
        }
        if path.symlink_metadata().is_err() {
            let (description, token) = adopt(self)
                .with_context(|| format!("cannot derive the missing {}", path.display()))?;
            let variables = self.read(ENV_FILE).unwrap_or_default();
            write_file(&self.path.join(ADMIN), "env.old", &variables, PRIVATE)?;
            self.save(&description, token.as_deref())?;
            let path = path.display();
            crate::print(&format!(
                "created {path} from the settings of the machines\n"
            ));
        }
        let text = catena_text::read_file(&path).with_context(context)?;
        Description::parse(text).with_context(context)
    }

    /// The token of a cluster that still has its first machines.
    pub(crate) fn token(&self) -> Result<Option<String>> {
        let text = generated::read(&self.path.join(ADMIN).join(TOKEN_FILE))?;
        Ok(text.map(|text| catena_text::trim(&text).to_owned()))
    }

    pub(crate) fn save(&self, description: &Description, token: Option<&str>) -> Result<()> {
        let admin = self.path.join(ADMIN);
        match (token, self.token()?) {
            (Some(token), _) => replace_file(&admin, TOKEN_FILE, token)?,
            (None, Some(_)) => fs::remove_file(admin.join(TOKEN_FILE))?,
            (None, None) => {}
        }
        let old = catena_text::read_file(self.path.join(DESCRIPTION_FILE));
        if old.ok().as_ref() != Some(&description.text) {
            write_file(&self.path, DESCRIPTION_FILE, &description.text, PRIVATE)?;
        }
        write_file(&admin, DESCRIPTION_COPY, &description.text, PRIVATE)?;
        self.write_variables(description)
    }

    fn write_variables(&self, description: &Description) -> Result<()> {
        let admin = std::path::absolute(self.path.join(ADMIN))?;
        let endpoints = shell_quoted(endpoints(&description.hosts));
        let [ca, auth] = [CA, AUTH_FILE].map(|name| shell_quoted(admin.join(name)));
        let mut text = format!(
            "# `catena cluster update` writes this file again, also after the directory has moved.\n\
             export ETCDCTL_ENDPOINTS={endpoints} CATENA_ENDPOINTS={endpoints}\n{}\
             export CATENA_SERVICES_CA={ca} {AUTH_VARIABLE}={auth}\n",
            client_variables(&admin)?
        );
        if description.namespace() != "default" {
            let namespace = shell_quoted(description.namespace());
            text.push_str(&format!("export CATENA_NAMESPACE={namespace}\n"));
        }
        if let Some(url) = description.bucket() {
            let (url, key) = (shell_quoted(url), shell_quoted(admin.join(BACKUP_KEY)));
            text.push_str(&format!(
                "export {BUCKET_VARIABLE}={url} {IDENTITY_VARIABLE}={key}\n"
            ));
        }
        write_file(&admin, ENV_FILE, &text, PRIVATE)
    }

    pub(crate) fn machine_folder(&self, host: &Host) -> PathBuf {
        self.path.join(MACHINES).join(host.member_name())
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

    /// Moves the folder of a machine, if it has one, to `removed`, and locks its key out. The folder is
    /// not deleted, because a machine that runs in its folder has its data there.
    pub(crate) fn retire(&self, host: &Host) -> Result<()> {
        let (folder, parent) = (self.machine_folder(host), self.path.join("removed"));
        issued_keys::record(self, &[self.machine(host)])?;
        renewals::lock_out(self, |other| other == folder)?;
        if folder.exists() {
            let name = format!("{}-{}", host.member_name(), catena_util::now_ms());
            let moved = fs::create_dir_all(&parent);
            let moved = moved.and_then(|()| fs::rename(&folder, parent.join(name)));
            moved.with_context(|| format!("cannot move {}", folder.display()))?;
        }
        Ok(())
    }

    /// The cluster at these hosts, as the administrator connects to it.
    pub(crate) fn store(&self, hosts: &[Host]) -> Result<RemoteStore> {
        let [cacert, cert, key] = [CA, root().certificate_file(), root().key_file()]
            .map(|name| self.path.join(ADMIN).join(name).display().to_string());
        let files = TlsFiles {
            cacert,
            cert,
            key,
            ..TlsFiles::default()
        };
        RemoteStore::new(&endpoints(hosts), files)
    }

    /// Returns the new folder.
    pub(crate) fn add_client(&self, name: &str, days: u32) -> Result<PathBuf> {
        check_client_name(name)?;
        let path = self.path.join(CLIENTS).join(name);
        let holder = Holder::Client(name.to_owned());
        create_folder(&path, &|folder| self.issue(&holder, folder, days))?;
        issued_keys::record(self, &[(holder, path.clone())])?;
        Ok(path)
    }

    /// The clients that have folders, and `root`.
    pub(crate) fn clients(&self) -> Result<Vec<Keyholder>> {
        let mut holders = vec![(root(), self.path.join(ADMIN))];
        for name in entries(&self.path.join(CLIENTS), Path::is_dir)? {
            check_client_name(&name)?;
            holders.push((
                Holder::Client(name.clone()),
                self.path.join(CLIENTS).join(name),
            ));
        }
        Ok(holders)
    }

    pub(crate) fn machine(&self, host: &Host) -> Keyholder {
        (Holder::Member(host.to_string()), self.machine_folder(host))
    }

    /// The machines that have folders.
    pub(crate) fn machines(&self) -> Result<Vec<Keyholder>> {
        let hosts = self.hosts_with_folders()?.into_iter();
        Ok(hosts.map(|host| self.machine(&host)).collect())
    }

    /// The clients and the servers of the programs that have folders.
    pub(crate) fn programs(&self, description: &Description) -> Result<Vec<Keyholder>> {
        let mut holders = Vec::new();
        for program in &description.programs {
            let folder = self.path.join(PROGRAMS).join(program.folder()?);
            let own = program.holders(description.namespace())?.into_iter();
            holders.extend(own.map(|holder| (holder, folder.clone())));
        }
        holders.retain(|(_, folder)| folder.exists());
        Ok(holders)
    }

    /// Replaces all certificates, and returns their paths. If a key cannot be used, nothing changes.
    ///
    /// The keys stay the same. So a machine needs only one new file, which is not a secret.
    pub(crate) fn renew(&self, days: u32) -> Result<Vec<PathBuf>> {
        let mut holders = [self.clients()?, self.machines()?].concat();
        if self.path.join(PROGRAMS).exists() {
            holders.extend(self.programs(&self.description()?)?);
        }
        let locked_out = renewals::read(self)?.locked_out().clone();
        holders.retain(|holder| {
            !renewals::certificate(holder).is_ok_and(|own| locked_out.contains(&own.key_id))
        });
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

    /// Writes a new key, its certificate and the certificate of the authority.
    pub(crate) fn issue(&self, holder: &Holder, folder: &Path, days: u32) -> Result<()> {
        self.authority.issue(holder, folder, days)?;
        replace_file(folder, CA, &self.read(CA)?)
    }

    /// Reads a file of the administrator.
    pub(crate) fn read(&self, name: &str) -> Result<String> {
        let path = self.path.join(ADMIN).join(name);
        fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
    }
}

pub(crate) fn root() -> Holder {
    Holder::Client(ROOT.to_owned())
}

pub(crate) fn endpoints(hosts: &[Host]) -> String {
    let urls: Vec<String> = hosts.iter().map(|host| host.url(CLIENT_PORT)).collect();
    urls.join(",")
}

pub(crate) fn check_client_name(name: &str) -> Result<()> {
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
