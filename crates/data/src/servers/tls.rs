//! [`Tls`]: encrypts the connections to a database server.

use std::{
    fs,
    io::{self, ErrorKind},
    sync::Arc,
};

use catena_tls::{Stream, Trust, handshake_failure, parse_identity, unverified_client_config};
use tokio_rustls::{
    TlsConnector,
    rustls::{ClientConfig, pki_types::ServerName},
};

use crate::OpenError;

/// The values of `ssl-mode`, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

impl Mode {
    pub(super) const MYSQL: &[(&str, Self)] = &[
        ("disabled", Self::Disable),
        ("preferred", Self::Prefer),
        ("required", Self::Require),
        ("verify_ca", Self::VerifyCa),
        ("verify_identity", Self::VerifyFull),
    ];

    pub(super) const POSTGRES: &[(&str, Self)] = &[
        ("disable", Self::Disable),
        ("allow", Self::Allow),
        ("prefer", Self::Prefer),
        ("require", Self::Require),
        ("verify-ca", Self::VerifyCa),
        ("verify-full", Self::VerifyFull),
    ];

    pub(super) fn parse(text: &str, modes: &[(&str, Self)]) -> Result<Self, OpenError> {
        let found = modes.iter().find(|it| it.0.eq_ignore_ascii_case(text));
        found.map(|it| it.1).ok_or_else(|| {
            let names = Vec::from_iter(modes.iter().map(|it| it.0)).join(", ");
            OpenError::configuration(format!("ssl-mode must be one of {names}"))
        })
    }
}

/// The files are read for each connection, so renewed certificates need no restart.
pub(super) struct Tls {
    pub(super) mode: Mode,
    /// The file with the only trusted authorities.
    authorities: Option<String>,
    /// The authorities of the system, if a mode that verifies has no file. Anyone can get a
    /// certificate from them, so the name is then verified in both modes.
    system: Option<Trust>,
    /// The files with the client's certificate and key.
    identity: Option<(String, String)>,
}

impl Tls {
    pub(super) fn new(
        mode: Mode,
        authorities: Option<String>,
        certificate: Option<String>,
        key: Option<String>,
    ) -> Result<Self, OpenError> {
        let invalid = |cause: &dyn ToString| OpenError::configuration(cause.to_string());
        if mode != Mode::Disable && certificate.is_some() != key.is_some() {
            return Err(invalid(&"ssl-cert and ssl-key must be given together"));
        }

        let system = (mode >= Mode::VerifyCa && authorities.is_none()).then(Trust::system);
        let tls = Self {
            mode,
            authorities,
            system: system.transpose().map_err(|error| invalid(&error))?,
            identity: certificate.zip(key),
        };
        if mode != Mode::Disable {
            tls.read_authorities().map_err(|error| invalid(&error))?;
            tls.config().map_err(|error| invalid(&error))?;
        }
        Ok(tls)
    }

    /// Performs the handshake. If it fails, the error has the kind `InvalidData`.
    pub(super) async fn connect(
        &self,
        host: &str,
        stream: Box<dyn Stream>,
    ) -> io::Result<Box<dyn Stream>> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::new(self.config()?));
        let stream = connector.connect(name.clone(), stream).await;
        let stream = stream.map_err(|error| failure(&error))?;
        if let Some(authorities) = self.read_authorities()? {
            // The handshake has proved that the server has the key of the first certificate.
            let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
            let name = (self.mode == Mode::VerifyFull).then_some(&name);
            let verified = authorities.verify_database_server(chain, name);
            verified.map_err(|error| failure(&io::Error::other(error)))?;
        }
        Ok(Box::new(stream))
    }

    fn config(&self) -> io::Result<ClientConfig> {
        let system = self.system.as_ref();
        let config = system.map_or_else(unverified_client_config, Trust::client_config);
        let Some((certificate, key)) = &self.identity else {
            return Ok(config.with_no_client_auth());
        };
        let identity = parse_identity(&read("ssl-cert", certificate)?, &read("ssl-key", key)?);
        let identity = identity.map_err(|error| unusable("ssl-cert or ssl-key", error))?;
        Ok(config.with_client_cert_resolver(identity))
    }

    fn read_authorities(&self) -> io::Result<Option<Trust>> {
        let Some(file) = &self.authorities else {
            return Ok(None);
        };
        let pem = read("ssl-ca", file)?;
        let trust = Trust::parse(&pem).map_err(|error| unusable("ssl-ca", error))?;
        Ok(Some(trust))
    }
}

/// The error for a server without TLS.
pub(super) fn not_offered() -> io::Error {
    io::Error::other("the server does not support TLS, which ssl-mode requires")
}

/// Reads a file. Variables such as `PGSSLCERT` may also hold its content.
fn read(parameter: &str, file: &str) -> io::Result<Vec<u8>> {
    match file.trim_start().starts_with("-----BEGIN") {
        true => Ok(file.into()),
        false => fs::read(file).map_err(|error| unusable(parameter, error)),
    }
}

fn unusable(parameter: &str, cause: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("cannot read the file in {parameter}: {cause}"))
}

fn failure(error: &io::Error) -> io::Error {
    let mut text = handshake_failure(error, "the server");
    if text.contains("trusted") {
        text.push_str("; set ssl-ca to the certificate of the authority that has signed it");
    }
    io::Error::new(ErrorKind::InvalidData, text)
}
