//! [`Check`]: the state of one subject, and what to do about it.

use serde::Serialize;

use crate::alerts::{AlertKey, AlertKind, REACHED, STORE, span, time};

/// The share of a disk from which it gets a warning.
const DISK_WARNING: f64 = 0.9;

/// How long before its expiry a certificate gets a warning.
const CERTIFICATE_WARNING_SECONDS: f64 = 14.0 * 86_400.0;

/// The advice for a TLS file that cannot be reloaded.
pub(super) const CORRECT_FILE: &str = "correct the file or its permissions before you restart the \
    process, which still uses the previous content";

/// The result of a check, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// There is nothing to do.
    Ok,
    /// It works, but needs attention.
    Warning,
    /// It cannot be checked.
    Unknown,
    /// It does not work.
    Failure,
}

/// The state of one subject.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Check {
    /// What is checked, such as `member` or `disk`.
    #[serde(rename = "check")]
    pub name: &'static str,
    /// The member, service or place; empty for all of them.
    pub subject: String,
    /// The result.
    pub state: State,
    /// What the check has found.
    pub detail: String,
    /// What to do; empty if the state is [`State::Ok`].
    pub advice: String,
    /// The alert that a lasting failure raises.
    #[serde(skip)]
    pub(crate) alert: Option<AlertKey>,
    /// A value and its limit, in the unit of the alert, for forecasts.
    #[serde(skip)]
    pub(crate) usage: Option<(f64, f64)>,
    /// Whether this failure is worse than others that raise the same alert.
    #[serde(skip)]
    pub(crate) is_critical: bool,
    /// Whether a warning raises the alert too, because somebody must learn of an event that is over.
    #[serde(skip)]
    pub(crate) alerts_as_warning: bool,
    /// The host of the process that has reported the subject; empty if it is unknown.
    #[serde(skip)]
    pub(crate) host: String,
    /// If the check reports that a machine has returned with an old disk, its host.
    #[serde(skip)]
    pub(crate) old_disk_of: Option<String>,
    /// For the certificate of a member that renews it automatically, its lifetime in seconds.
    #[serde(skip)]
    pub(crate) renewal_lifetime: Option<f64>,
    /// Whether a certificate needs no alert, however soon it expires.
    #[serde(skip)]
    pub(crate) is_renewed_in_time: bool,
}

impl Check {
    /// A check that has passed, and that raises no alert.
    pub fn new(name: &'static str, subject: &str, detail: impl Into<String>) -> Self {
        Self {
            name,
            subject: subject.to_owned(),
            state: State::Ok,
            detail: detail.into(),
            advice: String::new(),
            alert: None,
            usage: None,
            is_critical: false,
            alerts_as_warning: false,
            host: String::new(),
            old_disk_of: None,
            renewal_lifetime: None,
            is_renewed_in_time: false,
        }
    }

    /// A check that has passed, and whose failure raises an alert about a place of a service.
    pub fn of_alert(
        kind: AlertKind,
        (service, place): (&str, &str),
        detail: impl Into<String>,
    ) -> Self {
        let subject = match service {
            STORE if !place.is_empty() => place.to_owned(),
            _ => format!("{service} {place}"),
        };
        Self {
            alert: Some((kind, service.to_owned(), place.to_owned())),
            ..Self::new(kind.name(), subject.trim_end(), detail)
        }
    }

    /// Sets the state. The advice is kept only if there is something to do.
    pub fn with(mut self, state: State, advice: impl Into<String>) -> Self {
        if state != State::Ok {
            self.state = state;
            self.advice = advice.into();
        }
        self
    }

    /// Makes the alert of a failure critical.
    pub fn critical(mut self) -> Self {
        self.is_critical = true;
        self
    }

    /// Checks the used bytes of a disk.
    pub(crate) fn disk(place: (&str, &str), (used, size): (f64, f64)) -> Self {
        let state = match used / size {
            REACHED.. => State::Failure,
            DISK_WARNING.. => State::Warning,
            _ => State::Ok,
        };
        let percent = 100.0 * used / size;
        let free = (size - used) / f64::from(1 << 20);
        let detail = format!("{percent:.0} % of the disk is used, {free:.0} MiB are free");
        let check = Self {
            usage: Some((used, size)),
            ..Self::of_alert(AlertKind::Disk, place, detail)
        };
        check.with(
            state,
            "enlarge this disk, or delete files that are not in a data directory",
        )
    }

    /// Checks the end of a certificate, in seconds since 1970.
    pub fn certificate(place: (&str, &str), expiry: f64, now_ms: i64) -> Self {
        let now = now_ms as f64 / 1000.0;
        let end = time((expiry * 1e3) as i64);
        let (state, detail) = match expiry - now {
            ..=0.0 => (State::Failure, format!("has expired at {end}")),
            left => {
                let is_soon = left <= CERTIFICATE_WARNING_SECONDS;
                let state = if is_soon { State::Warning } else { State::Ok };
                (state, format!("expires in {}, at {end}", span(left)))
            }
        };

        let check = Self {
            usage: Some((now, expiry)),
            ..Self::of_alert(AlertKind::Certificate, place, detail)
        };
        let advice = "if the clocks are right, replace it; `catena cluster renew` renews the \
 certificates of `catena cluster init`";
        check.with(state, advice)
    }

    /// The distance to the limit; 0 if there is none.
    pub(crate) fn room(&self) -> f64 {
        self.usage.map_or(0.0, |(value, limit)| limit - value)
    }
}
