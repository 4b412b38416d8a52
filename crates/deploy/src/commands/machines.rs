//! The commands that change the machines of a cluster: `add`, `remove`, `replace` and `move`.
//!
//! Each checks its plan, changes the members, and only then writes files. So the same command
//! continues after a failure.

use anyhow::{Context, Result, ensure};

use crate::{
    commands::command::Options,
    commands::instructions,
    decide::machine::STATE_DIR,
    decide::plan::{Folder, Plan, check_by_program},
    disk::directory::{CLIENTS, Directory},
    disk::renewals,
    model::description::{DESCRIPTION_FILE, Description, Orders},
    model::host::Host,
    remote::members,
};

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn add(host: &Host, Options { dir, days }: &Options) -> Result<String> {
    let directory = Directory::open(dir)?;
    let description = directory.description()?;
    let folder = directory.machine_folder(host);
    ensure!(
        folder.symlink_metadata().is_err(),
        "{} exists already: to give the machine an empty data directory, run `catena cluster replace {host}`",
        folder.display()
    );
    // A host without a folder was removed by hand, with etcdctl.
    let mut hosts = description.hosts.clone();
    hosts.retain(|it| it == host || directory.machine_folder(it).exists());
    if !hosts.contains(host) {
        hosts.push(host.clone());
    }
    let mut plan = Plan::new(&directory, description.with_hosts(&hosts, &[])?, None)?;
    for problem in plan.spare_edited_settings()? {
        crate::print_to_stderr(format_args!("warning: {host} lacks a change: {problem}"));
    }
    plan.check_orders_stay()?;
    plan.check_settings(check_by_program)?;
    members::add(&directory.store(&without(&hosts, host))?, host).await?;
    let steps = steps(&plan.write_and_announce(*days).await?, Some(host));
    Ok(format!(
        "added {host} to the cluster; it counts towards the quorum when it has started and caught up\n\n{steps}"
    ))
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn remove(host: &Host, Options { dir, days }: &Options) -> Result<String> {
    let directory = Directory::open(dir)?;
    let description = directory.description()?;
    ensure_is_known(&directory, &description, host)?;
    ensure!(
        description.orders != Orders::On(host.clone()),
        "{host} has the orders: `catena cluster replace` gives them to a new machine"
    );
    let hosts = without(&description.hosts, host);
    let plan = checked(&directory, description.with_hosts(&hosts, &[])?)?;
    plan.check_orders_stay()?;
    members::remove(&directory.store(&hosts)?, host).await?;
    directory.retire(host)?;
    Ok(format!(
        "removed {host} from the cluster\n\nIf the machine still exists, run there:\n  \
         systemctl disable --now catena-member && rm -r /etc/catena-member\n\
         Its data and its backups are in {STATE_DIR}.\n\n{}",
        steps(&plan.write_and_announce(*days).await?, None)
    ))
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn replace(old: &Host, new: &Host, options: &Options) -> Result<String> {
    let directory = Directory::open(&options.dir)?;
    let description = directory.description()?;
    ensure_is_known(&directory, &description, old)?;
    let others = without(&description.hosts, old);
    ensure!(
        !others.is_empty(),
        "{old} is the only machine, so no other has the data: run `catena cluster move`, and restore a backup"
    );
    let hosts = description.hosts.iter();
    let hosts = Vec::from_iter(hosts.map(|it| if it == old { new } else { it }).cloned());
    let plan = checked(&directory, description.with_hosts(&hosts, &[(old, new)])?)?;
    ensure!(
        renewals::is_locked_out(&directory, &directory.machine(old))?
            || !members::is_running(old).await,
        "the member on {old} is running: if this is the right machine, first run `systemctl stop catena-member` there"
    );
    let store = directory.store(&others)?;
    plan.check_orders_stay()?;
    members::ensure_others_have_started(&store, [old, new]).await?;
    members::remove(&store, old).await?;
    let added = members::add(&store, new).await;
    added.with_context(|| format!("{old} is removed; to continue, run the command again"))?;
    directory.retire(old)?;
    let changed = plan.write_and_announce(options.days).await?;
    let mut report = match old == new {
        true => format!(
            "{old} will rejoin with an empty store\n\n\
             If the machine still has data of the store, first run there:\n  \
             mv {STATE_DIR}/data {STATE_DIR}/data.old\n\n"
        ),
        false => format!(
            "replaced {old} by {new}, which gets its data from the others. If {new} has the disk of {old}, \
             move {STATE_DIR}/data away before its start.\n\n"
        ),
    };
    let programs = plan.folders.iter().filter(|it| !it.is_machine());
    for Folder { unit, .. } in programs.filter(|it| it.host == *old && old != new) {
        report += &format!(
            "{unit} is still on {old}: change its URL in {DESCRIPTION_FILE}, and run `catena cluster update`.\n\n"
        );
    }
    if plan.description.orders == Orders::On(new.clone()) {
        report.push_str(&format!(
            "The orders were only on {old}. Unless {new} has its *.db files, copy a backup there, \
             and run before the start:\n  {}\n\n",
            instructions::restore(" --databases-only")
        ));
    }
    Ok(report + &steps(&changed, Some(new)))
}

pub(crate) fn move_to(hosts: &[Host], Options { dir, days }: &Options) -> Result<String> {
    let directory = Directory::open(dir)?;
    let description = directory.description()?;
    let leaving = description.hosts.iter().filter(|it| !hosts.contains(it));
    let coming = hosts.iter().filter(|it| !description.hosts.contains(it));
    let mut moves = Vec::from_iter(leaving.zip(coming));
    // The backup has the orders, so any machine can get them.
    if let (Orders::On(old), Some(first)) = (&description.orders, hosts.first())
        && !hosts.contains(old)
        && moves.iter().all(|(from, _)| *from != old)
    {
        moves.push((old, first));
    }
    let plan = checked(&directory, description.with_hosts(hosts, &moves)?)?;
    let old = directory.hosts_with_folders()?;
    for host in old.iter().filter(|host| !hosts.contains(host)) {
        directory.retire(host)?;
    }
    // Machines and programs whose folders are lost get new keys. Clients keep theirs.
    let clients = directory.path.join(CLIENTS);
    let lost = renewals::lock_out(&directory, |folder| {
        !folder.exists() && !folder.starts_with(&clients)
    })?;
    let lock_outs = match lost > 0 && description.renewal_lifetime.is_some() {
        true => {
            "\n\nThe keys of the machines that leave, and those in lost folders of machines and programs, are locked out."
        }
        false => "",
    };
    plan.write(*days)?;
    let (machines, programs): (Vec<_>, Vec<_>) =
        plan.folders.iter().partition(|it| it.is_machine());
    Ok(format!(
        "Stop all old machines. Copy each folder, and the same backup, to its machine:\n{}\n\
         Then run on each machine:\n  {}\n  {}{}{lock_outs}",
        instructions::copies(&machines),
        instructions::restore(""),
        instructions::enable("catena-member"),
        new_endpoints(&programs),
    ))
}

fn checked(directory: &Directory, description: Description) -> Result<Plan<'_>> {
    let plan = Plan::new(directory, description, None)?;
    plan.check_edits()?;
    plan.check_settings(check_by_program)?;
    Ok(plan)
}

fn ensure_is_known(directory: &Directory, description: &Description, host: &Host) -> Result<()> {
    let hosts = Vec::from_iter(description.hosts.iter().map(Host::to_string)).join(", ");
    ensure!(
        description.hosts.contains(host) || directory.machine_folder(host).exists(),
        "{host} is not a machine of this cluster: {DESCRIPTION_FILE} has {hosts}"
    );
    Ok(())
}

fn without(hosts: &[Host], host: &Host) -> Vec<Host> {
    hosts.iter().filter(|it| *it != host).cloned().collect()
}

/// What to do with the changed folders. Those of other machines have changes that were waiting for
/// `update`, and those of programs have new endpoints.
fn steps(changed: &[&Folder], new: Option<&Host>) -> String {
    let is_new = |it: &&Folder| it.is_machine() && Some(&it.host) == new;
    let (added, others): (Vec<_>, Vec<_>) = changed.iter().copied().partition(is_new);
    let others = match others.is_empty() {
        true => "The other machines need no change.".to_owned(),
        false => format!(
            "Other folders have changed too. {}",
            instructions::restart(&others)
        ),
    };
    let start = instructions::start(&added);
    let steps = format!("{start}\n\n{others}\n\nadmin/env has the new endpoints.");
    steps.trim_start().to_owned()
}

fn new_endpoints(programs: &[&Folder]) -> String {
    match programs {
        [] => String::new(),
        _ => format!(
            "\n\nThe programs get new endpoints. {}",
            instructions::restart(programs)
        ),
    }
}
