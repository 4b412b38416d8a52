//! Files and handshakes, with certificates that the tests create.

mod context;
mod files;
mod handshakes;

use base64::{Engine, prelude::BASE64_STANDARD};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair};

/// A self-signed certificate and its key, in PEM format.
struct Pair {
    certificate: String,
    key: String,
}

impl Pair {
    /// A certificate as `openssl req -x509` creates it: it is marked as an authority.
    fn new(common_name: &str, names: &[&str]) -> Self {
        Self::with(common_name, names, |_| {})
    }

    fn with(common_name: &str, names: &[&str], change: fn(&mut CertificateParams)) -> Self {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params
            .distinguished_name
            .push(DnType::CommonName, common_name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        Self {
            certificate: params.self_signed(&key).unwrap().pem(),
            key: key.serialize_pem(),
        }
    }

    /// A certificate without the field for the version. Its signature is wrong.
    fn of_version_1() -> Self {
        // With this name, the first two lengths in the certificate have two bytes each.
        let pair = Self::with(&"a".repeat(64), &[], |params| params.is_ca = IsCa::NoCa);
        let mut der =
            crate::pem::parse_certificates(pair.certificate.as_bytes()).unwrap()[0].to_vec();
        assert_eq!(der.drain(8..13).as_slice(), b"\xa0\x03\x02\x01\x02");
        for at in [2, 6] {
            let length = u16::from_be_bytes([der[at], der[at + 1]]) - 5;
            der[at..at + 2].copy_from_slice(&length.to_be_bytes());
        }
        Self {
            certificate: section("CERTIFICATE", &der),
            ..pair
        }
    }
}

fn section(label: &str, der: &[u8]) -> String {
    let body = BASE64_STANDARD.encode(der);
    format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")
}
