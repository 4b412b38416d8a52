//! [`Member`]: a process with a token.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Result, anyhow, ensure};
use catena_registry::{Endpoint, Scheme, ServiceName};
use catena_tls::{Trust, read_identity};
use catena_util::task::spawn;
use http::{Request, header::CONTENT_TYPE};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};
use tokio_util::task::AbortOnDropHandle;

use crate::{
    AUTHORITY_FILE, CERTIFICATES_PATH, CONTROL_PLANE, CertificateRequest, ControlPlane,
    Credentials, IDENTITY_FILE, Issued, Token, host_name,
};

/// The time for a connection and its handshake.
const CONNECT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

/// Keeps the certificate of a process valid until it is dropped.
pub struct Member {
    /// The service of the token.
    pub service: ServiceName,
    /// The files with the certificate.
    pub credentials: Arc<Credentials>,
    control_plane: ControlPlane,
    _renewal: AbortOnDropHandle<()>,
}

impl Member {
    /// Reads the token, and asks for a certificate in the background. The file is read again for
    /// each renewal, so a token can be replaced without a restart.
    pub fn start(token_file: &Path, control_plane: ControlPlane) -> Result<Self> {
        let service = Token::read(token_file)?.service().clone();
        let credentials = Arc::new(Credentials::new()?);
        let applicant = Applicant {
            service: service.clone(),
            token_file: token_file.to_owned(),
            control_plane: control_plane.clone(),
        };

        let renewed = credentials.clone();
        let renewal = async move { renewed.keep_renewed(|key| applicant.apply(key)).await };
        Ok(Self {
            service,
            credentials,
            control_plane,
            _renewal: AbortOnDropHandle::new(spawn(renewal)),
        })
    }

    /// Opens a connection for HTTP/2 to any instance of the control plane, with the certificate.
    pub async fn connect(&self) -> Result<TlsStream<TcpStream>> {
        let identity = self.credentials.path(IDENTITY_FILE);
        let mut config = Trust::read(&self.credentials.path(AUTHORITY_FILE))?
            .client_config()
            .with_client_cert_resolver(read_identity(&identity, &identity)?);
        config.alpn_protocols = vec![b"h2".to_vec()];

        let tls = TlsConnector::from(Arc::new(config));
        let connect = async |endpoint: &Endpoint| -> Result<_> {
            let stream = TcpStream::connect(endpoint.address()).await?;
            stream.set_nodelay(true)?;
            let name = host_name(CONTROL_PLANE).try_into()?;
            Ok(tls.connect(name, stream).await?)
        };

        let mut error = anyhow!("the control plane is not registered with https");
        for instance in self.control_plane.instances().await? {
            if let Some(endpoint) = instance.endpoint(&[Scheme::Https]) {
                error = match tokio::time::timeout(CONNECT_TIMEOUT, connect(endpoint)).await {
                    Ok(Ok(stream)) => return Ok(stream),
                    Ok(Err(error)) => error.context(format!("cannot connect to {endpoint}")),
                    Err(_elapsed) => anyhow!("{endpoint} does not answer"),
                };
            }
        }
        Err(error)
    }
}

struct Applicant {
    service: ServiceName,
    token_file: PathBuf,
    control_plane: ControlPlane,
}

impl Applicant {
    async fn apply(&self, public_key: Vec<u8>) -> Result<Issued> {
        let token = Token::read(&self.token_file)?;
        ensure!(
            *token.service() == self.service,
            "{} now has a token of {}, but this process is {}",
            self.token_file.display(),
            token.service(),
            self.service
        );
        let token = token.reveal();
        let body = serde_json::to_vec(&CertificateRequest { token, public_key })?;
        let request = Request::post(CERTIFICATES_PATH).header(CONTENT_TYPE, "application/json");
        let instance = self.control_plane.instances().await?.swap_remove(0);
        let request = request.body(body.into())?;
        self.control_plane.call(&instance, request).await
    }
}
