//! `catena ctl audit`, and the records of the commands that change something outside the store.

use std::{pin::pin, time::Duration};

use anyhow::{Result, anyhow, ensure};
use catena_api::errors;
use catena_app::{audit::report_command, module::table};
use catena_audit::{Outcome, Query, RECORDS_MAX, Record, parse_time};
use catena_client::Kv;
use catena_text::printable;
use tokio::time::timeout;

/// A command that takes longer also gets a record before it ends, because it may be interrupted.
const LONG_COMMAND: Duration = Duration::from_secs(2);

/// Arguments of `catena ctl audit`.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = None)]
pub(crate) struct Command {
    /// Only records about this key, account, user, role, order or path
    target: Option<String>,

    /// Also records about all targets that begin with TARGET
    #[arg(long, requires = "target")]
    prefix: bool,

    /// Only records of this user, certificate or account
    #[arg(long, value_name = "NAME")]
    by: Option<String>,

    /// Only actions whose name contains one of these texts, such as put,delete or member
    #[arg(long, value_name = "NAMES")]
    action: Vec<String>,

    /// Only records with this result
    #[arg(long, value_parser = Outcome::NAMES, ignore_case = true)]
    result: Option<String>,

    /// Only records from this time on: an age such as 2h, a date, or 2026-01-31T09:00:00Z
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<String>,

    /// Only records up to this time
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until: Option<String>,

    /// Number of newest records
    #[arg(long, value_name = "NUMBER", default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=RECORDS_MAX as i64))]
    limit: u16,

    /// Print a line of JSON for each record
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(kv: &dyn Kv, command: Command) -> Result<()> {
    let query = Query {
        target: command.target.unwrap_or_default(),
        is_prefix: command.prefix,
        user: command.by.unwrap_or_default(),
        action: command.action.join(",").to_lowercase(),
        result: command.result.unwrap_or_default().to_lowercase(),
        since: command.since.unwrap_or_default(),
        until: command.until.unwrap_or_default(),
        limit: command.limit.into(),
    };

    ensure!(
        query.until.is_empty() || query.since <= query.until,
        "--since is later than --until"
    );

    let found = catena_audit::search(kv, &query).await;
    let found = found.map_err(|error| match error.is(errors::PERMISSION_DENIED) {
        true => anyhow!("{error}: a search needs the right to read all keys, as `root` has it"),
        false => anyhow!("cannot search the audit log: {error}"),
    })?;
    if command.json {
        for record in &found.records {
            crate::print(&serde_json::to_string(record)?);
        }
    } else if found.records.is_empty() {
        crate::print("no records match");
    } else {
        crate::print(to_table(&found.records).trim_end());
    }

    if found.has_more {
        crate::print_to_stderr("there are older records: raise --limit, or use --until");
    }

    for gap in &found.gaps {
        crate::print_to_stderr(format_args!("warning: {}", printable(&gap.to_string())));
    }
    ensure!(
        found.gaps.iter().all(|gap| !gap.is_unavailable),
        "the answer is incomplete, because not all members were searched"
    );
    Ok(())
}

fn to_table(records: &[Record<'_>]) -> String {
    let titles = ["TIME", "WHO", "FROM", "ACTION", "TARGET", "RESULT"];
    let mut rows = vec![titles.map(str::to_owned)];
    rows.extend(records.iter().map(|record| {
        [
            record.time.to_string(),
            record.who(),
            record.origin(),
            record.action.to_string(),
            record.what(),
            record.outcome(),
        ]
    }));
    table(&rows)
}

/// Runs a command, and reports its change, if it makes one. The service that does the work sees
/// only a shared key; the store knows who has run the command.
pub async fn reported(
    kv: &dyn Kv,
    change: Option<Record<'_>>,
    command: impl Future<Output = Result<()>>,
) -> Result<()> {
    let Some(change) = change else {
        return command.await;
    };
    let mut command = pin!(command);
    let result = match timeout(LONG_COMMAND, &mut command).await {
        Ok(result) => result,
        Err(_) => tokio::join!(command, report(kv, &change, Outcome::Unknown)).0,
    };
    let outcome = result.as_ref().map_or(Outcome::Failed, |()| Outcome::Ok);
    report(kv, &change, outcome).await;
    result
}

/// Reports a change whose key in the store does not name its target.
pub(crate) async fn report_done(kv: &dyn Kv, action: &str, target: &str, detail: &str) {
    let change = Record {
        action: action.into(),
        target: target.into(),
        detail: detail.into(),
        ..Record::default()
    };
    report(kv, &change, Outcome::Ok).await;
}

async fn report(kv: &dyn Kv, change: &Record<'_>, result: Outcome) {
    let is_running = result == Outcome::Unknown;
    let record = Record {
        result,
        error: if is_running { "still running" } else { "" }.into(),
        ..change.clone()
    };
    if let Err(warning) = report_command(kv, record).await
        && !is_running
    {
        crate::print_to_stderr(warning);
    }
}
