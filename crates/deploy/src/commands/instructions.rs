//! What the commands tell the administrator to do on the machines, and what can be lost.

use catena_member_cli::server::shell_quoted;

use crate::{
    decide::machine::{self, INSTALLED_AT, SETTINGS_FILE, STATE_DIR},
    decide::plan::Folder,
    model::description::{Description, Orders},
};

/// The commands that copy these folders to their machines, one in each line.
pub(crate) fn copies(folders: &[&Folder]) -> String {
    let copy = |Folder {
                    path, host, unit, ..
                }: &Folder| {
        let target = match host.to_string() {
            address if address.contains(':') => format!("root@[{address}]:/etc/{unit}/"),
            host => format!("root@{host}:/etc/{unit}/"),
        };
        let (folder, target) = (shell_quoted(path), shell_quoted(target));
        // `scp -r` would copy the folder into a target that exists, and leave the old files in use.
        format!("  ssh root@{host} mkdir -pm 700 /etc/{unit} && scp -p {folder}/* {target}\n")
    };
    folders.iter().map(|folder| copy(folder)).collect()
}

pub(crate) fn enable(unit: &str) -> String {
    format!("systemctl enable --now --no-block /etc/{unit}/{unit}.service")
}

/// How to start new folders, which all have the same unit.
pub(crate) fn start(folders: &[&Folder]) -> String {
    let Some(first) = folders.first() else {
        return String::new();
    };
    let (copies, unit) = (copies(folders), &first.unit);
    let enable = enable(unit);
    match first.is_machine() {
        true => format!(
            "Copy each folder to its machine:\n{copies}\nThen run on each machine:\n  {enable}\n\
             Without systemd, run `catena run {SETTINGS_FILE}` in the folder."
        ),
        false => format!(
            "Copy the folder to its machine:\n{copies}\nThen run there:\n  \
             useradd --system --user-group {unit}\n  {enable}"
        ),
    }
}

/// How to apply changed folders. The steps are one command, so that a machine that fails to start
/// leaves the others running.
pub(crate) fn restart(folders: &[&Folder]) -> String {
    let step = |folder: &&Folder| {
        let (copy, Folder { host, unit, .. }) = (copies(&[folder]), folder);
        let copy = copy.trim_end();
        format!(
            "{copy} &&\n  ssh root@{host} 'systemctl daemon-reload && systemctl restart {unit}'"
        )
    };
    let steps = Vec::from_iter(folders.iter().map(step)).join(" &&\n");
    format!("Copy these folders, and restart one after the other:\n{steps}")
}

/// The command that restores a backup on a machine.
pub(crate) fn restore(flags: &str) -> String {
    format!(
        "cd {INSTALLED_AT} && catena backup restore FILE {SETTINGS_FILE} --state-dir {STATE_DIR}{flags}"
    )
}

/// What a new cluster does not survive, or does not do.
pub(crate) fn risks(description: &Description) -> String {
    let machines = description.hosts.len();
    let mut lines = vec![match (machines - 1) / 2 {
        0 => "The store stops when any machine is lost. It needs three machines to survive that."
            .to_owned(),
        spare => format!("The store survives the loss of {spare} of its {machines} machines."),
    }];
    lines.push(match &description.orders {
        Orders::None => "The order chain does not run: it needs --database or --orders-on.".to_owned(),
        Orders::Database(_) => format!(
            "Orders are in the database server, which Catena's backups do not cover. It must allow {} connections.",
            machines * machine::connections_max()
        ),
        Orders::On(host) => format!(
            "Orders, stock and balances are only on {host}. While it is down, nobody can order. If its disk is lost,\n\
             so are their changes since the last backup. With --database, they survive the loss of any machine."
        ),
    });
    let mut settings = description
        .hosts
        .iter()
        .map(|host| description.overrides(host));
    let receivers = ["collector.webhook", "collector.alertmanager"];
    if !settings.any(|it| receivers.iter().any(|name| it.get(name).is_some())) {
        lines.push("Alerts reach nobody without --webhook or --alertmanager; `catena status` and the console show them.".to_owned());
    }
    if description.bucket().is_none() {
        lines.push("All backups are on these machines. With --backup-bucket, they survive the loss of all.".to_owned());
    }
    lines.join("\n")
}
