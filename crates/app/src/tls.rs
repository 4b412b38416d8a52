//! TLS for services, and for the clients that call other services or the store.

use std::path::PathBuf;

use catena_client::RemoteBuilder;
use catena_middleware::serve::{MoreCertificates, ServerTls, ServerTlsFiles};
use catena_registry::channel::{ChannelOptions, Identity, Roots, TlsOptions};

use crate::{Settings, StartError};

/// The settings for TLS: paths of files in PEM format. An empty path means that the file is not
/// set.
#[derive(Clone, Default)]
pub(crate) struct TlsSettings {
    pub(crate) certificate: String,
    pub(crate) key: String,
    pub(crate) client_ca: String,
    pub(crate) services_ca: String,
    pub(crate) services_certificate: String,
    pub(crate) services_key: String,
    /// The file with the token for a certificate of the mesh.
    pub(crate) mesh_token: String,
}

impl TlsSettings {
    /// Checks that each certificate has its key, and that there is none beside that of the mesh.
    pub(crate) fn check(&self) -> Result<(), StartError> {
        if self.services_certificate.is_empty() != self.services_key.is_empty() {
            let text = "--services-cert and --services-key belong together: set both, or neither";
            return Err(StartError::Setting(text.to_owned()));
        }
        let has_own = !self.certificate.is_empty() || !self.services_certificate.is_empty();
        if has_own && !self.mesh_token.is_empty() {
            let text = "with --mesh-token, the mesh provides the certificate: remove --tls-cert \
                        and --services-cert";
            return Err(StartError::Setting(text.to_owned()));
        }
        self.server_files().map(drop)
    }

    fn server_files(&self) -> Result<Option<ServerTlsFiles>, StartError> {
        let Self {
            certificate,
            key,
            client_ca,
            ..
        } = self;
        let files = ServerTlsFiles::from_settings("--tls", certificate, key, client_ca);
        files.map_err(StartError::Setting)
    }

    /// TLS for a service: with its `own` files, or else with those in the settings.
    pub(crate) fn server(
        &self,
        own: Option<ServerTlsFiles>,
        more: MoreCertificates,
    ) -> Result<Option<(ServerTls, Vec<ServerTlsFiles>)>, StartError> {
        let files = match own {
            Some(files) => Some(files),
            None => self.server_files()?,
        };
        let files = Vec::from_iter(files.into_iter().chain(more.files));
        if files.is_empty() && more.hosts.is_none() {
            return Ok(None);
        }
        let tls = ServerTls::open_all(files.clone(), more.hosts.unwrap_or_default());
        let tls = tls.map(|tls| Some((tls, files)));
        tls.map_err(|error| StartError::Setting(format!("cannot serve with TLS: {error}")))
    }

    /// The options of clients of other services. To services that require a certificate, they
    /// present the client certificate, or else the certificate that this program serves with.
    pub(crate) fn channel_options(&self) -> ChannelOptions {
        let (certificate, key) = match self.services_certificate.is_empty() {
            true => (&self.certificate, &self.key),
            false => (&self.services_certificate, &self.services_key),
        };
        let identity = (!certificate.is_empty() && !key.is_empty()).then(|| Identity {
            certificates: PathBuf::from(certificate),
            key: PathBuf::from(key),
        });

        let roots = match self.services_ca.as_str() {
            "" => Roots::System,
            path => Roots::File(path.into()),
        };
        ChannelOptions {
            tls: Some(TlsOptions {
                roots,
                identity,
                ..TlsOptions::default()
            }),
            ..ChannelOptions::default()
        }
    }
}

impl Settings {
    /// Applies `--cacert`, `--cert` and `--key`.
    pub(crate) fn with_store_tls(
        &self,
        mut store: RemoteBuilder,
    ) -> Result<RemoteBuilder, StartError> {
        let tls = &self.store_tls;
        if !tls.ca.is_empty() {
            let ca = std::fs::read(&tls.ca).map_err(|error| {
                StartError::Setting(format!("cannot read --cacert {}: {error}", tls.ca))
            })?;
            store = store.ca_certificate(ca);
        }

        match (tls.certificate.as_str(), tls.key.as_str()) {
            ("", "") => {}
            ("", _) | (_, "") => {
                let text = "--cert and --key belong together: set both, or neither";
                return Err(StartError::Setting(text.to_owned()));
            }
            (certificate, key) => store = store.client_certificate_files(certificate, key),
        }
        Ok(store)
    }
}
