//! `catena ctl alerts`.

use catena_app::{
    App,
    module::{
        clap::{Arg, ArgAction, ArgGroup, ArgMatches, Command, value_parser},
        parse, table,
    },
};
use catena_middleware::{Error, Result, reasons};
use catena_text::printable;
use serde::Serialize;

use super::{
    AlertKind, Incident, NewSilence, ObjectiveStatus, Severity, Silence,
    text::{advice_lines, cause_lines, time},
};
use crate::{Client, client::cause, health::roster::Roster};

/// The commands that the audit log does not record.
pub(crate) const READ_ONLY: &[&str] = &[
    "alerts",
    "alerts ls",
    "alerts show",
    "alerts objectives",
    "alerts test",
    "alerts silences",
];

pub(crate) fn command() -> Command {
    let id = |help| {
        Arg::new("id")
            .value_name("ID")
            .value_parser(value_parser!(u64))
            .help(help)
    };

    let option =
        |name: &'static str, value, help| Arg::new(name).long(name).value_name(value).help(help);
    let switch = |name: &'static str, help| {
        Arg::new(name)
            .long(name)
            .action(ArgAction::SetTrue)
            .help(help)
    };

    Command::new("alerts")
        .about("List incidents with their likely causes, and silence alerts")
        .arg(switch("json", "Print JSON").global(true))
        .subcommand(
            Command::new("ls")
                .visible_alias("list")
                .about("List the open and the last resolved incidents; the default"),
        )
        .subcommand(
            Command::new("show")
                .about("Print the alerts of an incident, and its causes with evidence")
                .arg(id("The incident").required(true)),
        )
        .subcommand(
            Command::new("close")
                .about("Resolve an incident whose service, process or disk was removed on purpose")
                .arg(id("The incident").required(true)),
        )
        .subcommand(
            Command::new("forget")
                .about("Stop expecting a service that was removed on purpose, until it runs again")
                .arg(
                    Arg::new("service")
                        .value_name("SERVICE")
                        .required(true)
                        .help("Its name in `catena status`"),
                ),
        )
        .subcommand(Command::new("objectives").about("List the objectives with their burn rates"))
        .subcommand(Command::new("test").about(
            "Send a test alert from each collector to its receivers; fails unless all accept it",
        ))
        .subcommand(Command::new("silences").about("List the silences"))
        .subcommand(
            Command::new("silence")
                .about("Stop the delivery of matching alerts for some time")
                .arg(id("Only the alerts of this incident"))
                .arg(option("service", "NAME", "Only the alerts of this service"))
                .arg(
                    option("kind", "KIND", "Only the alerts of this kind")
                        .value_parser(AlertKind::ALL.map(AlertKind::name))
                        .ignore_case(true),
                )
                .arg(switch("all", "All alerts").conflicts_with_all(["id", "service", "kind"]))
                .group(
                    ArgGroup::new("alerts")
                        .args(["id", "service", "kind", "all"])
                        .multiple(true)
                        .required(true),
                )
                .arg(
                    option(
                        "severity",
                        "SEVERITY",
                        "Only the alerts up to this severity; defaults to the severity of the \
                         matching alerts that are firing. With --all, or if no alert is firing, \
                         defaults to all severities",
                    )
                    .value_parser(Severity::ALL.map(Severity::name))
                    .ignore_case(true),
                )
                .arg(
                    option("for", "TIME", "Length of the silence, up to 720h")
                        .default_value("1h")
                        .value_parser(parse::duration),
                )
                .arg(option("comment", "TEXT", "The reason"))
                .arg(option(
                    "author",
                    "NAME",
                    "Who silences the alerts; by default $USER",
                )),
        )
        .subcommand(
            Command::new("unsilence")
                .about("Remove a silence")
                .arg(id("The silence").required(true)),
        )
}

pub(crate) async fn run_command(app: &App, client: &Client, flags: &ArgMatches) -> Result<String> {
    let (command, flags) = flags.subcommand().unwrap_or(("ls", flags));
    let id = || flags.get_one("id").copied().unwrap_or(0);
    match command {
        "show" => print(flags, &client.incident(id()).await?, details),
        "close" => print(flags, &client.close_incident(id()).await?, |it| {
            format!(
                "closed incident {}; a fault that goes on opens a new one",
                it.id
            )
        }),
        "forget" => {
            let service = flags
                .get_one::<String>("service")
                .map_or("", String::as_str);
            forget(&Roster::new(app), service).await?;
            let forgotten = serde_json::json!({ "forgotten": service });
            print(flags, &forgotten, |_| {
                format!("{service} is no longer expected to run")
            })
        }
        "objectives" => print(flags, &*client.objectives().await?, objective_table),
        "test" => {
            let lines = test_receivers(client).await?;
            print(flags, &serde_json::json!({ "delivered": lines }), |_| {
                lines.join("\n")
            })
        }
        "silences" => print(flags, &*client.silences().await?, silence_table),
        "silence" => print(flags, &client.silence(&new_silence(flags)).await?, |it| {
            let line = format!("silence {} lasts until {}", it.id, time(it.ends_ms));
            match it.severity {
                None | Some(Severity::Critical) => line,
                Some(highest) => format!(
                    "{line}\nalerts above the severity {} are still delivered",
                    highest.name()
                ),
            }
        }),
        "unsilence" => {
            client.unsilence(id()).await?;
            let removed = serde_json::json!({ "removed": id() });
            print(flags, &removed, |_| format!("removed silence {}", id()))
        }
        _ => print(flags, &*client.incidents().await?, incident_table),
    }
}

/// One line for each delivery. The error has these lines too, after those of the failures.
async fn test_receivers(client: &Client) -> Result<Vec<String>> {
    let (mut delivered, mut failed) = (Vec::new(), Vec::new());
    for (id, answer) in client.test_receivers().await? {
        match &answer {
            Err(error) => failed.push(format!("collector {id}: {}", cause(error))),
            Ok(receivers) if receivers.is_empty() => failed.push(format!(
                "collector {id} has no receiver: set --collector-webhook or \
                 --collector-alertmanager"
            )),
            Ok(_) => {}
        }

        for receiver in answer.unwrap_or_default() {
            let name = receiver.name;
            match receiver.error {
                Some(error) => {
                    failed.push(format!("collector {id} cannot deliver to {name}: {error}"))
                }
                None => delivered.push(format!("collector {id} has delivered to {name}")),
            }
        }
    }

    match failed.is_empty() {
        true => Ok(delivered),
        false => {
            Err(Error::of(&reasons::UNAVAILABLE)
                .with_message([failed, delivered].concat().join("; ")))
        }
    }
}

/// Needs no collector, because the service may be the last collector.
async fn forget(roster: &Roster, service: &str) -> Result<()> {
    let unavailable = || Error::of(&reasons::UNAVAILABLE);
    let is_up = roster.is_up(service).await;
    if is_up.map_err(|error| unavailable().with_source(error))? {
        let problem = format!("{service} has an instance that is up: stop it first");
        return Err(Error::of(&reasons::CONFLICT).with_message(problem));
    }
    let missing = || {
        Error::of(&reasons::NOT_FOUND)
            .with_message(format!("no service {service} is expected to run"))
    };
    let was_expected = roster.forget(service).await;
    let was_expected = was_expected.map_err(|error| unavailable().with_source(error))?;
    was_expected.then_some(()).ok_or_else(missing)
}

fn print<T: Serialize + ?Sized>(
    flags: &ArgMatches,
    value: &T,
    text: impl Fn(&T) -> String,
) -> Result<String> {
    match flags.get_flag("json") {
        true => serde_json::to_string_pretty(value).map_err(Error::internal),
        false => Ok(text(value)),
    }
}

fn new_silence(flags: &ArgMatches) -> NewSilence {
    let text = |name| flags.get_one::<String>(name).cloned();
    let (kind, length) = (text("kind").unwrap_or_default(), text("for"));
    let length = catena_text::duration(&length.unwrap_or_default()).unwrap_or_default();

    let author = text("author").or_else(|| std::env::var("USER").ok());
    let severity = text("severity").unwrap_or_default();
    NewSilence {
        severity: Severity::ALL
            .into_iter()
            .find(|it| it.name().eq_ignore_ascii_case(&severity)),
        service: text("service"),
        kind: (AlertKind::ALL.into_iter()).find(|it| it.name().eq_ignore_ascii_case(&kind)),
        incident: flags.get_one("id").copied(),
        author: author.unwrap_or_else(|| "ctl".to_owned()),
        comment: text("comment").unwrap_or_default(),
        duration_ms: length.as_millis().try_into().unwrap_or(u64::MAX),
    }
}

fn state(resolved_ms: Option<i64>, is_silenced: bool) -> &'static str {
    match (resolved_ms, is_silenced) {
        (Some(_), _) => "resolved",
        (None, true) => "silenced",
        (None, false) => "firing",
    }
}

/// A table with the columns that `head` names, or a line that says that there are no `things`.
fn list(things: &str, head: &str, mut rows: Vec<Vec<String>>) -> String {
    if rows.is_empty() {
        return format!("no {things}");
    }
    rows.insert(0, head.split(',').map(str::to_owned).collect());
    table(&rows)
}

fn incident_table(incidents: &[Incident]) -> String {
    let row = |it: &Incident| {
        vec![
            it.id.to_string(),
            state(it.resolved_ms, it.is_silenced()).to_owned(),
            time(it.opened_ms),
            it.alerts.len().to_string(),
            it.causes.first().map_or(String::new(), ToString::to_string),
            it.alerts.first().map_or(String::new(), ToString::to_string),
            it.worst_alert()
                .map_or("", |alert| alert.severity().name())
                .to_owned(),
        ]
    };
    let head = "ID,STATE,OPENED,ALERTS,LIKELY CAUSE,FIRST ALERT,SEVERITY";
    list("incidents", head, incidents.iter().map(row).collect())
}

fn details(incident: &Incident) -> String {
    let (id, opened) = (incident.id, time(incident.opened_ms));
    let now = state(incident.resolved_ms, incident.is_silenced());
    let mut lines = vec![format!("incident {id}: {now}, opened {opened}")];
    lines.push("alerts:".to_owned());

    let alerts = incident.alerts.iter();
    lines.extend(alerts.map(|it| {
        format!(
            "  {:8}  {it} [{}]",
            state(it.resolved_ms, it.is_silenced),
            it.severity().name()
        )
    }));
    lines.extend(advice_lines(&incident.alerts));
    lines.push("likely causes:".to_owned());

    let causes = cause_lines(&incident.causes);
    lines.extend(causes.iter().map(|line| format!("  {line}")));
    let lines: Vec<_> = lines.iter().map(|line| printable(line)).collect();
    lines.join("\n")
}

fn objective_table(objectives: &[ObjectiveStatus]) -> String {
    let row = |it: &ObjectiveStatus| {
        let percent = (it.target * 1e8).round() / 1e6;
        let good = it.latency_ms.map(|millis| format!("within {millis}ms"));
        vec![
            it.service.clone(),
            if it.route.is_empty() { "*" } else { &it.route }.to_owned(),
            format!("{percent}% {}", good.as_deref().unwrap_or("succeed")),
            it.events.to_string(),
            format!("{:.1}", it.burn_rate_short),
            format!("{:.1}", it.burn_rate_long),
        ]
    };
    let head = "SERVICE,ROUTE,OBJECTIVE,EVENTS,SHORT BURN,LONG BURN";
    list("requests yet", head, objectives.iter().map(row).collect())
}

fn silence_table(silences: &[Silence]) -> String {
    let row = |it: &Silence| {
        vec![
            it.id.to_string(),
            it.incident.map_or("*".to_owned(), |id| id.to_string()),
            it.service.as_deref().unwrap_or("*").to_owned(),
            it.kind.map_or("*", AlertKind::name).to_owned(),
            time(it.ends_ms),
            it.author.clone(),
            it.comment.clone(),
            it.severity.map_or("*", Severity::name).to_owned(),
        ]
    };
    let head = "ID,INCIDENT,SERVICE,KIND,ENDS,AUTHOR,COMMENT,UP TO";
    list("silences", head, silences.iter().map(row).collect())
}
