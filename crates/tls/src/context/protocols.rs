//! [`Protocols`]: the versions of TLS and the cipher suites that a connection may use.

use std::{ops::RangeInclusive, sync::Arc};

use tokio_rustls::rustls::{
    CipherSuite, SupportedCipherSuite,
    crypto::{CryptoProvider, ring},
};

use crate::{Unusable, ecdsa};

/// The suites of TLS 1.2 that are implemented, by their names in Go.
#[rustfmt::skip]
const SUITES: [(&str, CipherSuite); 8] = [
    ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256),
    ("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384),
    ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256),
    ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256),
    ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256),
    ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384),
    ("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256),
    ("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256),
];

/// The suites of TLS 1.3. As in Go, they are offered whether they are listed or not.
const TLS13_SUITES: [&str; 3] = [
    "TLS_AES_128_GCM_SHA256",
    "TLS_AES_256_GCM_SHA384",
    "TLS_CHACHA20_POLY1305_SHA256",
];

/// Go's other suites. They are not implemented, because they have a weak cipher or no forward
/// secrecy.
const LEGACY_SUITES: [&str; 16] = [
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_RSA_WITH_RC4_128_SHA",
];

/// A version of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum TlsVersion {
    /// TLS 1.2.
    V12,
    /// TLS 1.3.
    V13,
}

/// The versions of TLS and the cipher suites that a connection may use. The default allows all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Protocols {
    /// A version is turned off by excluding all its suites. At least one suite remains.
    excluded: Vec<CipherSuite>,
}

impl Protocols {
    /// Allows these versions. Unless `suites` is empty, TLS 1.2 is limited to these cipher suites,
    /// which are named as in Go. Fails if a name is unknown, or if no suite remains.
    pub fn new(versions: RangeInclusive<TlsVersion>, suites: &[String]) -> Result<Self, Unusable> {
        let mut listed = Vec::new();
        for name in suites {
            match SUITES.iter().find(|(known, _)| known == name) {
                Some((_, suite)) => listed.push(*suite),
                None if TLS13_SUITES.contains(&name.as_str()) || Self::is_legacy_suite(name) => {}
                None => {
                    let error = format!("unexpected TLS cipher suite {name:?}");
                    return Err(Unusable::new(error));
                }
            }
        }

        let is_allowed = |suite: &&SupportedCipherSuite| match suite.tls13() {
            Some(_) => versions.contains(&TlsVersion::V13),
            None => {
                versions.contains(&TlsVersion::V12)
                    && (suites.is_empty() || listed.contains(&suite.suite()))
            }
        };

        let (allowed, excluded): (Vec<_>, Vec<_>) =
            ring::DEFAULT_CIPHER_SUITES.iter().partition(is_allowed);
        if allowed.is_empty() {
            return Err(Unusable::new(
                "none of the cipher suites is supported: add one with ECDHE and with GCM or CHACHA20, or allow TLS 1.3",
            ));
        }

        let excluded = excluded.into_iter().map(SupportedCipherSuite::suite);
        Ok(Self {
            excluded: excluded.collect(),
        })
    }

    /// Whether Go has this cipher suite, but this program never uses it.
    pub fn is_legacy_suite(name: &str) -> bool {
        LEGACY_SUITES.contains(&name)
    }

    pub(super) fn provider(&self) -> Arc<CryptoProvider> {
        let mut provider = ecdsa::provider();
        let suites = &mut provider.cipher_suites;
        suites.retain(|suite| !self.excluded.contains(&suite.suite()));
        Arc::new(provider)
    }
}
