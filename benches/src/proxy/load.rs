//! The load generators: wrk for HTTP/1.1, and h2load for HTTP/2 and gRPC.

use std::{fs, str::FromStr, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use tokio::{process::Command, runtime, time::timeout};

use super::{Case, case::GRPC_BODY, client::Target};
use crate::histogram::Histogram;

/// The connections of the load generator, each with one request in flight.
pub(super) const CONNECTIONS: usize = 64;

/// How much longer than planned a load generator may run. h2load never stops if a TLS handshake ends
/// after the planned time, which happens on an overloaded machine.
const OVERTIME_MAX: Duration = Duration::from_secs(15);

/// The result of a load without errors.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Summary {
    pub(super) requests: u64,
    pub(super) requests_per_sec: f64,
    pub(super) p99_ms: f64,
}

/// The name of the load generator for a case.
pub(super) fn generator(case: Case) -> &'static str {
    if case.has_http2() { "h2load" } else { "wrk" }
}

/// Sends requests for some seconds. Fails if any request fails.
pub(super) fn run(target: &Target, seconds: u32) -> Result<Summary> {
    let mut command = Command::new(generator(target.case));
    // Both programs have these flags.
    command.args(["-t", "1", "-c", &CONNECTIONS.to_string()]);
    command.args(["--duration", &format!("{seconds}s")]);

    for (name, value) in target.headers() {
        command.args(["-H", &format!("{name}: {value}")]);
    }
    command.arg(target.url());

    let summary = match target.case.has_http2() {
        true => h2load(&mut command, target.case, seconds)?,
        false => {
            command.args(["--latency", "--timeout", "10s"]);
            parse_wrk(&output(&mut command, seconds)?)?
        }
    };
    ensure!(
        summary.requests > 0,
        "no response was received; try more --seconds"
    );
    Ok(summary)
}

fn h2load(command: &mut Command, case: Case, seconds: u32) -> Result<Summary> {
    let directory = tempfile::tempdir()?;
    let log = directory.path().join("log");
    command.arg("--log-file").arg(&log);
    let mut body_bytes_min = 0;
    if case == Case::Grpc {
        let body = directory.path().join("body");
        fs::write(&body, GRPC_BODY)?;
        command.arg("--data").arg(body);
        body_bytes_min = GRPC_BODY.len() as u64;
    }
    let output = output(command, seconds)?;
    parse_h2load(&output, &fs::read_to_string(log)?, body_bytes_min)
}

/// Runs a load generator that is planned to take `seconds`, and returns its output.
fn output(command: &mut Command, seconds: u32) -> Result<String> {
    let name = command.as_std().get_program().display().to_string();
    let limit = Duration::from_secs(seconds.into()) + OVERTIME_MAX;
    let runtime = runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let output =
        runtime.block_on(async { timeout(limit, command.kill_on_drop(true).output()).await });
    let output = output.with_context(|| format!("{name} has not ended; try more --seconds"))?;
    let output = output.with_context(|| format!("cannot run {name}"))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(output.status.success(), "{name} has failed:\n{text}");
    Ok(text)
}

/// Parses the output of `wrk --latency`.
pub(super) fn parse_wrk(output: &str) -> Result<Summary> {
    let has_errors = output.contains("Non-2xx") || output.contains("Socket errors");
    ensure!(!has_errors, "requests have failed:\n{output}");

    let p99 = output.lines().map(str::trim);
    let p99 = p99.filter_map(|line| line.strip_prefix("99%")).next_back();
    let p99 = p99.with_context(|| format!("no p99 in:\n{output}"))?.trim();
    let (number, unit) = p99.split_at(p99.trim_end_matches(char::is_alphabetic).len());
    let unit_ms = match unit {
        "us" => 1e-3,
        "ms" => 1.0,
        "s" => 1e3,
        _ => bail!("unknown unit in the latency {p99}"),
    };

    Ok(Summary {
        requests: number_before(output, " requests in")?,
        requests_per_sec: number_before(output, "\nTransfer/sec")?,
        p99_ms: number.parse::<f64>()? * unit_ms,
    })
}

/// Parses the output of h2load, and its log with the start, status and duration of each request.
///
/// A failed gRPC call has status 200 too, but no message. So the responses must have `body_bytes_min`
/// bytes on average.
pub(super) fn parse_h2load(output: &str, log: &str, body_bytes_min: u64) -> Result<Summary> {
    let requests: u64 = number_before(output, " succeeded,")?;
    let failed: u64 = number_before(output, " failed,")?;
    ensure!(failed == 0, "requests have failed:\n{output}");

    let body_bytes: u64 = number_before(output, ") data")?;
    ensure!(
        body_bytes >= requests * body_bytes_min,
        "responses have no message:\n{output}"
    );

    let mut latencies = Histogram::default();
    for line in log.lines() {
        let micros = line.split('\t').nth(2).and_then(|text| text.parse().ok());
        let micros = micros.with_context(|| format!("no duration in h2load's log: {line}"))?;
        latencies.record(Duration::from_micros(micros));
    }

    Ok(Summary {
        requests,
        requests_per_sec: number_before(output, " req/s,")?,
        p99_ms: latencies.quantile(0.99).as_secs_f64() * 1e3,
    })
}

/// The number that directly precedes the first occurrence of `label`.
fn number_before<T: FromStr>(output: &str, label: &str) -> Result<T> {
    let number = output.split_once(label).and_then(|(before, _)| {
        let word = before.rsplit([' ', '(']).next()?;
        word.parse().ok()
    });
    number.with_context(|| format!("no number before {label:?} in:\n{output}"))
}
