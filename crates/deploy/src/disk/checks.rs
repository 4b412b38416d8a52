//! Checks a plan against the files on disk, and changes none of them.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, bail};
use catena_app::auth::AccessRules;
use catena_middleware::path::holes::{Holes, OpenedBy};
use serde::Deserialize;

use super::{
    directory::Directory,
    files::{entries, read_if_exists, replace_file},
    generated,
};
use crate::{
    decide::plan::Plan,
    model::layout::{AUTH_FILE, DESCRIPTION_FILE, FILES, SETTINGS_FILE},
};

/// Checks the settings in a folder with all files of a machine.
pub(crate) type Check = fn(&Path) -> Result<()>;

/// A generated file that was changed by hand.
#[derive(Debug, thiserror::Error)]
#[error(
    "{path} was changed by hand: make the change in {place} instead, delete the file, \
     and run `catena cluster update`"
)]
pub(crate) struct EditError {
    path: PathBuf,
    place: String,
}

impl EditError {
    fn new(directory: &Directory, path: PathBuf) -> Self {
        let name = path.file_name().unwrap_or_default();
        let shared = directory.path.join(FILES).join(name);
        let place = match name.to_str() {
            Some(SETTINGS_FILE) => directory.path.join(DESCRIPTION_FILE).display().to_string(),
            Some(AUTH_FILE) => directory.admin().join(name).display().to_string(),
            _ if shared.exists() => shared.display().to_string(),
            _ => "`systemctl edit` on the machine".to_owned(),
        };
        Self { path, place }
    }
}

/// Fails if a machine could not start with its settings.
pub(crate) fn settings_are_valid(directory: &Directory, plan: &Plan, check: Check) -> Result<()> {
    for folder in plan.machines() {
        let trial = tempfile::tempdir_in(&directory.path)?;
        directory.fill(folder, trial.path(), 1)?;

        // Users of release 0.3.0 put further files into the folder itself.
        for name in entries(&folder.path, Path::is_file)? {
            let link = trial.path().join(&name);
            if !link.exists() {
                let file = std::path::absolute(folder.path.join(&name))?;
                std::os::unix::fs::symlink(file, link)?;
            }
        }

        let settings = plan.portable_settings(&folder.host);
        replace_file(trial.path(), SETTINGS_FILE, &settings.to_toml(""))?;
        check(trial.path()).with_context(|| format!("invalid settings for {}", folder.host))?;
    }
    Ok(())
}

/// Fails if the access rules have a hole that those of the machines lack. It takes public paths as
/// served; only the gateways can find the other holes that depend on the routes.
pub(crate) fn access_rules_add_no_hole(directory: &Directory, plan: &Plan) -> Result<()> {
    let mut added = holes_of(&directory.admin())?;
    let mut has_earlier_rules = false;
    for folder in plan.machines() {
        has_earlier_rules |= folder.path.join(AUTH_FILE).exists();
        added = added.without(&holes_of(&folder.path)?);
    }

    let lines = describe(&added);
    if has_earlier_rules && !lines.is_empty() {
        bail!(lines.join("\n"));
    }
    Ok(())
}

/// A line for each access rule with a hole.
pub(crate) fn holes_of_access_rules(directory: &Directory) -> Result<Vec<String>> {
    Ok(describe(&holes_of(&directory.admin())?))
}

fn describe(holes: &Holes) -> Vec<String> {
    let described = holes.describe().into_iter();
    described
        .map(|(key, message)| format!("{AUTH_FILE}: {key}: {message}"))
        .collect()
}

/// The holes in the access rules of a folder.
fn holes_of(folder: &Path) -> Result<Holes> {
    let text = read_if_exists(&folder.join(AUTH_FILE))?.unwrap_or_default();
    let file: serde_yaml_ng::Value = serde_yaml_ng::from_str(&text).unwrap_or_default();
    // Only a machine can read rules with placeholders. It reports the same holes.
    let rules = AccessRules::deserialize(&file["auth"]["access"]).unwrap_or_default();
    let list = rules.list();
    Ok(list.holes(&OpenedBy(&list)))
}

/// Fails if a machine would stop using its SQLite files with orders.
pub(crate) fn orders_stay(plan: &Plan) -> Result<()> {
    for folder in plan.machines() {
        if let Some(old) = read_if_exists(&folder.path.join(SETTINGS_FILE))? {
            plan.check_orders_stay(folder, &old)?;
        }
    }
    Ok(())
}

/// Fails if writing would undo a change that was made by hand.
pub(crate) fn nothing_is_edited(directory: &Directory, plan: &Plan) -> Result<()> {
    for folder in &plan.folders {
        if let Some(path) = generated::edited(&folder.path, &folder.files)?.first() {
            bail!(EditError::new(directory, path.clone()));
        }
    }
    Ok(())
}

/// Takes the machines whose settings were edited by hand out of the plan, and returns these edits.
/// Fails if any other file was edited.
pub(crate) fn spare_edited_settings(
    directory: &Directory,
    plan: &mut Plan,
) -> Result<Vec<EditError>> {
    let mut edited = Vec::new();
    for folder in &plan.folders {
        edited.extend(generated::edited(&folder.path, &folder.files)?);
    }
    if let Some(other) = edited.iter().find(|path| !path.ends_with(SETTINGS_FILE)) {
        bail!(EditError::new(directory, other.clone()));
    }

    plan.folders
        .retain(|folder| !edited.contains(&folder.path.join(SETTINGS_FILE)));
    let paths = edited.into_iter();
    Ok(paths.map(|path| EditError::new(directory, path)).collect())
}

/// Has this program read the settings, as it does at its start on the machine.
pub(crate) fn check_by_program(folder: &Path) -> Result<()> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["config", "explain", SETTINGS_FILE]);
    let output = command.env_clear().current_dir(folder).output()?;
    if output.status.success() {
        return Ok(());
    }

    let stderr = String::from_utf8_lossy(&output.stderr);
    let message = stderr.trim().trim_start_matches("catena: ");
    bail!(without_position(message))
}

/// Removes the name and the line of the generated file, which the user does not see.
fn without_position(message: &str) -> String {
    let mut message = message.trim_start_matches(&format!("{SETTINGS_FILE}, "));
    if let Some((line, rest)) = message.split_once(": ")
        && line.starts_with("line ")
    {
        message = rest;
    }
    message.replace(&format!("{SETTINGS_FILE}: "), "")
}
