//! The commands that write folders for the same machines: `update` and `program`.

use anyhow::Result;
use catena_terminal::print_to_stderr;

use super::instructions;
use crate::{
    decide::{hosts, plan::Plan},
    disk::{
        checks,
        description::{self, read_token},
        directory::Directory,
        folders,
    },
    model::{
        description::Description,
        program::{Program, ProgramEntry},
    },
    remote::delivery::write_and_announce,
};

pub(super) fn update(directory: &Directory, force: bool, days: u32) -> Result<String> {
    let plan = plan_for_same_hosts(directory, description::read(directory)?)?;
    if !force {
        checks::orders_stay(&plan)?;
    }

    for warning in checks::holes_of_access_rules(directory)? {
        print_to_stderr(format_args!("warning: {warning}"));
    }

    // The machines need the future certificates of a new program.
    let has_new_folder = plan.folders.iter().any(|folder| !folder.path.exists());
    let affects_all_machines = has_new_folder && plan.description.renews();
    let changed = folders::write(directory, &plan, days)?;

    let to_copy = plan.select(|folder| {
        let has_changed = changed.iter().any(|other| other.path == folder.path);
        has_changed || (affects_all_machines && folder.is_machine())
    });
    if to_copy.is_empty() {
        return Ok("no folder has changed".to_owned());
    }
    Ok(instructions::restart(&to_copy))
}

#[tokio::main(flavor = "current_thread")]
pub(super) async fn add_program(
    directory: &Directory,
    entry: &ProgramEntry,
    days: u32,
) -> Result<String> {
    let entry = entry.clone().with_project()?;
    let description = description::read(directory)?.with_program(&entry)?;
    let program = Program::new(entry, &description.catalog)?;
    let mut plan = plan_for_same_hosts(directory, description)?;

    // Other changes of the description wait for `update`, which says where to copy them.
    let path = program.folder(&directory.path);
    plan.folders.retain(|folder| folder.path == path);

    let store = directory.store(&plan.description.hosts)?.connect()?;
    (directory.binary.grant)(&store, plan.description.namespace(), program.name()).await?;
    write_and_announce(directory, &plan, days).await?;

    let mut report = format!("\n{}", instructions::start(&plan.programs()));
    if program.serves_without_tls() {
        report += "\n\nCalls of the program, with their tokens, are not encrypted. \
                   For TLS, use https:// or grpcs://.";
    }
    Ok(report)
}

fn plan_for_same_hosts(directory: &Directory, description: Description) -> Result<Plan> {
    hosts::check_unchanged(&description.hosts, &directory.hosts_with_folders()?)?;
    folders::checked_plan(directory, description, read_token(directory)?)
}
