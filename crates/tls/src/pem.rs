//! Reads PEM files (RFC 7468).
//!
//! Sections are found by their markers, not by lines. So a file can have byte-order marks, lack
//! line breaks, or have `\n` in their place, as text that was copied from JSON does.

use std::{fs, path::Path};

use tokio_rustls::rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer, pem::PemObject,
};

use crate::{FileError, Unusable, x509::Fields};

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";

/// Reads all certificates in a file, at least one.
pub fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, FileError> {
    parse_certificates(&read(path)?).map_err(|error| FileError::new(path, error))
}

/// Reads the first private key in a file.
pub fn read_key(path: &Path) -> Result<PrivateKeyDer<'static>, FileError> {
    parse_key(&read(path)?).map_err(|error| FileError::new(path, error))
}

pub(crate) fn read(path: &Path) -> Result<Vec<u8>, FileError> {
    fs::read(path).map_err(|error| FileError::new(path, error))
}

/// All certificates in the content of a file, at least one.
pub(crate) fn parse_certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, Unusable> {
    let mut certificates = Vec::new();
    for section in sections(file)? {
        match section.label.as_str() {
            "CERTIFICATE" | "X509 CERTIFICATE" => {
                let certificate = section.decode::<CertificateDer<'static>>("CERTIFICATE");
                let certificate = certificate.filter(|der| Fields::parse(der).is_some());
                certificates.push(certificate.ok_or_else(|| section.damaged("certificate"))?);
            }
            "TRUSTED CERTIFICATE" => return Err(other_format("OpenSSL's trust format", "x509")),
            "PKCS7" => return Err(other_format("PKCS#7 format", "pkcs7 -print_certs")),
            _ => {}
        }
    }

    match certificates.is_empty() {
        true => Err(missing("certificate", file)),
        false => Ok(certificates),
    }
}

/// The first private key in the content of a file.
pub(crate) fn parse_key(file: &[u8]) -> Result<PrivateKeyDer<'static>, Unusable> {
    let mut sections = sections(file)?.into_iter();
    let section = sections.find(|section| section.label.ends_with("PRIVATE KEY"));
    let section = section.ok_or_else(|| missing("private key", file))?;
    if section.label == "ENCRYPTED PRIVATE KEY" || section.body.contains("Proc-Type:") {
        return Err(Unusable::new(
            "the key is encrypted: remove the passphrase with `openssl pkey -in FILE -out NEW`",
        ));
    }

    match section.label.as_str() {
        label @ ("PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY") => {
            section.decode(label).ok_or_else(|| section.damaged("key"))
        }
        "OPENSSH PRIVATE KEY" => Err(Unusable::new(
            "the key is in OpenSSH's format: convert it with `ssh-keygen -p -m pkcs8 -f FILE`",
        )),
        _ => Err(Unusable::new("the key is not for RSA, ECDSA or Ed25519")),
    }
}

/// The label and the content of the first section of a file.
pub(crate) fn first_section(file: &[u8]) -> Option<(String, Vec<u8>)> {
    let section = sections(file).ok()?.into_iter().next()?;
    // This only decodes Base64, so the content need not be a certificate.
    let content: CertificateDer<'static> = section.decode("CERTIFICATE")?;
    Some((section.label, content.to_vec()))
}

/// All revocation lists in the content of a file, at least one.
pub(crate) fn parse_revocation_lists(
    file: &[u8],
) -> Result<Vec<CertificateRevocationListDer<'static>>, Unusable> {
    const LABEL: &str = "X509 CRL";
    let mut lists = Vec::new();
    for section in sections(file)? {
        if section.label == LABEL {
            let list = section.decode(LABEL);
            lists.push(list.ok_or_else(|| section.damaged("revocation list"))?);
        }
    }
    match lists.is_empty() {
        true => Err(Unusable::new(
            "it has no complete revocation list in PEM or DER format",
        )),
        false => Ok(lists),
    }
}

fn missing(what: &str, file: &[u8]) -> Unusable {
    let hint = match file {
        [0x30, 0x77 | 0x80..=0x83, ..] => ": it is binary, such as DER or PKCS#12",
        _ => "",
    };
    Unusable::new(format!("it has no {what} in PEM format{hint}"))
}

fn other_format(format: &str, command: &str) -> Unusable {
    Unusable::new(format!(
        "it has a certificate in {format}: convert it with `openssl {command} -in FILE`"
    ))
}

/// The text between a BEGIN marker and its END marker.
struct Section {
    /// In upper case. In a damaged file it can be a part of a key, so errors do not contain it.
    label: String,
    body: String,
    /// The line of the BEGIN marker, from 1.
    line: usize,
}

impl Section {
    fn decode<T: PemObject>(&self, label: &str) -> Option<T> {
        let body: String = self.body.split_whitespace().collect();
        let pem = format!("{BEGIN}{label}{DASHES}\n{body}\n{END}{label}{DASHES}\n");
        // The errors of this parser quote their input.
        T::from_pem_slice(pem.as_bytes()).ok()
    }

    fn damaged(&self, what: &str) -> Unusable {
        let line = self.line;
        Unusable::new(format!("the {what} that begins in line {line} is damaged"))
    }
}

/// All sections of a file. Text between them is skipped, unless it has a marker.
fn sections(file: &[u8]) -> Result<Vec<Section>, Unusable> {
    let text = text(file);
    let upper = text.to_ascii_uppercase();
    let mut parts = upper.split(BEGIN);
    let before = parts.next().unwrap_or_default();
    check_no_end(before, 1)?;

    let (mut offset, mut line) = (before.len(), 1 + line_breaks(before));
    let mut sections = Vec::new();
    for part in parts {
        offset += BEGIN.len();
        let label = part.split_once(DASHES).map_or(part, |(label, _)| label);
        let end = format!("{END}{label}{DASHES}");
        let start = label.len() + DASHES.len();
        let Some((body, after)) = part.get(start..).and_then(|rest| rest.split_once(&end)) else {
            return Err(Unusable::new(format!(
                "the BEGIN marker in line {line} has no matching END marker: the file is incomplete"
            )));
        };

        check_no_end(after, line + line_breaks(body))?;
        sections.push(Section {
            label: label.to_owned(),
            body: text[offset + start..][..body.len()].to_owned(),
            line,
        });
        offset += part.len();
        line += line_breaks(part);
    }
    Ok(sections)
}

/// Refuses text between sections that has the end of a section. The text starts in `line`.
fn check_no_end(text: &str, line: usize) -> Result<(), Unusable> {
    match text.split_once(END) {
        None => Ok(()),
        Some((before, _)) => Err(Unusable::new(format!(
            "the END marker in line {} has no matching BEGIN marker: the file is incomplete",
            line + line_breaks(before)
        ))),
    }
}

fn line_breaks(text: &str) -> usize {
    text.matches('\n').count()
}

/// The text of a file, without comments and escaped line breaks. Windows PowerShell writes UTF-16.
fn text(file: &[u8]) -> String {
    // A byte-order mark selects another encoding than UTF-8.
    let (text, _encoding, _has_errors) = encoding_rs::UTF_8.decode(file);
    // Files that were appended to this one leave their marks, and UTF-16 leaves null characters.
    let text = text.replace(['\u{feff}', '\0'], "");

    let lines = text.split_inclusive(['\n', '\r']);
    let lines = lines.map(|line| match line.trim_start().starts_with('#') {
        true => &line[line.trim_end().len()..],
        false => line,
    });
    let text: String = lines.collect();
    text.replace("\\r", " ").replace("\\n", " ")
}
