//! [`TlsFiles`]: the certificates with which a client connects to a store.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use catena_client::RemoteBuilder;

/// Paths of files in PEM format. An empty one is not set.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct TlsFiles {
    /// CA certificate of a store with TLS, in PEM format [default: the system's CAs]
    #[arg(
        long,
        global = true,
        env = "CATENA_CACERT",
        value_name = "FILE",
        default_value = "",
        hide_default_value = true
    )]
    pub cacert: String,

    /// Client certificate for a store that requires one, in PEM format
    #[arg(
        long,
        global = true,
        env = "CATENA_CERT",
        value_name = "FILE",
        default_value = "",
        hide_default_value = true
    )]
    pub cert: String,

    /// Key of the client certificate, in PEM format
    #[arg(
        long,
        global = true,
        env = "CATENA_KEY",
        value_name = "FILE",
        default_value = "",
        hide_default_value = true
    )]
    pub key: String,

    /// etcdctl's `--insecure-skip-tls-verify`: whether any certificate of the store is accepted.
    #[arg(skip)]
    pub skips_verification: bool,
}

impl TlsFiles {
    /// Whether any of the three paths is set.
    pub fn is_any_set(&self) -> bool {
        [&self.cacert, &self.cert, &self.key]
            .iter()
            .any(|path| !path.is_empty())
    }

    /// Reads the files, and adds them to a client.
    pub fn apply(&self, mut client: RemoteBuilder) -> Result<RemoteBuilder> {
        ensure!(
            self.cert.is_empty() == self.key.is_empty(),
            "--cert and --key belong together: set both, or neither"
        );

        if self.skips_verification {
            client = client.insecure_skip_tls_verify();
        }
        if !self.cacert.is_empty() {
            client = client.ca_certificate(read("--cacert", &self.cacert)?);
        }

        if !self.cert.is_empty() {
            let certificate = read("--cert", &self.cert)?;
            let key = read("--key", &self.key)?;
            let mut paths = [&self.cert, &self.key].into_iter();
            client = match paths.all(|path| Path::new(path).is_file()) {
                // They are read again later, so a renewed certificate needs no restart.
                true => client.client_certificate_files(&self.cert, &self.key),
                // For example, the pipe that a shell creates for `--cert <(…)`.
                false => client.client_certificate(certificate, key),
            };
        }
        Ok(client)
    }
}

fn read(flag: &str, path: &str) -> Result<Vec<u8>> {
    // The error below would print a private key.
    ensure!(
        !path.contains("-----BEGIN"),
        "{flag} has the content of a PEM file, but must be the path of the file"
    );
    std::fs::read(path).with_context(|| format!("cannot read {path}, the value of {flag}"))
}
