//! [`CertificateFault`]: why others would refuse a certificate of this program.

use std::{fmt, path::PathBuf};

use tokio_rustls::rustls::pki_types::CertificateDer;
use webpki::KeyUsage;

use super::{Identity, PeerNames, TlsSettings};
use crate::{
    Trust,
    handshake::certificate_fault,
    read_certificates,
    validity::Validity,
    x509::{ANY_PURPOSE, CLIENT_AUTH, Fields, PURPOSES, SERVER_AUTH},
};

/// Why others would refuse a certificate of this program, now or soon.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CertificateFault {
    /// The file of the certificate.
    pub path: PathBuf,
    /// What is wrong, such as "has expired".
    pub cause: String,
    /// Whether connections fail now. Otherwise they fail later, or only with some settings.
    pub is_fatal: bool,
}

impl fmt::Display for CertificateFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (path, cause) = (self.path.display(), &self.cause);
        write!(f, "the certificate in {path} {cause}")
    }
}

/// These checks block while files are read. They skip the files for which
/// [`TlsContext::open`](super::TlsContext::open) fails.
impl TlsSettings {
    /// The certificates that are not valid now, or that expire within two weeks.
    pub fn date_faults(&self) -> Vec<CertificateFault> {
        let identities = self.identity.iter().chain(&self.client_identity);
        let chains = identities.filter_map(Chain::read);
        chains.filter_map(|chain| chain.date_fault()).collect()
    }

    /// The faults in names, purposes and issuers. Others connect to `hosts`. With `is_for_peers`,
    /// they have the same settings as this program, which also connects to them.
    pub fn usage_faults(&self, hosts: &[String], is_for_peers: bool) -> Vec<CertificateFault> {
        let trust = match &self.authorities {
            Some(path) => Trust::read(path).ok(),
            None if is_for_peers && !self.trusts_any_server => Trust::system().ok(),
            None => None,
        };

        let mut faults = Vec::new();
        if let Some(chain) = self.identity.as_ref().and_then(Chain::read) {
            faults.extend(hosts.iter().filter_map(|host| chain.name_fault(host)));
            faults.extend(chain.purpose_fault(SERVER_AUTH, "serverAuth").or_else(|| {
                // Clients can trust other authorities than the member does.
                chain.issuer_fault(trust.as_ref()?, KeyUsage::server_auth(), is_for_peers)
            }));
        }

        let outgoing = self.client_identity.as_ref().or(self.identity.as_ref());
        let outgoing = outgoing.filter(|_| is_for_peers && self.verifies_clients);
        if let Some(chain) = outgoing.and_then(Chain::read) {
            faults.extend(chain.purpose_fault(CLIENT_AUTH, "clientAuth").or_else(|| {
                let trust = trust.as_ref().filter(|_| self.client_identity.is_some())?;
                chain.issuer_fault(trust, KeyUsage::client_auth(), true)
            }));
        }
        faults
    }
}

/// The content of a file of certificates.
struct Chain {
    path: PathBuf,
    certificate: CertificateDer<'static>,
    intermediates: Vec<CertificateDer<'static>>,
}

impl Chain {
    fn read(identity: &Identity) -> Option<Self> {
        let mut certificates = read_certificates(&identity.certificate).ok()?.into_iter();
        Some(Self {
            path: identity.certificate.clone(),
            certificate: certificates.next()?,
            intermediates: certificates.collect(),
        })
    }

    fn fault(&self, cause: String, is_fatal: bool) -> CertificateFault {
        CertificateFault {
            path: self.path.clone(),
            cause,
            is_fatal,
        }
    }

    fn date_fault(&self) -> Option<CertificateFault> {
        let validity = Validity::of(&self.certificate)?;
        match validity.fault() {
            Some(cause) => Some(self.fault(cause.to_owned(), true)),
            None => Some(self.fault(validity.warning()?, false)),
        }
    }

    fn name_fault(&self, host: &str) -> Option<CertificateFault> {
        let cause = format!("has no subject alternative name for {host}");
        let is_valid = PeerNames::of(&self.certificate).is_valid_for(host);
        (!is_valid).then(|| self.fault(cause, true))
    }

    fn purpose_fault(&self, purpose: &[u8], name: &str) -> Option<CertificateFault> {
        let fields = Fields::parse(&self.certificate)?;
        fields.extension(PURPOSES)?;
        let is_listed = fields.lists_purpose(purpose) || fields.lists_purpose(ANY_PURPOSE);
        (!is_listed).then(|| self.fault(format!("lacks the extended key usage {name}"), true))
    }

    fn issuer_fault(
        &self,
        trust: &Trust,
        usage: KeyUsage,
        is_fatal: bool,
    ) -> Option<CertificateFault> {
        // Verification would end at the dates, which have their own check.
        if Validity::of(&self.certificate)?.fault().is_some() {
            return None;
        }
        let verified = trust.verify_issuer(&self.certificate, &self.intermediates, usage);
        Some(self.fault(certificate_fault(&verified.err()?), is_fatal))
    }
}
