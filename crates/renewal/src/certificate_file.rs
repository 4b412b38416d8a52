//! [`CertificateFile`]: a certificate in PEM format, and the certificates that it has replaced.
//!
//! After a clock was ahead, the certificate is not valid yet, so its holder can reach nobody who has
//! another. It needs an earlier one, and may not create files beside its settings. So the earlier
//! certificates are comments before the PEM section, which readers must ignore (RFC 7468).

use std::{
    fs::File,
    io::{self, Write},
    path::Path,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use catena_tls::Summary;

use crate::error::{Error, Result};

const COMMENT: &str = "# replaced: ";

/// With these, the file still fits into one block of the disk.
const REPLACED_MAX: usize = 3;

#[derive(Clone)]
pub(crate) struct CertificateFile {
    pub(crate) current: Summary,
    /// The most recently replaced comes first.
    pub(crate) replaced: Vec<Summary>,
}

impl CertificateFile {
    pub(crate) fn read(path: &Path) -> Result<Self> {
        let current = Summary::read(path)?;
        let text = catena_text::read_file(path).unwrap_or_default();

        let comments = text.lines().filter_map(|line| line.strip_prefix(COMMENT));
        let replaced = comments.filter_map(|text| Summary::of(&BASE64_STANDARD.decode(text).ok()?));
        Ok(Self {
            current,
            replaced: replaced.collect(),
        })
    }

    pub(crate) fn replace(&mut self, new: Summary) {
        self.replaced.retain(|earlier| *earlier != new);
        let old = std::mem::replace(&mut self.current, new);
        self.replaced.insert(0, old);
        self.replaced.truncate(REPLACED_MAX);
    }

    pub(crate) fn write(&self, path: &Path) -> Result<()> {
        let mut text = String::new();
        for earlier in &self.replaced {
            text += &format!("{COMMENT}{}\n", BASE64_STANDARD.encode(&earlier.der));
        }
        text += &pem(&self.current);
        overwrite(path, text).map_err(|error| Error::Write(path.to_owned(), error))
    }
}

/// A certificate in PEM format.
pub fn pem(certificate: &Summary) -> String {
    let lines = certificate
        .der
        .chunks(48)
        .map(|line| BASE64_STANDARD.encode(line) + "\n");
    format!(
        "-----BEGIN CERTIFICATE-----\n{}-----END CERTIFICATE-----\n",
        lines.collect::<String>()
    )
}

/// The process may not create files beside its settings, so it cannot rename a new file. One write within
/// one block replaces the whole content instead, which also works on a full disk.
fn overwrite(path: &Path, text: String) -> io::Result<()> {
    let mut file = File::options().write(true).open(path)?;
    let old_length = file.metadata()?.len() as usize;

    let mut bytes = text.into_bytes();
    bytes.resize(bytes.len().max(old_length), b'\n');

    file.write_all(&bytes)?;
    file.sync_all()
}
