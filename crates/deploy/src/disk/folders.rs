//! Creates, updates and retires the folders of a cluster.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use catena_app::auth::AuthSettings;

use super::{
    authority::Authority,
    checks::{self, Check, check_by_program},
    description,
    directory::Directory,
    files::{create_folder, entries, read_if_exists, replace_private_file},
    generated, issued_keys, renewals, variables,
};
use crate::{
    decide::plan::{Folder, Plan},
    model::{
        binary::Binary,
        description::Description,
        holder::Holder,
        host::Host,
        layout::{ADMIN, AUTH_FILE, CA, FILES, Files, RENEWALS_FILE, SETTINGS_FILE, UNIT_FILE},
    },
};

/// Creates the directory of a new cluster.
pub(crate) fn create(
    path: &Path,
    binary: Binary,
    description: &Description,
    days: u32,
    check: Check,
) -> Result<Directory> {
    create_folder(path, &|temporary| {
        create_folder(&temporary.join(ADMIN), &|admin| fill_admin(admin, days))?;
        let directory = Directory::open(temporary, binary)?;

        let token = format!("catena-{:016x}", rand::random::<u64>());
        let plan = plan(&directory, description.clone(), Some(token))?;
        checks::settings_are_valid(&directory, &plan, check)?;
        write(&directory, &plan, days)?;
        Ok(())
    })?;

    // The variables contain the path of the directory, which was temporary until now.
    let directory = Directory::open(path, binary)?;
    variables::write(&directory, description)?;
    Ok(directory)
}

fn fill_admin(admin: &Path, days: u32) -> Result<()> {
    Authority::create(admin)?.issue(&Holder::root(), admin, days)?;
    let auth = AuthSettings::template("catena").map_err(anyhow::Error::msg)?;
    replace_private_file(admin, AUTH_FILE, &auth)
}

pub(crate) fn plan(
    directory: &Directory,
    description: Description,
    token: Option<String>,
) -> Result<Plan> {
    let shared = shared_files(directory)?;
    Ok(Plan::new(&directory.path, &shared, description, token)?)
}

/// A plan that undoes no change by hand, and with which all machines can start.
pub(crate) fn checked_plan(
    directory: &Directory,
    description: Description,
    token: Option<String>,
) -> Result<Plan> {
    let plan = plan(directory, description, token)?;
    checks::nothing_is_edited(directory, &plan)?;
    checks::access_rules_add_no_hole(directory, &plan)?;
    checks::settings_are_valid(directory, &plan, check_by_program)?;
    Ok(plan)
}

/// The files that are the same on all machines.
fn shared_files(directory: &Directory) -> Result<Files> {
    let mut files = Files::from([(AUTH_FILE.to_owned(), directory.read(AUTH_FILE)?)]);
    let member = Holder::Member(String::new());
    let own = [
        UNIT_FILE,
        SETTINGS_FILE,
        CA,
        RENEWALS_FILE,
        member.certificate_file(),
        member.key_file(),
    ];

    let parent = directory.path.join(FILES);
    for name in entries(&parent, |_| true)? {
        let path = parent.join(&name);
        let text = read_if_exists(&path)?.with_context(|| format!("{path:?} is a broken link"))?;
        ensure!(
            !own.contains(&name.as_str()) && !files.contains_key(&name),
            "{} has the name of a file that each machine has already: rename it",
            path.display()
        );
        files.insert(name, text);
    }
    Ok(files)
}

/// Writes the description and all folders. Returns the folders that must be copied.
pub(crate) fn write<'a>(
    directory: &Directory,
    plan: &'a Plan,
    days: u32,
) -> Result<Vec<&'a Folder>> {
    description::save(directory, &plan.description, plan.token.as_deref())?;

    let mut changed = Vec::new();
    for folder in &plan.folders {
        if !folder.path.exists() {
            create_folder(&folder.path, &|path| directory.fill(folder, path, days))?;
            changed.push(folder);
        } else if generated::write(&folder.path, &folder.files)? {
            changed.push(folder);
        }
    }

    renewals::write(directory, &plan.description)?;
    Ok(changed)
}

/// Returns the new folder.
pub(crate) fn add_client(directory: &Directory, name: &str, days: u32) -> Result<PathBuf> {
    let client = directory.client(name)?;
    let folder = client.folder.clone();

    create_folder(&folder, &|path| directory.issue(&client.holder, path, days))?;
    issued_keys::record(directory, &[client])?;
    Ok(folder)
}

/// Moves the folder of a machine, if it has one, to `removed`, and locks its key out. The folder is
/// not deleted, because a machine that runs in its folder has its data there.
pub(crate) fn retire(directory: &Directory, host: &Host) -> Result<()> {
    let folder = directory.machine_folder(host);
    issued_keys::record(directory, &[directory.machine(host)])?;
    renewals::lock_out(directory, |other| other == folder)?;

    if folder.exists() {
        let parent = directory.path.join("removed");
        let name = format!("{}-{}", host.member_name(), catena_util::now_ms());
        let context = || format!("cannot move {}", folder.display());
        fs::create_dir_all(&parent).with_context(context)?;
        fs::rename(&folder, parent.join(name)).with_context(context)?;
    }
    Ok(())
}
