//! Files are read whole, or refused with the cause.

use std::{fs, path::Path};

use super::{Pair, section};
use crate::{
    parse_identity,
    pem::{parse_certificates, parse_key},
    read_certificates, read_identity, read_key, read_roots,
};

#[test]
fn errors_name_the_file_and_the_reason() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file.pem");
    let errors = || {
        [
            read_certificates(&path).unwrap_err().to_string(),
            read_roots(&path).unwrap_err().to_string(),
            read_key(&path).unwrap_err().to_string(),
        ]
    };

    let shown = format!("cannot use {}: ", path.display());
    for error in errors() {
        assert!(
            error.starts_with(&format!("{shown}No such file")),
            "{error}"
        );
    }
    fs::write(&path, "port = 1\n").unwrap();

    let [certificates, roots, key] = errors();
    let expected = format!("{shown}it has no certificate in PEM format");
    assert_eq!([certificates, roots], [expected.clone(), expected]);
    assert_eq!(key, format!("{shown}it has no private key in PEM format"));
}

#[test]
fn all_spellings_of_a_file_give_the_same_result() {
    let (own, other) = (Pair::new("a", &[]), Pair::new("b", &[]));
    let parts = [&own.certificate, &own.key, &other.certificate];
    let each = |change: fn(&str) -> String| parts.map(|part| change(part)).concat().into_bytes();
    let plain = String::from_utf8(each(str::to_owned)).unwrap();
    let utf16 = |bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
        format!("\u{feff}{plain}")
            .encode_utf16()
            .flat_map(bytes)
            .collect()
    };

    let disabled = Pair::new("c", &[]).certificate;
    let disabled: String = disabled.lines().map(|line| format!("# {line}\n")).collect();
    let certificates = parse_certificates(plain.as_bytes()).unwrap();
    let key = parse_key(plain.as_bytes()).unwrap();
    assert_eq!(certificates.len(), 2);

    for (name, file) in [
        ("byte-order marks", each(|part| format!("\u{feff}{part}"))),
        ("no final newlines", each(|part| part.trim_end().to_owned())),
        ("CRLF", each(|part| part.replace('\n', "\r\n"))),
        ("spaces", each(|part| part.replace('\n', " "))),
        ("escapes", each(|part| part.replace('\n', "\\n"))),
        ("indented", each(|part| part.replace('\n', "\n  "))),
        ("lower case", each(|part| part.replace("-BEGIN", "-begin"))),
        ("attributes", each(|part| format!("subject=CN = é\n{part}"))),
        ("a comment", (disabled + &plain).into_bytes()),
        ("UTF-16LE", utf16(u16::to_le_bytes)),
        ("UTF-16BE", utf16(u16::to_be_bytes)),
    ] {
        assert_eq!(parse_certificates(&file).unwrap(), certificates, "{name}");
        assert_eq!(parse_key(&file).unwrap(), key, "{name}");
    }
}

#[test]
fn a_file_that_lacks_any_line_is_refused() {
    let file = Pair::new("a", &[]).certificate + &Pair::new("b", &[]).certificate;
    for lost in 0..file.lines().count() {
        let mut lines: Vec<_> = file.lines().collect();
        lines.remove(lost);
        let error = parse_certificates(lines.join("\n").as_bytes()).unwrap_err();
        assert!(error.to_string().contains(" in line "), "{lost}: {error}");
    }
}

#[test]
fn errors_name_the_cause() {
    let (own, other) = (Pair::new("a", &[]), Pair::new("b", &[]));
    let Pair { certificate, key } = &own;
    let with_header = key.replacen("-----\n", "-----\nProc-Type: 4,ENCRYPTED\n", 1);
    let p224 = section(
        "EC PRIVATE KEY",
        b"\x30\x09\xa0\x07\x06\x05\x2b\x81\x04\x00\x21",
    );

    let reversed = other.certificate.clone() + certificate;
    let label = |text: &str, old: &str, new: &str| text.replace(old, &format!("{new} {old}"));
    for (certificates, key, expected) in [
        (
            certificate,
            &label(key, "PRIVATE KEY", "ENCRYPTED"),
            "is encrypted",
        ),
        (certificate, &with_header, "is encrypted"),
        (
            certificate,
            &label(key, "PRIVATE KEY", "OPENSSH"),
            "OpenSSH",
        ),
        (certificate, &p224, "the curve P-224"),
        (certificate, &other.key, "does not belong"),
        (
            &reversed,
            key,
            "wrong order: the key belongs to certificate 2",
        ),
        (
            &label(certificate, "CERTIFICATE", "TRUSTED"),
            key,
            "trust format",
        ),
    ] {
        let error = parse_identity(certificates.as_bytes(), key.as_bytes()).unwrap_err();
        assert!(error.to_string().contains(expected), "{expected}: {error}");
    }

    let der = &parse_certificates(certificate.as_bytes()).unwrap()[0];
    let error = parse_certificates(der).unwrap_err().to_string();
    assert!(error.contains("such as DER"), "{error}");
}

#[test]
fn no_error_contains_a_part_of_the_key() {
    let Pair { certificate, key } = Pair::new("a", &[]);
    let check = |error: String| {
        let mut parts = key.lines().nth(2).unwrap().as_bytes().windows(8);
        let has = |part| error.as_bytes().windows(8).any(|found| found == part);
        // A list of bytes would have many digits.
        let digits = error.matches(char::is_numeric).count();
        assert!(!parts.any(has) && digits < 24, "{error}");
    };

    for separator in ["\n", " ", "\\n", ""] {
        let key = key.replace('\n', separator);
        for at in 0..key.len() {
            let (before, after) = (&key[..at], &key[at + 1..]);
            for file in [before.to_owned(), format!("{before}é{after}")] {
                if let Err(error) = parse_identity(certificate.as_bytes(), file.as_bytes()) {
                    check(format!("{error} {error:?}"));
                }
            }
        }
        let error = read_key(Path::new(&key)).unwrap_err();
        check(format!("{error} {error:?}"));
    }
}

#[test]
fn a_certificate_of_version_1_can_be_presented() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("both.pem");
    let Pair { certificate, key } = Pair::of_version_1();
    fs::write(&path, certificate + &key).unwrap();
    read_identity(&path, &path).unwrap();
}
