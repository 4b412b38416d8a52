//! The cryptography below TLS.

use tokio_rustls::rustls::crypto::{CryptoProvider, ring};

/// The algorithms of the library `ring`. They include no post-quantum key exchange.
#[expect(
    deprecated,
    reason = "rustls prefers aws-lc, which would add a large C library to every build"
)]
pub fn ring_provider() -> CryptoProvider {
    ring::default_provider()
}
