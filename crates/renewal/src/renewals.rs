//! [`Renewals`]: future certificates, and the keys that are locked out.
//!
//! Both only grow, so copies merge in any order, and an old copy cannot undo a lock-out.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    io::ErrorKind,
    path::Path,
    str::FromStr,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use catena_tls::Summary;

use crate::{
    decide,
    error::{Error, Result},
    notice,
};

/// As text, it has lines `certificate BASE64` and `locked-out KEY-ID`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Renewals {
    /// By the id of the key, and by the end of the validity.
    certificates: BTreeMap<String, BTreeMap<i64, Summary>>,
    locked_out: BTreeSet<String>,
    /// The [`notice`] about each key that is locked out. In the text, it is a certificate.
    notices: BTreeMap<String, Summary>,
}

impl Renewals {
    /// Reads a file. A missing file is empty.
    pub fn read(path: &Path) -> Result<Self> {
        let text = match catena_text::read_file(path) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Self::default()),
            Err(error) => return Err(Error::Read(path.to_owned(), error)),
        };

        text.parse()
            .map_err(|error| Error::DamagedFile(path.to_owned(), Box::new(error)))
    }

    /// Adds a certificate, unless its key is locked out. Expired ones stay, because the clock may be ahead.
    pub fn add(&mut self, certificate: Summary) {
        if let Some(key_id) = notice::key_id(&certificate).map(str::to_owned) {
            self.lock_out(key_id.clone());
            self.notices.entry(key_id).or_insert(certificate);
            return;
        }

        let end = certificate.validity.end;
        let key_id = &certificate.key_id;
        if self.locked_out.contains(key_id) {
            return;
        }

        let of_key = self.certificates.entry(key_id.clone()).or_default();
        of_key.insert(end, certificate);
    }

    /// Only for the administrator, who can sign them again.
    pub fn drop_expired(&mut self, now: i64) {
        for of_key in self.certificates.values_mut() {
            of_key.retain(|end, _| *end > now);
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

        let by_key = other.certificates.into_values();
        for certificate in by_key
            .flat_map(BTreeMap::into_values)
            .chain(other.notices.into_values())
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

    /// The notices, by the ids of their keys. Lock-outs of 0.5.0 can lack one.
    pub fn notices(&self) -> &BTreeMap<String, Summary> {
        &self.notices
    }

    /// Whether a key has a certificate with this end.
    pub fn has(&self, key_id: &str, end: i64) -> bool {
        self.certificates
            .get(key_id)
            .is_some_and(|of_key| of_key.contains_key(&end))
    }

    /// For each key, the certificate that its holder should use now.
    pub fn due(&self, now: i64) -> impl Iterator<Item = &Summary> {
        self.certificates
            .values()
            .filter_map(move |of_key| decide::due(of_key.values(), now))
    }

    fn add_line(&mut self, line: &str) -> Option<()> {
        match line.split_once(' ')? {
            ("certificate", text) => {
                let der = BASE64_STANDARD.decode(text).ok()?;
                self.add(Summary::of(&der)?);
            }
            ("locked-out", key_id) if key_id.len() == 32 => {
                self.lock_out(key_id.to_ascii_lowercase())
            }
            _ => return None,
        }
        Some(())
    }
}

impl FromStr for Renewals {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let mut renewals = Self::default();
        for (index, line) in text.lines().map(str::trim).enumerate() {
            if !line.is_empty() {
                renewals
                    .add_line(line)
                    .ok_or(Error::DamagedLine(index + 1))?;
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
        let certificates = self.certificates.values().flat_map(BTreeMap::values);
        for certificate in certificates.chain(self.notices.values()) {
            let text = BASE64_STANDARD.encode(&certificate.der);
            writeln!(f, "certificate {text}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_out_survives_a_merge_in_either_order() {
        let certificate = Summary {
            key_id: "key".to_owned(),
            names: Default::default(),
            validity: 0..i64::MAX,
            der: Vec::new(),
        };
        let mut locked = Renewals::default();
        locked.lock_out(certificate.key_id.clone());
        let mut older = Renewals::default();
        older.add(certificate);

        for (first, second) in [(&locked, &older), (&older, &locked)] {
            let mut merged = first.clone();
            merged.merge(second.clone());
            assert_eq!(merged, locked);
        }
    }

    #[test]
    fn damaged_line_is_reported_with_its_number() {
        for line in [
            "locked-out 12",
            "certificate !",
            "certificate AAAA",
            "other",
        ] {
            let parsed = format!("\n{line}\n").parse::<Renewals>();
            assert!(matches!(parsed, Err(Error::DamagedLine(2))), "{line}");
        }
    }
}
