//! What the commands tell the administrator to do on the machines, and what can be lost.

use catena_member_cli::server::shell_quoted;

use crate::{
    decide::{machine, plan::Folder},
    model::{
        description::{Description, Orders},
        host::Host,
        layout::{INSTALLED_AT, SETTINGS_FILE, STATE_DIR},
    },
};

/// The commands that copy these folders to their machines, one in each line.
pub(crate) fn copies(folders: &[&Folder]) -> String {
    folders.iter().map(|folder| copy(folder) + "\n").collect()
}

fn copy(folder: &Folder) -> String {
    let Folder { host, unit, .. } = folder;
    let source = shell_quoted(&folder.path);
    let target = shell_quoted(match host {
        Host::Address(address) if address.is_ipv6() => format!("root@[{host}]:/etc/{unit}/"),
        _ => format!("root@{host}:/etc/{unit}/"),
    });

    // `scp -r` would copy the folder into a target that exists, and leave the old files in use.
    format!("  ssh root@{host} mkdir -pm 700 /etc/{unit} && scp -p {source}/* {target}")
}

pub(crate) fn enable(unit: &str) -> String {
    format!("systemctl enable --now --no-block /etc/{unit}/{unit}.service")
}

/// How to start new folders, which all have the same unit.
pub(crate) fn start(folders: &[&Folder]) -> String {
    let Some(first) = folders.first() else {
        return String::new();
    };
    let unit = &first.unit;
    let copies = copies(folders);
    let enable = enable(unit);

    if first.is_machine() {
        format!(
            "Copy each folder to its machine:\n{copies}\nThen run on each machine:\n  {enable}\n\
             Without systemd, run `catena run {SETTINGS_FILE}` in the folder."
        )
    } else {
        format!(
            "Copy the folder to its machine:\n{copies}\nThen run there:\n  \
             useradd --system --user-group {unit}\n  {enable}"
        )
    }
}

/// How to apply changed folders. The steps are one command, so that a machine that fails to start
/// leaves the others running.
pub(crate) fn restart(folders: &[&Folder]) -> String {
    let mut steps = Vec::new();
    for folder in folders {
        let Folder { host, unit, .. } = folder;
        steps.push(copy(folder));
        steps.push(format!(
            "  ssh root@{host} 'systemctl daemon-reload && systemctl restart {unit}'"
        ));
    }

    let steps = steps.join(" &&\n");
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
    let store = store_risk(description.hosts.len());
    let orders = orders_risk(description);
    let mut lines = vec![store.as_str(), orders.as_str()];

    if !has_alert_receiver(description) {
        lines.push(
            "Alerts reach nobody without --webhook or --alertmanager; \
             `catena status` and the console show them.",
        );
    }
    if description.bucket().is_none() {
        lines.push(
            "All backups are on these machines. \
             With --backup-bucket, they survive the loss of all.",
        );
    }
    lines.join("\n")
}

fn store_risk(machines: usize) -> String {
    match (machines - 1) / 2 {
        0 => "The store stops when any machine is lost. It needs three machines to survive that."
            .to_owned(),
        spare => format!("The store survives the loss of {spare} of its {machines} machines."),
    }
}

fn orders_risk(description: &Description) -> String {
    let catalog = &description.catalog;
    match &description.orders {
        Orders::None => {
            "The order chain does not run: it needs --database or --orders-on.".to_owned()
        }
        Orders::Database(_) => format!(
            "Orders are in the database server, which Catena's backups do not cover. It must allow {} connections.",
            description.hosts.len() * machine::connections_max(catalog)
        ),
        Orders::On(host) => format!(
            "{} are only on {host}. While it is down, nobody can order. If its disk is lost,\n\
             so are their changes since the last backup. With --database, they survive the loss of any machine.",
            catalog.order_data
        ),
    }
}

fn has_alert_receiver(description: &Description) -> bool {
    let receivers = ["collector.webhook", "collector.alertmanager"];
    description.hosts.iter().any(|host| {
        let settings = description.overrides(host);
        receivers.iter().any(|name| settings.get(name).is_some())
    })
}
