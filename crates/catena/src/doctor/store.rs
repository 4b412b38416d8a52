//! Checks of a remote store: those of `catena status`, and whether it agrees with this machine about
//! the time.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use catena_app::module::Finding;
use catena_collector::health::{Check, Quorum, State};
use catena_text::{MemberUrl, printable};
use catena_util::task::join_all;
use tokio::time::timeout;

use super::http::{HealthResponse, get, member_url};
use crate::{remote_store::RemoteStore, status::RemoteProbe};

/// The time for the members to answer. It is long, because this machine may be slow.
const TIME_LIMIT: Duration = Duration::from_secs(12);

/// A larger difference makes logs, certificates and registration times hard to compare. HTTP's
/// `Date` header counts whole seconds, so a difference below two seconds is not visible.
const SKEW_MAX_SECS: u64 = 2;

/// Returns the findings, and whether the store serves reads.
pub(super) async fn check(store: &RemoteStore) -> (Vec<Finding>, bool) {
    let mut probe = match store.connect() {
        Ok(client) => RemoteProbe::new(store.clone(), client),
        Err(error) => {
            let remedy = "correct --endpoints, --cacert, --cert and --key";
            let finding = Finding::failure("store", format!("{store}: {error:#}"), remedy);
            return (vec![finding], false);
        }
    };

    let clocks = store.endpoints.iter().map(|endpoint| async move {
        let url = member_url(endpoint)?;
        let response = timeout(TIME_LIMIT / 2, get(format!("{url}/version"), &store.tls)).await;
        clock(&url, &response.ok()?.ok()?, SystemTime::now())
    });
    let (state, clocks) = tokio::join!(probe.read(TIME_LIMIT), join_all(clocks));

    // A wrong clock stops no start, so it has a warning of its own here.
    let mut checks = state.checks(catena_util::now_ms());
    checks.retain(|check| check.subject.rsplit(' ').next() != Some("clock"));
    let findings = checks
        .into_iter()
        .map(finding)
        .chain(clocks.into_iter().flatten());
    (findings.collect(), state.quorum == Quorum::Confirmed)
}

fn finding(check: Check) -> Finding {
    // `disk` is the check of this machine's disk.
    let name = if check.name == "disk" {
        "space"
    } else {
        check.name
    };

    let detail = match check.subject.as_str() {
        "store" => check.detail,
        subject => format!("{subject}: {}", check.detail),
    };
    let detail = printable(&detail).into_owned();
    match check.state {
        State::Ok => Finding::ok(name, detail),
        State::Warning => Finding::warning(name, detail, check.advice),
        State::Unknown if name != "quorum" => Finding::warning(name, detail, check.advice),
        State::Unknown | State::Failure => Finding::failure(name, detail, check.advice),
    }
}

fn clock(url: &MemberUrl, response: &HealthResponse, now: SystemTime) -> Option<Finding> {
    let theirs = response.date?;
    let ours = now
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs());
    let apart = ours.abs_diff(theirs);
    let detail = format!("the clocks of {url} and this machine are {apart} s apart");
    Some(match apart <= SKEW_MAX_SECS {
        true => Finding::ok("clock", detail),
        false => Finding::warning(
            "clock",
            detail,
            "synchronize both with a time server: `timedatectl set-ntp true` turns that on, `timedatectl` shows whether it works",
        ),
    })
}

#[cfg(test)]
mod tests {
    use catena_app::module::Severity;

    use super::*;

    #[tokio::test]
    async fn clock_skew_of_an_hour_is_a_warning() {
        let url = member_url("a:1").unwrap();
        let response = HealthResponse {
            status: 200,
            date: Some(1_000_000),
            body: String::new(),
        };
        let at = |secs| UNIX_EPOCH + Duration::from_secs(secs);
        let severity = |secs| clock(&url, &response, at(secs)).unwrap().severity;
        assert_eq!(severity(1_000_001), Severity::Ok);
        assert_eq!(severity(1_003_600), Severity::Warning);
        assert_eq!(severity(996_400), Severity::Warning);
    }
}
