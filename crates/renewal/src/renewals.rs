//! [`Renewals`]: future certificates, and the keys that are locked out.
//!
//! Both only grow, so copies merge in any order, and an old copy cannot undo a lock-out.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::Range,
    path::Path,
    str::FromStr,
};

use anyhow::{Context, Result};
use base64::{Engine, prelude::BASE64_STANDARD};
use catena_tls::Summary;

const DAY_SECS: i64 = 24 * 60 * 60;

/// Certificates are signed for as long as a CA is valid.
const HORIZON_SECS: i64 = 30 * 365 * DAY_SECS;

/// The most future certificates of a key. Those of a program's two keys then fit into one request.
const CERTIFICATES_MAX: usize = 500;

/// The validities of the certificates that cover the future, with a lifetime in seconds. One is due in
/// each half of the lifetime. Each begins a little before that, for machines whose clocks are behind.
pub fn schedule(now: i64, lifetime: i64) -> impl Iterator<Item = Range<i64>> {
    let (step, lead) = (lifetime / 2, DAY_SECS.min(lifetime / 9));
    let due_times = (now / step..=(now + HORIZON_SECS) / step).map(move |number| number * step);
    due_times
        .take(CERTIFICATES_MAX)
        .map(move |due| due - lead..due + lifetime)
}

/// When a certificate of the [`schedule`] is due.
fn due_time(certificate: &Summary) -> i64 {
    let Range { start, end } = certificate.validity;
    start + DAY_SECS.min((end - start) / 10)
}

/// Whether `new` should replace `old` now: it has the same key and names, and `old` has less than half a
/// lifetime left.
pub fn is_renewal_of(new: &Summary, old: &Summary, now: i64) -> bool {
    (&new.key_id, &new.names) == (&old.key_id, &old.names)
        && new.validity.end > old.validity.end
        && old.validity.end - now <= (new.validity.end - due_time(new)) / 2
}

/// As text, it has lines `certificate BASE64` and `locked-out KEY-ID`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Renewals {
    /// By the id of the key, and by the end of the validity.
    certificates: BTreeMap<String, BTreeMap<i64, Summary>>,
    locked_out: BTreeSet<String>,
}

impl Renewals {
    /// Reads a file. A missing file is empty.
    pub fn read(path: &Path) -> Result<Self> {
        let context = || format!("cannot read {}", path.display());
        match catena_text::read_file(path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Self::default()),
            text => text.with_context(context)?.parse().with_context(context),
        }
    }

    /// Adds a certificate, unless it has expired or its key is locked out.
    pub fn add(&mut self, certificate: Summary) {
        if certificate.validity.end > crate::now() && !self.locked_out.contains(&certificate.key_id)
        {
            let of_key = self
                .certificates
                .entry(certificate.key_id.clone())
                .or_default();
            of_key.insert(certificate.validity.end, certificate);
        }
    }

    /// Locks a key out for good, and drops its certificates.
    pub fn lock_out(&mut self, key_id: String) {
        self.certificates.remove(&key_id);
        self.locked_out.insert(key_id);
    }

    /// Adds all that `other` has.
    pub fn merge(&mut self, other: Self) {
        for key_id in other.locked_out {
            self.lock_out(key_id);
        }
        for certificate in other
            .certificates
            .into_values()
            .flat_map(BTreeMap::into_values)
        {
            self.add(certificate);
        }
    }

    /// A copy with all lock-outs, and with the certificates of some keys.
    pub fn only(&self, is_wanted: impl Fn(&String) -> bool) -> Self {
        let mut copy = self.clone();
        copy.certificates.retain(|key_id, _| is_wanted(key_id));
        copy
    }

    /// The ids of the keys that are locked out.
    pub fn locked_out(&self) -> &BTreeSet<String> {
        &self.locked_out
    }

    /// Whether a key has a certificate with this end.
    pub fn has(&self, key_id: &str, end: i64) -> bool {
        self.certificates
            .get(key_id)
            .is_some_and(|of_key| of_key.contains_key(&end))
    }

    /// For each key, the certificate that its holder should use now.
    pub fn due(&self, now: i64) -> impl Iterator<Item = &Summary> {
        self.certificates.values().filter_map(move |of_key| {
            let mut unexpired = of_key.range(now..).map(|(_, certificate)| certificate);
            unexpired.rfind(|certificate| due_time(certificate) <= now)
        })
    }

    fn add_line(&mut self, line: &str) -> Option<()> {
        match line.split_once(' ')? {
            ("certificate", text) => self.add(Summary::of(&BASE64_STANDARD.decode(text).ok()?)?),
            ("locked-out", key_id) if key_id.len() == 32 => {
                self.lock_out(key_id.to_ascii_lowercase())
            }
            _ => return None,
        }
        Some(())
    }
}

impl FromStr for Renewals {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let mut renewals = Self::default();
        for (index, line) in text.lines().map(str::trim).enumerate() {
            if !line.is_empty() {
                renewals
                    .add_line(line)
                    .with_context(|| format!("line {} is damaged", index + 1))?;
            }
        }
        Ok(renewals)
    }
}

impl fmt::Display for Renewals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for key_id in &self.locked_out {
            writeln!(f, "locked-out {key_id}")?;
        }
        for certificate in self.certificates.values().flat_map(BTreeMap::values) {
            writeln!(
                f,
                "certificate {}",
                BASE64_STANDARD.encode(&certificate.der)
            )?;
        }
        Ok(())
    }
}
