//! Certificate revocation lists (CRL, RFC 5280).
//!
//! As in etcd, only serial numbers count. The operator provides the file, so its signature, issuer
//! and dates are not checked: a list that has expired must not lock out all clients.

use std::{collections::BTreeSet, path::Path};

use crate::{
    FileError,
    der::{BIT_STRING, INTEGER, SEQUENCE, take},
    pem,
    x509::Fields,
};

/// Tags of the two encodings of a time.
const TIMES: [u8; 2] = [0x17, 0x18];

/// The serial numbers of revoked certificates.
#[derive(Debug, Default)]
pub(super) struct Revoked(BTreeSet<Vec<u8>>);

impl Revoked {
    /// Reads one list in DER format, or any number of lists in PEM format.
    pub(super) fn read(path: &Path) -> Result<Self, FileError> {
        let file = pem::read(path)?;
        if let Some(numbers) = serial_numbers(&file) {
            return Ok(Self(numbers));
        }
        let lists = pem::parse_revocation_lists(&file);
        let mut all = BTreeSet::new();
        for list in lists.map_err(|error| FileError::new(path, error))? {
            let damaged = || FileError::new(path, "a revocation list in it is damaged");
            all.extend(serial_numbers(&list).ok_or_else(damaged)?);
        }
        Ok(Self(all))
    }

    pub(super) fn contains(&self, certificate: &[u8]) -> bool {
        Fields::parse(certificate).is_some_and(|fields| self.0.contains(fields.serial_number))
    }
}

/// `None` if the bytes are not exactly one list.
fn serial_numbers(mut der: &[u8]) -> Option<BTreeSet<Vec<u8>>> {
    let take_time = |der: &mut &[u8]| TIMES.iter().find_map(|tag| take(der, *tag)).map(drop);
    let mut list = take(&mut der, SEQUENCE)?;
    let mut signed = take(&mut list, SEQUENCE)?;
    let _algorithm = take(&mut list, SEQUENCE)?;
    let _signature = take(&mut list, BIT_STRING)?;
    let _version = take(&mut signed, INTEGER);
    let _algorithm = take(&mut signed, SEQUENCE)?;
    let _issuer = take(&mut signed, SEQUENCE)?;
    take_time(&mut signed)?;

    let _next_update = take_time(&mut signed);
    let mut entries = match signed.first() {
        Some(&SEQUENCE) => take(&mut signed, SEQUENCE)?,
        _ => &[],
    };
    let mut numbers = BTreeSet::new();
    while !entries.is_empty() {
        numbers.insert(take(&mut take(&mut entries, SEQUENCE)?, INTEGER)?.to_vec());
    }
    der.is_empty().then_some(numbers)
}
