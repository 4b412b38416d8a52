//! `catena ctl scale`.

use catena_app::{
    App, StartError,
    module::{
        clap::{Arg, ArgAction, ArgMatches, Command},
        table,
    },
};
use catena_collector::Client;
use chrono::{DateTime, SecondsFormat};

use crate::{Decision, Record};

const NO_RECORDS: &str = "no service is scaled: publish a policy, and start `catena run scaler`. \
    On Kubernetes, `kubectl describe hpa` shows the decisions";

/// The commands that the audit log does not record.
pub(crate) const READ_ONLY: &[&str] = &["scale"];

pub(crate) fn command() -> Command {
    Command::new("scale")
        .about("List the autoscaled services, or one service's scaling decisions and their inputs")
        .arg(
            Arg::new("service")
                .value_name("SERVICE")
                .help("Name in the registry, such as catena-order"),
        )
        .arg(
            Arg::new("json")
                .long("json")
                .action(ArgAction::SetTrue)
                .help("Print JSON"),
        )
}

pub(crate) async fn run(app: &App, flags: &ArgMatches) -> Result<String, StartError> {
    let (records, is_json) = (
        Record::all(app, &Client::new(app)).await?,
        flags.get_flag("json"),
    );
    let Some(service) = flags.get_one::<String>("service") else {
        return Ok(match is_json {
            true => format!("{:#}", serde_json::json!(records)),
            false if records.is_empty() => NO_RECORDS.to_owned(),
            false => services(&records),
        });
    };

    let record = records.iter().find(|it| it.service == *service);
    let unknown = || {
        StartError::Setting(format!(
            "{service} is not scaled: `catena ctl scale` lists the services"
        ))
    };

    let record = record.ok_or_else(unknown)?;
    Ok(match is_json {
        true => format!("{:#}", serde_json::json!(record)),
        false => format!(
            "{}\n{}",
            services(std::slice::from_ref(record)),
            decisions(&record.decisions)
        ),
    })
}

fn services(records: &[Record]) -> String {
    let head = [
        "SERVICE", "READY", "DESIRED", "MIN", "MAX", "LOAD", "SCALER", "PROBLEM",
    ]
    .map(str::to_owned);

    let rows = records.iter().map(|it| {
        let [ready, desired, min, max] =
            [it.ready, it.desired, it.min, it.max].map(|count| count.to_string());
        [
            it.service.clone(),
            ready,
            desired,
            min,
            max,
            it.load(),
            it.scaler.clone(),
            it.problem.clone(),
        ]
    });
    table(&Vec::from_iter([head].into_iter().chain(rows)))
}

fn decisions(decisions: &[Decision]) -> String {
    let head = ["TIME", "FROM", "TO", "REASON", "INPUTS"].map(str::to_owned);
    let rows = decisions.iter().map(|it| {
        let time = DateTime::from_timestamp_millis(it.time_ms).unwrap_or_default();
        let inputs = Vec::from_iter(it.inputs.iter().map(ToString::to_string));
        [
            time.to_rfc3339_opts(SecondsFormat::Secs, true),
            it.from.to_string(),
            it.to.to_string(),
            it.reason.text().to_owned(),
            inputs.join("; "),
        ]
    });
    table(&Vec::from_iter([head].into_iter().chain(rows)))
}
