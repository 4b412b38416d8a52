//! The commands that change the machines of a cluster: `add`, `remove`, `replace` and `move`.
//!
//! Each checks its plan, changes the members, and only then writes files. So the same command
//! continues after a failure.

use anyhow::{Context, Result, ensure};
use catena_terminal::print_to_stderr;

use super::instructions;
use crate::{
    decide::{
        hosts,
        plan::{Folder, Plan},
    },
    disk::{
        checks::{self, check_by_program},
        description,
        directory::Directory,
        folders, renewals,
    },
    model::{
        host::Host,
        layout::{CLIENTS, DESCRIPTION_FILE, MEMBER_UNIT, STATE_DIR},
    },
    remote::{delivery::write_and_announce, members},
};

#[tokio::main(flavor = "current_thread")]
pub(super) async fn add(directory: &Directory, host: &Host, days: u32) -> Result<String> {
    let before = description::read(directory)?;
    let folder = directory.machine_folder(host);
    ensure!(
        folder.symlink_metadata().is_err(),
        "{} exists already: to give the machine an empty data directory, run `catena cluster replace {host}`",
        folder.display()
    );

    let mut with_folders = before.hosts.clone();
    with_folders.retain(|host| directory.has_folder(host));
    let after = hosts::add(&before, host, &with_folders)?;

    let mut plan = folders::plan(directory, after, None)?;
    for edit in checks::spare_edited_settings(directory, &mut plan)? {
        print_to_stderr(format_args!("warning: {host} lacks a change: {edit}"));
    }
    checks::orders_stay(&plan)?;
    checks::settings_are_valid(directory, &plan, check_by_program)?;

    let store = directory.store(&plan.description.hosts_without(host))?;
    members::add(&store, host).await?;
    let changed = write_and_announce(directory, &plan, days).await?;

    let steps = steps(&changed, Some(host));
    Ok(format!(
        "added {host} to the cluster; it counts towards the quorum when it has started and caught up\n\n{steps}"
    ))
}

#[tokio::main(flavor = "current_thread")]
pub(super) async fn remove(directory: &Directory, host: &Host, days: u32) -> Result<String> {
    let before = description::read(directory)?;
    let after = hosts::remove(&before, host, directory.has_folder(host))?;
    let plan = folders::checked_plan(directory, after, None)?;
    checks::orders_stay(&plan)?;

    let store = directory.store(&plan.description.hosts)?;
    members::remove(&store, host).await?;
    folders::retire(directory, host)?;
    let changed = write_and_announce(directory, &plan, days).await?;

    Ok(format!(
        "removed {host} from the cluster\n\nIf the machine still exists, run there:\n  \
         systemctl disable --now catena-member && rm -r /etc/catena-member\n\
         Its data and its backups are in {STATE_DIR}.\n\n{}",
        steps(&changed, None)
    ))
}

#[tokio::main(flavor = "current_thread")]
pub(super) async fn replace(
    directory: &Directory,
    old: &Host,
    new: &Host,
    days: u32,
) -> Result<String> {
    let before = description::read(directory)?;
    let after = hosts::replace(&before, old, new, directory.has_folder(old))?;
    let plan = folders::checked_plan(directory, after, None)?;

    let renewals = renewals::read(directory)?;
    let is_locked_out = renewals::is_locked_out(&renewals, &directory.machine(old));
    ensure!(
        is_locked_out || !members::is_running(old).await,
        "the member on {old} is running: if this is the right machine, first run `systemctl stop catena-member` there"
    );
    let store = directory.store(&before.hosts_without(old))?;
    checks::orders_stay(&plan)?;
    members::ensure_others_have_started(&store, [old, new]).await?;

    members::remove(&store, old).await?;
    members::add(&store, new)
        .await
        .with_context(|| format!("{old} is removed; to continue, run the command again"))?;
    folders::retire(directory, old)?;
    let changed = write_and_announce(directory, &plan, days).await?;

    Ok(replacement_report(&plan, old, new) + &steps(&changed, Some(new)))
}

fn replacement_report(plan: &Plan, old: &Host, new: &Host) -> String {
    let mut report = if old == new {
        format!(
            "{old} will rejoin with an empty store\n\n\
             If the machine still has data of the store, first run there:\n  \
             mv {STATE_DIR}/data {STATE_DIR}/data.old\n\n"
        )
    } else {
        format!(
            "replaced {old} by {new}, which gets its data from the others. If {new} has the disk of {old}, \
             move {STATE_DIR}/data away before its start.\n\n"
        )
    };

    for Folder { unit, host, .. } in plan.programs() {
        if host == old && old != new {
            report += &format!(
                "{unit} is still on {old}: change its URL in {DESCRIPTION_FILE}, and run `catena cluster update`.\n\n"
            );
        }
    }

    if plan.description.has_orders_on(new) {
        report.push_str(&format!(
            "The orders were only on {old}. Unless {new} has its *.db files, copy a backup there, \
             and run before the start:\n  {}\n\n",
            instructions::restore(" --databases-only")
        ));
    }
    report
}

#[tokio::main(flavor = "current_thread")]
pub(super) async fn move_to(
    directory: &Directory,
    hosts: &[Host],
    force: bool,
    days: u32,
) -> Result<String> {
    let before = description::read(directory)?;
    let after = hosts::move_to(&before, hosts)?;
    let plan = folders::checked_plan(directory, after, None)?;

    let mut leaving = directory.hosts_with_folders()?;
    leaving.retain(|host| !hosts.contains(host));
    if !force {
        ensure_stopped(&leaving).await?;
    }
    for host in &leaving {
        folders::retire(directory, host)?;
    }

    // Machines and programs whose folders are lost get new keys. Clients keep theirs.
    let clients = directory.path.join(CLIENTS);
    let lost_keys = renewals::lock_out(directory, |folder| {
        !folder.exists() && !folder.starts_with(&clients)
    })?;
    folders::write(directory, &plan, days)?;

    Ok(move_report(&plan, lost_keys))
}

/// A running machine is locked out as soon as a later command announces the lock-outs.
async fn ensure_stopped(hosts: &[Host]) -> Result<()> {
    let running = members::running(hosts).await;
    ensure!(
        running.is_empty(),
        "this would lock out machines that are serving: {}. Stop their members first, or add --force. \
         To rehearse a restore, see \"A restore drill\" in docs/operations/machines.md",
        running.join(", ")
    );
    Ok(())
}

fn move_report(plan: &Plan, lost_keys: usize) -> String {
    let mut report = format!(
        "Stop all old machines. Copy each folder, and the same backup, to its machine:\n{}\n\
         Then run on each machine:\n  {}\n  {}",
        instructions::copies(&plan.machines()),
        instructions::restore(""),
        instructions::enable(MEMBER_UNIT),
    );

    let programs = plan.programs();
    if !programs.is_empty() {
        report += "\n\nThe programs get new endpoints. ";
        report += &instructions::restart(&programs);
    }
    if lost_keys > 0 && plan.description.renews() {
        report += "\n\nThe keys of the machines that leave, and those in lost folders of machines \
                   and programs, are locked out.";
    }
    report
}

/// What to do with the changed folders. Those of other machines have changes that were waiting for
/// `update`, and those of programs have new endpoints.
fn steps(changed: &[&Folder], new: Option<&Host>) -> String {
    let is_new = |folder: &&Folder| new.is_some_and(|host| folder.is_machine_at(host));
    let (added, others): (Vec<_>, Vec<_>) = changed.iter().copied().partition(is_new);

    let mut paragraphs = Vec::new();
    if !added.is_empty() {
        paragraphs.push(instructions::start(&added));
    }
    if others.is_empty() {
        paragraphs.push("The other machines need no change.".to_owned());
    } else {
        let restart = instructions::restart(&others);
        paragraphs.push(format!("Other folders have changed too. {restart}"));
    }
    paragraphs.push("admin/env has the new endpoints.".to_owned());
    paragraphs.join("\n\n")
}
