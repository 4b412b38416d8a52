//! `catena ctl region`.

use anyhow::{Context, Result, bail, ensure};
use catena_app::{
    App,
    module::{
        clap::{Arg, ArgAction, ArgMatches, Command},
        global_store::WRITER_TTL,
        table,
    },
};
use catena_client::Kv;

use crate::{Health, Row, Status, joined::Joined, mirror::write, snapshot::Snapshot};

const NO_REGIONS: &str =
    "there are no regions: publish their document, and start `catena run region`";

/// The commands that the audit log does not record.
pub(crate) const READ_ONLY: &[&str] = &["region ls"];

pub(crate) fn command() -> Command {
    let change = |name, about| {
        Command::new(name)
            .about(about)
            .arg(
                Arg::new("region")
                    .value_name("REGION")
                    .required(true)
                    .help("Name of the region"),
            )
            .arg(
                Arg::new("yes")
                    .long("yes")
                    .action(ArgAction::SetTrue)
                    .help("Make the change; without this flag, it is only shown"),
            )
    };

    Command::new("region")
        .about("List the regions, and move their traffic by hand")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(
            Command::new("ls")
                .about("List the regions with their health, the writer and the lag of the mirror")
                .arg(
                    Arg::new("json")
                        .long("json")
                        .action(ArgAction::SetTrue)
                        .help("Print JSON"),
                ),
        )
        .subcommand(change(
            "drain",
            "Move the clients and the writes of a region to others; --endpoints is the global \
             store",
        ))
        .subcommand(change(
            "restore",
            "Send clients to a drained region again; --endpoints is the global store",
        ))
        .subcommand(
            Command::new("overwrite")
                .about(
                    "Let the mirror replace the keys that a region had before it joined; \
                     --endpoints is its store",
                )
                .arg(
                    Arg::new("yes")
                        .long("yes")
                        .action(ArgAction::SetTrue)
                        .help("Make the change; without this flag, it is only shown"),
                ),
        )
}

pub(crate) async fn run(app: &App, flags: &ArgMatches) -> Result<String> {
    let (command, flags) = flags
        .subcommand()
        .context("expected ls, drain, restore or overwrite")?;
    if command == "overwrite" {
        return overwrite(&*app.kv(), app.namespace(), flags.get_flag("yes")).await;
    }

    let snapshot = || async { Snapshot::read(&*app.kv(), app.namespace()).await };
    // The store of a region is asked first, because it answers without a quorum.
    let local = Status::read(app).await?;
    if command == "ls" {
        let status = match local {
            Some(status) => status,
            None => status_of(snapshot().await?),
        };
        return Ok(list(&status, flags.get_flag("json")));
    }

    let name = flags
        .get_one::<String>("region")
        .context("expected a region")?;
    let snapshot = snapshot().await?;
    match local {
        _ if snapshot.revisions.state != 0 => {}
        Some(Status {
            region,
            global_endpoints,
            ..
        }) => {
            bail!(
                "this is the store of the region {region}: to {command} a region, use --endpoints \
                 {global_endpoints}"
            )
        }
        None => bail!(NO_REGIONS),
    }

    let next = with_drained(&snapshot, &name.to_ascii_lowercase(), command == "drain")?;
    if next == snapshot {
        return Ok(format!(
            "nothing to do: {name} is {}drained",
            if command == "drain" { "" } else { "not " }
        ));
    }

    let outcome = match flags.get_flag("yes") {
        true => {
            let is_written = snapshot
                .replace_state(&*app.kv(), app.namespace(), &next.state)
                .await?;
            ensure!(
                is_written,
                "the regions have changed meanwhile, so nothing was done: try again"
            );
            "done"
        }
        false => "nothing was changed: add --yes to make this change",
    };
    Ok(format!("{}{outcome}", preview(&snapshot, &next)))
}

pub(crate) async fn overwrite(
    local: &dyn Kv,
    namespace: &str,
    is_confirmed: bool,
) -> Result<String> {
    let joined = Joined::read(local, namespace).await?;
    let mut joined = joined.filter(|it| !it.waiting.is_empty()).context(
        "the mirror does not wait in this store: set --endpoints to the store of the region that \
         `catena ctl region ls` names",
    )?;
    let prefixes = Vec::from_iter(joined.waiting.iter().map(String::as_str)).join(", ");
    let text = format!("the writer's keys replace all keys of this store below {prefixes}\n");
    if !is_confirmed {
        return Ok(text + "nothing was changed: save a snapshot, and add --yes to make this change");
    }
    joined.accept_waiting();
    write(local, Vec::new(), vec![joined.put(namespace)]).await?;
    Ok(text + "done")
}

fn status_of(snapshot: Snapshot) -> Status {
    Status {
        snapshot,
        ..Status::default()
    }
}

pub(crate) fn with_drained(snapshot: &Snapshot, name: &str, is_drained: bool) -> Result<Snapshot> {
    let names = Vec::from_iter(
        snapshot
            .state
            .plan
            .with_gateways()
            .map(|it| it.name.as_str()),
    );
    ensure!(
        names.contains(&name),
        "{name} is not a region with a gateway: expected one of {}",
        names.join(", ")
    );

    let mut next = snapshot.clone();
    if !is_drained {
        next.state.drained.remove(name);
    } else if next.state.drained.insert(name.to_owned()) {
        let is_up = |it: &&str| !next.state.down.contains(*it) && !next.state.drained.contains(*it);
        ensure!(
            names.iter().any(is_up),
            "no other region is up, so {name} cannot be drained: restore another region first"
        );
    }
    Ok(next)
}

/// What moves, in a line for each change.
pub(crate) fn preview(before: &Snapshot, after: &Snapshot) -> String {
    let [old, new] = [before, after].map(|it| status_of(it.clone()).rows());
    let mut text = String::new();
    for (old, new) in old
        .iter()
        .zip(&new)
        .filter(|(old, new)| old.clients_go_to != new.clients_go_to)
    {
        text += &format!(
            "the clients of {} move from {} to {}\n",
            old.name, old.clients_go_to, new.clients_go_to
        );
    }

    if text.is_empty() {
        text += "no clients move\n";
    }

    let writer = after
        .next_writer()
        .and_then(|next| new.iter().find(|it| it.name == next.name));
    match (&before.writer, writer) {
        (Some(old), Some(new)) if old.region == new.name => {
            text += &format!("{} stays the writer\n", new.name)
        }
        (_, Some(new)) => {
            text += &format!(
                "{} becomes the writer in about {WRITER_TTL:?}; its mirror is {}\n",
                new.name,
                lag(new)
            )
        }
        (_, None) => text += "no region can be the writer\n",
    }
    text
}

fn lag(row: &Row) -> String {
    match row.lag_seconds {
        0 => "in sync".to_owned(),
        seconds => format!("{seconds}s behind"),
    }
}

fn list(status: &Status, is_json: bool) -> String {
    let rows = status.rows();
    if is_json {
        return format!(
            "{:#}",
            serde_json::json!({"regions": rows, "problem": status.problem})
        );
    }

    let head = [
        "REGION",
        "HEALTH",
        "WRITER",
        "CLIENTS GO TO",
        "REPORTED DOWN BY",
        "MIRROR",
        "PROBLEM",
    ];

    let cells = rows.iter().map(|it| {
        let or_dash = |text: &str| if text.is_empty() { "-" } else { text }.to_owned();
        let also = if it.is_drained && it.health == Health::Down {
            ", drained"
        } else {
            ""
        };

        [
            it.name.clone(),
            format!("{}{also}", it.health.text()),
            or_dash(match (it.is_writer, it.is_source) {
                (true, true) => "yes",
                (true, false) => "taking over",
                (false, _) => "",
            }),
            or_dash(&it.clients_go_to),
            or_dash(&it.reported_down_by.join(",")),
            lag(it),
            it.problem.clone(),
        ]
    });

    let text = match rows.is_empty() {
        true => format!("{NO_REGIONS}\n"),
        false => table(&Vec::from_iter(
            [head.map(str::to_owned)].into_iter().chain(cells),
        )),
    };
    match status.problem.as_str() {
        "" => text,
        problem => format!("{text}warning: {problem}"),
    }
}
