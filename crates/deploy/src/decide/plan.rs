//! [`Plan`]: the folders of machines and programs that a description yields.
//!
//! A command checks its plan before it changes the running cluster or any file.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};

use crate::{
    decide::machine::{self, AUTH_FILE, SETTINGS_FILE, UNIT, UNIT_FILE},
    disk::authority::{CA, Holder},
    disk::directory::{ADMIN, Directory, Keyholder, PROGRAMS, endpoints},
    disk::files::{create_folder, entries, replace_file},
    disk::generated::{self, Files},
    disk::renewals::{self, RENEWALS_FILE},
    model::description::{DESCRIPTION_FILE, Description, from_toml},
    model::host::Host,
    model::settings::Settings,
};

/// The directory with further files that each machine gets, such as a public certificate.
const FILES: &str = "files";

/// Checks the settings in a folder with all files of a machine.
pub(crate) type Check = fn(&Path) -> Result<()>;

/// The folder of a machine or of a program.
#[derive(Clone, Debug)]
pub(crate) struct Folder {
    pub(crate) path: PathBuf,
    pub(crate) host: Host,
    /// The name of its unit, and of its directory below `/etc`.
    pub(crate) unit: String,
    holders: Vec<Holder>,
    files: Files,
}

impl Folder {
    pub(crate) fn keyholders(&self) -> Vec<Keyholder> {
        self.holders
            .iter()
            .map(|holder| (holder.clone(), self.path.clone()))
            .collect()
    }

    pub(crate) fn is_machine(&self) -> bool {
        self.files.contains_key(SETTINGS_FILE)
    }
}

pub(crate) struct Plan<'a> {
    directory: &'a Directory,
    pub(crate) description: Description,
    token: Option<String>,
    pub(crate) folders: Vec<Folder>,
}

impl<'a> Plan<'a> {
    /// With a token, the machines found a new cluster.
    pub(crate) fn new(
        directory: &'a Directory,
        description: Description,
        token: Option<String>,
    ) -> Result<Self> {
        let (shared, mut folders) = (shared_files(directory)?, Vec::new());
        for host in &description.hosts {
            let overrides = description.overrides(host);
            let settings = machine::settings(&description, host, &overrides, token.as_deref())?;
            let mut files = shared.clone();
            files.insert(
                SETTINGS_FILE.to_owned(),
                machine::settings_file(host, &settings),
            );
            let programs = description.programs.iter();
            let programs = programs.filter(|it| it.host().is_ok_and(|own| own == *host));
            let mut ports = Vec::from_iter(settings.listen_ports());
            for program in programs {
                ports.push((format!("the program {}", program.name), program.port()?));
            }
            check_ports(host, &ports)?;
            for other in description.hosts.iter().filter(|other| *other != host) {
                if let Some(name) = settings.listens_on(other) {
                    anyhow::bail!(
                        "{host} cannot listen on the address of {other}: set {name} for one machine, or to :PORT"
                    );
                }
            }
            folders.push(Folder {
                path: directory.machine_folder(host),
                host: host.clone(),
                unit: UNIT_FILE.trim_end_matches(".service").to_owned(),
                holders: vec![Holder::Member(host.to_string())],
                files,
            });
        }
        let (endpoints, namespace) = (endpoints(&description.hosts), description.namespace());
        let running = match description.hides_unused_services {
            true => machine::running_anywhere(&description)?,
            false => crate::modules::all().to_vec(),
        };
        for program in &description.programs {
            let name = &program.name;
            anyhow::ensure!(
                running
                    .iter()
                    .all(|module| module.registered_name() != name),
                "Catena itself uses the name {name}: choose another one for the program, or remove it from `services` and set hide-unused-services"
            );
            folders.push(Folder {
                path: directory.path.join(PROGRAMS).join(program.folder()?),
                host: program.host()?,
                unit: program.system_name(),
                holders: program.holders(namespace)?,
                files: program.files(
                    &endpoints,
                    namespace,
                    description.renewal_lifetime.is_some(),
                )?,
            });
        }
        Ok(Self {
            directory,
            description,
            token,
            folders,
        })
    }

    /// Fails if a machine could not start with its settings.
    pub(crate) fn check_settings(&self, check: Check) -> Result<()> {
        for folder in self.folders.iter().filter(|folder| folder.is_machine()) {
            let trial = tempfile::tempdir_in(&self.directory.path)?;
            self.fill(folder, trial.path(), 1)?;
            // Users of release 0.3.0 put further files into the folder itself.
            for name in entries(&folder.path, Path::is_file)? {
                let (file, link) = (folder.path.join(&name), trial.path().join(&name));
                if !link.exists() {
                    std::os::unix::fs::symlink(std::path::absolute(file)?, link)?;
                }
            }
            // Files with absolute paths need to exist only on the machine.
            let (host, token) = (&folder.host, self.token.as_deref());
            let mut overrides = self.description.overrides(host);
            overrides.retain(|_, value| !value.as_str().is_some_and(|it| it.starts_with('/')));
            let settings = machine::settings(&self.description, host, &overrides, token)?;
            replace_file(trial.path(), SETTINGS_FILE, &settings.to_toml(""))?;
            check(trial.path()).with_context(|| format!("invalid settings for {host}"))?;
        }
        Ok(())
    }

    /// Fails if a machine would stop using its SQLite files with orders.
    pub(crate) fn check_orders_stay(&self) -> Result<()> {
        for folder in self.folders.iter().filter(|folder| folder.is_machine()) {
            let old = generated::read(&folder.path.join(SETTINGS_FILE))?.unwrap_or_default();
            let has_files = |text: &str| {
                let settings: Settings = from_toml(text).unwrap_or_default();
                settings.get("order.listen").is_some() && settings.get("order.database").is_none()
            };
            let host = &folder.host;
            ensure!(
                !has_files(&old) || has_files(&folder.files[SETTINGS_FILE]),
                "the orders are in SQLite files on {host}, and would stay there. To move them to another machine, \
                 stop {host}, and copy its *.db and *.db-wal files, apart from traces.db. Then, or to begin without orders, add --force"
            );
        }
        Ok(())
    }

    /// Fails if writing would undo a change that was made by hand.
    pub(crate) fn check_edits(&self) -> Result<()> {
        for folder in &self.folders {
            if let Some(path) = generated::edited(&folder.path, &folder.files)?.first() {
                return Err(self.edit_error(path));
            }
        }
        Ok(())
    }

    /// Leaves out the settings files that were edited by hand, and returns why.
    pub(crate) fn spare_edited_settings(&mut self) -> Result<Vec<anyhow::Error>> {
        let mut edited = Vec::new();
        for folder in &self.folders {
            edited.extend(generated::edited(&folder.path, &folder.files)?);
        }
        let spared = |folder: &Folder| edited.contains(&folder.path.join(SETTINGS_FILE));
        if let Some(other) = edited.iter().find(|path| !path.ends_with(SETTINGS_FILE)) {
            return Err(self.edit_error(other));
        }
        self.folders.retain(|folder| !spared(folder));
        Ok(edited.iter().map(|path| self.edit_error(path)).collect())
    }

    fn edit_error(&self, path: &Path) -> anyhow::Error {
        let (root, name) = (&self.directory.path, path.file_name().unwrap_or_default());
        let place = match name.to_string_lossy().as_ref() {
            SETTINGS_FILE => root.join(DESCRIPTION_FILE).display().to_string(),
            AUTH_FILE => root.join(ADMIN).join(name).display().to_string(),
            _ if root.join(FILES).join(name).exists() => {
                root.join(FILES).join(name).display().to_string()
            }
            _ => "`systemctl edit` on the machine".to_owned(),
        };
        anyhow::anyhow!(
            "{} was changed by hand: make the change in {place} instead, delete the file, and run `catena cluster update`",
            path.display()
        )
    }

    /// Writes the description and all folders. Returns the folders that must be copied.
    pub(crate) fn write(&self, days: u32) -> Result<Vec<&Folder>> {
        (self.directory).save(&self.description, self.token.as_deref())?;
        let mut changed = Vec::new();
        for folder in &self.folders {
            if !folder.path.exists() {
                create_folder(&folder.path, &|path| self.fill(folder, path, days))?;
            } else if !generated::write(&folder.path, &folder.files)? {
                continue;
            }
            changed.push(folder);
        }
        renewals::write(self.directory, &self.description)?;
        Ok(changed)
    }

    /// Like [`write`](Self::write), and tells the running machines about new and retired keys.
    pub(crate) async fn write_and_announce(&self, days: u32) -> Result<Vec<&Folder>> {
        let new = self.folders.iter().filter(|folder| !folder.path.exists());
        let new = Vec::from_iter(new.flat_map(Folder::keyholders));
        let changed = self.write(days)?;
        renewals::announce(self.directory, &self.description, &new).await;
        Ok(changed)
    }

    fn fill(&self, folder: &Folder, path: &Path, days: u32) -> Result<()> {
        for holder in &folder.holders {
            self.directory.issue(holder, path, days)?;
        }
        generated::write(path, &folder.files).map(drop)
    }
}

/// The files that are the same on all machines.
fn shared_files(directory: &Directory) -> Result<Files> {
    let mut files = Files::from([
        (AUTH_FILE.to_owned(), directory.read(AUTH_FILE)?),
        (UNIT_FILE.to_owned(), UNIT.to_owned()),
    ]);
    let member = Holder::Member(String::new());
    let own = [
        SETTINGS_FILE,
        CA,
        RENEWALS_FILE,
        member.certificate_file(),
        member.key_file(),
    ];
    let parent = directory.path.join(FILES);
    for name in entries(&parent, |_| true)? {
        let path = parent.join(&name);
        let text = generated::read(&path)?.with_context(|| format!("{path:?} is a broken link"))?;
        ensure!(
            !own.contains(&name.as_str()) && files.insert(name, text).is_none(),
            "{} has the name of a file that each machine has already: rename it",
            path.display()
        );
    }
    Ok(files)
}

fn check_ports(host: &Host, ports: &[(String, u16)]) -> Result<()> {
    for (index, (second, port)) in ports.iter().enumerate() {
        if let Some((first, _)) = ports[..index].iter().find(|it| it.1 == *port && *port != 0) {
            anyhow::bail!("{first} and {second} both use the port {port} on {host}");
        }
    }
    Ok(())
}

/// Has this program read the settings, as it does at its start on the machine.
pub(crate) fn check_by_program(folder: &Path) -> Result<()> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["config", "explain", SETTINGS_FILE]);
    let output = command.env_clear().current_dir(folder).output()?;
    let error = String::from_utf8_lossy(&output.stderr);
    let error = error.trim().trim_start_matches("catena: ");
    // The lines are those of the generated file, which the user does not see.
    let error = error.trim_start_matches(&format!("{SETTINGS_FILE}, "));
    let error = match error.split_once(": ") {
        Some((line, rest)) if line.starts_with("line ") => rest,
        _ => error,
    };
    ensure!(
        output.status.success(),
        error.replace(&format!("{SETTINGS_FILE}: "), "")
    );
    Ok(())
}
