//! The messages of `catena up`.

use std::{iter, os::unix::process::ExitStatusExt, path::Path, time::Duration};

use catena_app::module::{Examples, Module};
use rustix::process::Signal;

use super::{
    plan::Plan,
    spec::{MemberSpec, ServiceSpec, StoreKind},
    store_tls::StoreTls,
    supervisor::{ProcessEvent, StopLevel},
};
use crate::{local, modules, run, server::shell_quoted, shutdown::StopRequest};

pub(super) fn starting(plan: &Plan) -> String {
    let dir = plan.data_dir.display();
    if let StoreKind::External(endpoints) = &plan.store {
        return format!("starting services on the store at {endpoints}, data and logs in {dir}");
    }

    let action = match plan.is_existing {
        true => "restarting the cluster of",
        false => "starting a new cluster of",
    };

    let members = match plan.members.len() {
        1 => "1 member".to_owned(),
        count => format!("{count} members"),
    };
    let mut text = format!("{action} {members}, data and logs in {dir}");
    if let Some(note) = &plan.note {
        text = format!("{text}\n{note}");
    }
    text
}

pub(super) fn event(plan: &Plan, event: &ProcessEvent) -> String {
    match event {
        ProcessEvent::Ready { name, pid, took } => {
            format!("{name} is ready (pid {pid}, after {})", seconds(*took))
        }
        ProcessEvent::Died {
            name,
            status,
            log,
            error,
            pause,
        } => {
            let error = error.as_ref();
            format!(
                "{name} died ({status}); restarting it in {}\n  its log: {}{}",
                seconds(*pause),
                log.display(),
                error.map_or_else(String::new, |error| format!("\n  its last error: {error}"))
            )
        }
        ProcessEvent::NotReady { name, why } => format!("{name} is waiting: {why}"),
        ProcessEvent::Drained { name } => format!("{name}: the services have stopped"),
        ProcessEvent::Removed { name, why } => removed(plan, name, why),
        ProcessEvent::StartFailed { name, error, pause } => {
            format!(
                "cannot start {name}: {error}; retrying in {}",
                seconds(*pause)
            )
        }
        // After a clean shutdown, etcd ends itself with the signal that it has received.
        ProcessEvent::Stopped {
            name,
            status: Some(status),
        } if !status.success() && status.signal() != Some(Signal::TERM.as_raw()) => {
            format!("{name} stopped ({status})")
        }
        ProcessEvent::Stopped { name, .. } => format!("{name} stopped"),
    }
}

/// Why a member stays down, and the commands that bring it back.
fn removed(plan: &Plan, name: &str, why: &str) -> String {
    let mut text =
        format!("{name} can no longer take part in the cluster, and will not be restarted: {why}");
    if let Some(member) = plan.members.iter().find(|member| member.name == name) {
        let others = plan.members.iter().filter(|other| other.name != name);
        let etcdctl = format!("etcdctl --endpoints={}", endpoints(others));
        text.push_str(&format!(
            "\n  To add it again as a new member, without its old data:\n    \
             {etcdctl} member list\n    \
             {etcdctl} member remove ID     (if {name} is still listed)\n    \
             {etcdctl} member add {name} --peer-urls={}\n    \
             rm -rf {}\n  \
             then press Ctrl-C and run the same command again.",
            member.peer_url(),
            shell_quoted(&member.data_dir)
        ));
    }
    text
}

fn endpoints<'a>(members: impl Iterator<Item = &'a MemberSpec>) -> String {
    let endpoints: Vec<String> = members
        .map(|member| format!("127.0.0.1:{}", member.client_port))
        .collect();
    endpoints.join(",")
}

fn seconds(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}

/// The table of endpoints, and commands to try. `removed` names the members that stay down.
pub(super) fn ready(plan: &Plan, removed: &[String]) -> String {
    let is_up = |name: &String| !removed.contains(name);
    let members: Vec<&MemberSpec> = plan
        .members
        .iter()
        .filter(|member| is_up(&member.name))
        .collect();
    let subject = match (removed.is_empty(), &plan.store) {
        (true, StoreKind::Catena) => "All members",
        (true, StoreKind::Etcd(_) | StoreKind::External(_)) => "All processes",
        (false, _) => "The other members",
    };

    let endpoints = match &plan.store {
        StoreKind::External(endpoints) => endpoints.clone(),
        StoreKind::Catena | StoreKind::Etcd(_) => endpoints(members.iter().copied().take(1)),
    };
    let mut commands = Vec::from_iter(plan.store_tls.iter().map(StoreTls::shell_command));
    commands.extend([
        format!("etcdctl --endpoints={endpoints} put greeting hello"),
        format!("etcdctl --endpoints={endpoints} get greeting"),
        format!("etcdctl --endpoints={endpoints} endpoint status --cluster -w table"),
    ]);

    let examples = match running_services(plan, removed).next() {
        Some(services) => examples(services, endpoints, commands),
        None => local::command_lines(&commands),
    };

    let others = if plan.services.is_empty() {
        ""
    } else {
        "`catena ctl svc ls` lists further services.\n"
    };

    format!(
        "\n{}{others}\n{subject} are ready. Try:\n\n{examples}\nCtrl-C stops {}; run the same command to start again with the same data.",
        tables(&processes(plan, &members, removed)),
        match plan.store {
            StoreKind::External(_) => "the services",
            StoreKind::Catena | StoreKind::Etcd(_) => "the cluster",
        }
    )
}

fn examples(services: &ServiceSpec, endpoints: String, commands: Vec<String>) -> String {
    let examples = Examples {
        gateway: services.gateway_url(),
        curl: services.curl(),
        endpoints,
        commands,
        ..Examples::default()
    };
    local::examples(examples, &services.values, |name| {
        let index = modules::started(&services.values)
            .iter()
            .position(|it| it.name() == name);
        index.map(|index| services.url(index)).unwrap_or_default()
    })
}

fn started(plan: &Plan) -> Vec<&'static dyn Module> {
    match plan.services.first() {
        Some(services) => modules::started(&services.values),
        None => modules::local().to_vec(),
    }
}

/// Whether the table shows the addresses of a service: it does if they are fixed by default.
fn is_in_table(module: &dyn Module) -> bool {
    module.port_flag().is_some_and(|flag| flag.default != 0)
}

/// The services that are running.
fn running_services<'a>(
    plan: &'a Plan,
    removed: &'a [String],
) -> impl Iterator<Item = &'a ServiceSpec> {
    let is_running = |index: usize| match (&plan.store, plan.members.get(index)) {
        (StoreKind::Catena, Some(member)) => !removed.contains(&member.name),
        (StoreKind::Catena | StoreKind::Etcd(_) | StoreKind::External(_), _) => true,
    };
    let services = plan.services.iter().enumerate();
    services
        .filter(move |(index, _)| is_running(*index))
        .map(|(_, services)| services)
}

/// The titles, and then the cells of each process. Services in a member's process are among its cells.
fn processes(plan: &Plan, members: &[&MemberSpec], removed: &[String]) -> Vec<Vec<String>> {
    let started = started(plan);
    let shown = || {
        started
            .iter()
            .enumerate()
            .filter(|(_, module)| is_in_table(**module))
    };

    let cells = |first: [String; 3], services: Option<&ServiceSpec>, log: &Path| {
        let urls = shown().map(|(index, _)| services.map(|own| own.url(index)).unwrap_or_default());
        let log = log.file_name().unwrap_or_default().display().to_string();
        let admin = services
            .and_then(ServiceSpec::admin_url)
            .unwrap_or_default();
        first.into_iter().chain(urls).chain([admin, log]).collect()
    };

    let mut titles = ["PROCESS", "CLIENTS", "PEERS"].map(str::to_owned).to_vec();
    titles.extend(shown().map(|(_, module)| module.title().to_uppercase()));
    titles.extend(["ADMIN", "LOG"].map(str::to_owned));

    let mut processes = vec![titles];
    let mut services = running_services(plan, removed);
    for member in members {
        let own = (plan.store == StoreKind::Catena).then(|| services.next());
        let first = [member.name.clone(), member.client_url(), member.peer_url()];
        processes.push(cells(first, own.flatten(), &member.log));
    }
    for own in services {
        let first = [own.name.clone(), String::new(), String::new()];
        processes.push(cells(first, Some(own), &own.log));
    }
    processes
}

/// Each process is a column, and three of them fit a terminal.
fn tables(processes: &[Vec<String>]) -> String {
    let Some((titles, processes)) = processes.split_first() else {
        return String::new();
    };

    let table = |group: &[Vec<String>]| {
        let row = |index: usize| {
            Vec::from_iter(
                iter::once(titles)
                    .chain(group)
                    .map(|cells| cells[index].clone()),
            )
        };
        let mut rows = Vec::from_iter((0..titles.len()).map(row));
        rows.retain(|row| row[1..].iter().any(|cell| !cell.is_empty()));
        run::report::table(&rows)
    };
    Vec::from_iter(processes.chunks(3).map(table)).join("\n")
}

pub(super) fn stopping(stop: StopLevel, request: StopRequest) -> String {
    match stop {
        StopLevel::Kill => "killing the remaining processes".to_owned(),
        StopLevel::KeepRunning | StopLevel::Drain | StopLevel::Stop => {
            format!("\nreceived signal ({}); stopping", request.name())
        }
    }
}

pub(super) fn stopped(plan: &Plan) -> String {
    let what = match plan.store {
        StoreKind::External(_) => "the services are",
        StoreKind::Catena | StoreKind::Etcd(_) => "the cluster is",
    };
    let dir = plan.data_dir.display();
    format!("{what} stopped; data stays in {dir}")
}
