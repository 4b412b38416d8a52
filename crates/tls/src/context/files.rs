//! [`Files`]: creates the configuration of each handshake from the current files.

use std::{
    iter,
    sync::{Arc, OnceLock},
};

use parking_lot::Mutex;
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, ServerConfig,
    client::{ResolvesClientCert, Resumption},
    crypto::CryptoProvider,
    server::NoServerSessionStorage,
    sign::SingleCertAndKey,
};

use super::{Identity, PeerNames, Peers, TlsSettings, revocation::Revoked};
use crate::{
    FileError, Reloader, Summary, Trust, Unusable, read_identity,
    validity::Validity,
    verifier::{Check, Verifier},
};

/// The protocols of ALPN. gRPC needs the first.
const HTTP2: &[u8] = b"h2";
const HTTP1: &[u8] = b"http/1.1";

/// The error for a trusted certificate that has none of the allowed names. rustls never returns it,
/// and sends the same alert for it as etcd does.
pub(super) const NAME_NOT_ALLOWED: CertificateError = CertificateError::NotValidForName;

/// The files of [`TlsSettings`]. Each is reloaded on its own, so that a damaged key does not keep a
/// new revocation list from being used. All methods block while files are read.
#[derive(Debug)]
pub(super) struct Files {
    settings: Arc<TlsSettings>,
    provider: Arc<CryptoProvider>,
    identity: Option<Reloader<Arc<SingleCertAndKey>, FileError>>,
    client_identity: Option<Reloader<Arc<SingleCertAndKey>, FileError>>,
    trust: Reloader<Trust, Unusable>,
    revoked: Option<Reloader<Revoked, FileError>>,
    pub(super) peers: OnceLock<Arc<Peers>>,
}

impl Files {
    /// Reads no file yet.
    pub(super) fn new(settings: TlsSettings) -> Self {
        let trust = match settings.authorities.clone() {
            Some(path) => Reloader::new(vec![path.clone()], move || {
                Trust::read(&path).map_err(Unusable::new)
            }),
            None => Reloader::new(Vec::new(), Trust::system),
        };

        let revoked = settings.revocation_list.clone();
        let revoked =
            revoked.map(|path| Reloader::new(vec![path.clone()], move || Revoked::read(&path)));
        Self {
            provider: settings.protocols.provider(),
            identity: settings.identity.clone().map(identity_reloader),
            client_identity: settings.client_identity.clone().map(identity_reloader),
            trust,
            revoked,
            peers: OnceLock::new(),
            settings: Arc::new(settings),
        }
    }

    pub(super) fn settings(&self) -> &TlsSettings {
        &self.settings
    }

    /// Reads every file that the settings name.
    pub(super) fn check(&self) -> Result<(), Unusable> {
        load(self.identity.as_ref())?;
        load(self.client_identity.as_ref())?;
        load(self.revoked.as_ref())?;
        let accepts_clients = self.identity.is_some() && self.settings.verifies_clients;
        if self.settings.authorities.is_some() || accepts_clients {
            self.trust.load()?;
        }
        Ok(())
    }

    pub(super) fn reload_error(&self) -> Option<String> {
        let mut identities = self.identity.iter().chain(&self.client_identity);
        identities
            .find_map(Reloader::reload_error)
            .or_else(|| self.trust.reload_error())
            .or_else(|| self.revoked.as_ref()?.reload_error())
    }

    pub(super) fn server_config(&self) -> Result<ServerConfig, Unusable> {
        let identity = load(self.identity.as_ref())?;
        let identity = identity.ok_or_else(|| Unusable::new("there is no certificate"))?;
        let builder = ServerConfig::builder_with_provider(self.provider.clone());
        let builder = builder.with_safe_default_protocol_versions();
        let builder = builder.map_err(Unusable::new)?;
        let builder = match self.settings.verifies_clients {
            true => builder.with_client_cert_verifier(self.verifier(true)?),
            false => builder.with_no_client_auth(),
        };
        let mut config = builder.with_cert_resolver(Arc::<SingleCertAndKey>::clone(&identity));
        config.alpn_protocols = vec![HTTP2.to_vec(), HTTP1.to_vec()];
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    pub(super) fn client_config(&self) -> Result<ClientConfig, Unusable> {
        let verifier = self.verifier(!self.settings.trusts_any_server)?;
        let builder = ClientConfig::builder_with_provider(self.provider.clone());
        let builder = builder.with_safe_default_protocol_versions();
        let builder = builder.map_err(Unusable::new)?.dangerous();
        let builder = builder.with_custom_certificate_verifier(verifier);
        let mut config = match load(self.client_identity.as_ref().or(self.identity.as_ref()))? {
            Some(identity) => {
                builder.with_client_cert_resolver(Arc::<SingleCertAndKey>::clone(&identity))
            }
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![HTTP2.to_vec()];
        config.resumption = Resumption::disabled();
        Ok(config)
    }

    fn verifier(&self, checks_issuer: bool) -> Result<Arc<Verifier>, Unusable> {
        let trust = checks_issuer.then(|| self.trust.load()).transpose()?;
        let revoked = load(self.revoked.as_ref())?.unwrap_or_default();
        let (settings, peers) = (self.settings.clone(), self.peers.get().cloned());
        let check: Check = Box::new(move |certificate, intermediates| {
            let intermediates = intermediates.iter().map(|certificate| &certificate[..]);
            let mut chain = iter::once(&certificate[..]).chain(intermediates);
            if chain.any(|certificate| revoked.contains(certificate)) {
                return Err(CertificateError::Revoked.into());
            }
            if let Some(peers) = &peers
                && Summary::of(certificate).is_none_or(|peer| peers.is_locked_out(&peer.key_id))
            {
                return Err(CertificateError::Revoked.into());
            }

            match settings.allows(&PeerNames::of(certificate)) {
                true => Ok(()),
                false => Err(NAME_NOT_ALLOWED.into()),
            }
        });
        Ok(Verifier::new(trust.as_deref().cloned(), Some(check)))
    }
}

/// A certificate that is valid now is replaced only by another such certificate.
fn identity_reloader(identity: Identity) -> Reloader<Arc<SingleCertAndKey>, FileError> {
    let Identity { certificate, key } = identity;
    let in_use = Mutex::new(None::<Validity>);
    Reloader::new(vec![certificate.clone(), key.clone()], move || {
        let identity = read_identity(&certificate, &key)?;
        let presented = identity.resolve(&[], &[]);
        let validity = presented.and_then(|presented| Validity::of(presented.cert.first()?));
        let mut in_use = in_use.lock();
        if let Some(fault) = validity.and_then(Validity::fault)
            && in_use.is_some_and(|in_use| in_use.fault().is_none())
        {
            let reason = format!("the certificate {fault}");
            return Err(FileError::new(&certificate, reason));
        }
        *in_use = validity;
        Ok(identity)
    })
}

fn load<T>(file: Option<&Reloader<T, FileError>>) -> Result<Option<Arc<T>>, Unusable> {
    file.map(Reloader::load).transpose().map_err(Unusable::new)
}
