//! Validates the settings: first etcd's checks, in etcd's order and with its error texts, then a
//! check for flags that Catena does not support.

use std::net::IpAddr;

use catena_text::{MemberUrl, Url};

use super::{
    flags::{self, Flag, Support},
    gates::{self, GATES},
    notice::Notice,
    values::FlagValues,
};

/// Longest election timeout that etcd accepts, in milliseconds.
const ELECTION_MS_MAX: u64 = 50_000;

/// A check, which can also add messages for the log.
type Check = fn(&FlagValues, &mut Vec<Notice>) -> Result<(), String>;

/// All checks, in order. The first failure is reported.
const CHECKS: &[Check] = &[
    logging,
    listen_urls,
    advertise_urls,
    bootstrap_choice,
    timeouts,
    advertise_missing,
    auto_compaction,
    tracing_rate,
    lease_checkpoints,
    compact_hash_check,
    name,
    tls_versions,
    unsupported_flags,
];

/// Checks `values`, and adds messages for the log to `notices`.
pub(crate) fn validate(values: &FlagValues, notices: &mut Vec<Notice>) -> Result<(), String> {
    CHECKS.iter().try_for_each(|check| check(values, notices))
}

fn logging(values: &FlagValues, _: &mut Vec<Notice>) -> Result<(), String> {
    match values.text("logger") {
        "zap" => {}
        "capnslog" => return Err("--logger=capnslog is removed in v3.5".to_owned()),
        other => return Err(format!("unknown logger option \"{other}\"")),
    }

    let outputs: Vec<&str> = log_outputs(values).collect();
    if outputs.len() > 1 && outputs.contains(&"default") {
        return Err("multi logoutput for \"default\" is not supported yet".to_owned());
    }
    if values.bool("enable-log-rotation") {
        let is_file = |output: &&&str| !matches!(**output, "default" | "stderr" | "stdout");
        let files = outputs.iter().filter(is_file).count();
        let journals = usize::from(outputs.contains(&"systemd/journal"));
        if files - journals > 1 || (files == 0 && outputs.len() == 1) {
            // The first part is etcd's text, which misspells the flag.
            let error = "--log-outputs requires a single file path when --log-rotate-config-json is defined: \
                         name one file, or remove --enable-log-rotation and --log-rotation-config-json";
            return Err(error.to_owned());
        }
    }

    let format = values.text("log-format");
    if !matches!(format, "" | "json" | "console") {
        return Err(format!(
            "unknown log format: {format}, supported values json, console"
        ));
    }
    super::settings::log_level(values.text("log-level")).map(drop)
}

/// The elements of `--log-outputs`.
pub(crate) fn log_outputs(values: &FlagValues) -> impl Iterator<Item = &str> {
    let given = values.text("log-outputs");
    catena_text::list(match catena_text::list(given).next() {
        Some(_) => given,
        None => "default",
    })
}

fn listen_urls(values: &FlagValues, notices: &mut Vec<Notice>) -> Result<(), String> {
    for flag in [
        "listen-peer-urls",
        "listen-client-urls",
        "listen-client-http-urls",
        "listen-metrics-urls",
    ] {
        values.urls(flag).iter().try_for_each(can_be_bound)?;
    }
    if values.text("listen-client-http-urls").is_empty() {
        notices.push(Notice::SinglePort);
    }
    Ok(())
}

fn can_be_bound(url: &MemberUrl) -> Result<(), String> {
    match &url.socket {
        Url::Http { host, .. } if host != "localhost" && host.parse::<IpAddr>().is_err() => {
            Err(format!("expected IP in URL for binding ({url})"))
        }
        Url::Http { .. } | Url::Unix { .. } => Ok(()),
    }
}

fn advertise_urls(values: &FlagValues, _: &mut Vec<Notice>) -> Result<(), String> {
    for (flag, form) in [
        ("initial-advertise-peer-urls", "\"host:port\""),
        (
            "advertise-client-urls",
            "in the format \"host:port\", \"unix:/path/to/socket\" or \"unixs:/path/to/socket\"",
        ),
    ] {
        let urls = values.urls(flag);
        let hostless =
            |url: &&MemberUrl| matches!(&url.socket, Url::Http { host, .. } if host.is_empty());
        if let Some(url) = urls.iter().find(hostless) {
            let all: Vec<String> = urls.iter().map(MemberUrl::to_string).collect();
            return Err(format!(
                "--{flag} \"{}\" must be {form} (unexpected empty host ({url}))",
                all.join(",")
            ));
        }
    }
    Ok(())
}

fn bootstrap_choice(values: &FlagValues, notices: &mut Vec<Notice>) -> Result<(), String> {
    let given = |name: &str| values.is_set(name) && !values.text(name).is_empty();
    let ways = ["initial-cluster", "discovery-srv", "discovery-endpoints"];
    if ways.into_iter().filter(|name| given(name)).count() > 1 {
        return Err("multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \"discovery-endpoints\" or \"discovery-srv\"".to_owned());
    }
    if given("discovery-srv-name") && !given("discovery-srv") {
        notices.push(Notice::NoEffect {
            flag: "--discovery-srv-name".to_owned(),
            why: "--discovery-srv is not set",
        });
    }

    if given("discovery-token") != given("discovery-endpoints") {
        return Err("both --discovery-token and --discovery-endpoints must be set".to_owned());
    }
    Ok(())
}

fn timeouts(values: &FlagValues, _: &mut Vec<Notice>) -> Result<(), String> {
    let heartbeat = values.uint("heartbeat-interval");
    let election = values.uint("election-timeout");
    if heartbeat == 0 {
        return Err("--heartbeat-interval must be >0 (set to 0ms)".to_owned());
    }
    if election == 0 {
        return Err("--election-timeout must be >0 (set to 0ms)".to_owned());
    }

    if heartbeat.saturating_mul(5) > election {
        return Err(format!(
            "--election-timeout[{election}ms] should be at least as 5 times as --heartbeat-interval[{heartbeat}ms]"
        ));
    }
    if election > ELECTION_MS_MAX {
        return Err(format!(
            "--election-timeout[{election}ms] is too long, and should be set less than {ELECTION_MS_MAX}ms"
        ));
    }
    Ok(())
}

fn advertise_missing(values: &FlagValues, _: &mut Vec<Notice>) -> Result<(), String> {
    let listens = values.is_set("listen-client-urls");
    if listens && !values.is_set("advertise-client-urls") && !values.from_file {
        let error =
            "--advertise-client-urls is required when --listen-client-urls is set explicitly";
        return Err(error.to_owned());
    }
    Ok(())
}

fn auto_compaction(values: &FlagValues, _: &mut Vec<Notice>) -> Result<(), String> {
    super::settings::auto_compaction(values).map(drop)
}

fn tracing_rate(values: &FlagValues, _: &mut Vec<Notice>) -> Result<(), String> {
    let rate = values.int("distributed-tracing-sampling-rate");
    if values.bool("enable-distributed-tracing") && !(0..=1_000_000).contains(&rate) {
        return Err(format!(
            "distributed tracing configurition is not valid: (tracing sampling rate must be {})",
            if rate < 0 {
                "positive"
            } else {
                "less than 1000000"
            }
        ));
    }
    Ok(())
}

fn lease_checkpoints(values: &FlagValues, _: &mut Vec<Notice>) -> Result<(), String> {
    let gates = gates::states(values);
    if gates["LeaseCheckpointPersist"] && !gates["LeaseCheckpoint"] {
        let error = "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint";
        return Err(error.to_owned());
    }
    Ok(())
}

fn compact_hash_check(values: &FlagValues, _: &mut Vec<Notice>) -> Result<(), String> {
    let text = values.text("compact-hash-check-time");
    let nanos = catena_text::nanoseconds(text).unwrap_or_default();
    let text = if nanos == 0 { "0s" } else { text };
    if nanos <= 0 {
        return Err(format!(
            "--compact-hash-check-time must be >0 (set to {text})"
        ));
    }
    Ok(())
}

fn name(values: &FlagValues, notices: &mut Vec<Notice>) -> Result<(), String> {
    if values.text("name") == "default" {
        notices.push(Notice::DefaultName);
    }
    Ok(())
}

fn tls_versions(values: &FlagValues, _: &mut Vec<Notice>) -> Result<(), String> {
    let (min, max) = (
        values.text("tls-min-version"),
        values.text("tls-max-version"),
    );
    for version in [min, max] {
        if !matches!(version, "" | "TLS1.2" | "TLS1.3") {
            return Err(format!(
                "unexpected TLS version \"{version}\" (must be one of: TLS1.2, TLS1.3)"
            ));
        }
    }

    if !max.is_empty() && min > max {
        return Err(format!(
            "min version ({min}) is greater than max version ({max})"
        ));
    }
    if min == "TLS1.3" && !values.text("cipher-suites").is_empty() {
        return Err("cipher suites cannot be configured when only TLS1.3 is enabled".to_owned());
    }
    Ok(())
}

/// Rejects unsupported flags, all in one error, and adds a warning for each flag without effect.
fn unsupported_flags(values: &FlagValues, notices: &mut Vec<Notice>) -> Result<(), String> {
    let mut unsupported = Vec::new();
    let mut check = |origin: &str, support: Support| match support {
        Support::Unsupported(why) => unsupported.push(format!("{origin} is not supported: {why}")),
        Support::NoEffect(why) => {
            let flag = origin.to_owned();
            notices.push(Notice::NoEffect { flag, why });
        }
        Support::Full | Support::Renamed(_) | Support::FeatureGate(_) | Support::Removed => {}
    };

    let given =
        |flag: &&'static Flag| values.is_set(flag.name) && values.differs_from_default(flag);
    for flag in flags::all().filter(given) {
        check(values.origin(flag.name).unwrap_or(flag.name), flag.support);
    }

    let gates = gates::states(values);
    for gate in GATES.iter().filter(|gate| gates[gate.name] != gate.default) {
        check(&format!("feature gate {}", gate.name), gate.support);
    }

    match unsupported.is_empty() {
        true => Ok(()),
        false => Err(unsupported.join("; ")),
    }
}
