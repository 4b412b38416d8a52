//! [`ControlPlane`]: finds the instances of the control plane, and calls them.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use catena_client::{Kv, pb::RangeRequest, request};
use catena_registry::{
    Change, Discovery, Instance, Registry, ServiceName,
    channel::{ChannelOptions, HttpClient, Roots, TlsOptions},
};
use http::Request;
use http_body_util::{BodyExt, Full, Limited};
use parking_lot::Mutex;
use rand::seq::SliceRandom;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::time::timeout;

use crate::{CONTROL_PLANE, Keys, host_name};

/// The route that issues certificates.
pub const CERTIFICATES_PATH: &str = "/v1/certificates";

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The longest response. The status of 10,000 proxies fits.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// The body of a request to [`CERTIFICATES_PATH`].
#[derive(Serialize, Deserialize)]
pub struct CertificateRequest {
    /// The text of a token.
    pub token: String,
    /// An uncompressed point of P-256.
    pub public_key: Vec<u8>,
}

/// The response to a [`CertificateRequest`].
#[derive(Debug, Serialize, Deserialize)]
pub struct Issued {
    /// The certificate, in PEM format.
    pub certificate: String,
    /// The certificate of the authority, in PEM format.
    pub authority: String,
    /// The time until the certificate expires.
    pub lifetime_secs: u32,
}

/// A client of the control plane.
#[derive(Clone)]
pub struct ControlPlane {
    kv: Arc<dyn Kv>,
    registry: Registry,
    keys: Keys,
    /// The last certificate of the authority that was read.
    authority: Arc<Mutex<Option<String>>>,
}

impl ControlPlane {
    /// The control plane of a namespace, which must be that of the registry.
    pub fn new(kv: Arc<dyn Kv>, registry: Registry, namespace: &str) -> Self {
        let keys = Keys::of(namespace);
        Self {
            kv,
            registry,
            keys,
            authority: Arc::default(),
        }
    }

    /// The instances that are up, in random order: at least one.
    pub async fn instances(&self) -> Result<Vec<Arc<Instance>>> {
        let service = ServiceName::new(CONTROL_PLANE)?;
        let all = self.registry.instances(&service).await?.instances;
        let mut instances = Vec::from_iter(all.iter().filter(|it| it.is_callable()).cloned());
        ensure!(
            !instances.is_empty(),
            "no control plane is up: start `catena run mesh`"
        );
        instances.shuffle(&mut rand::rng());
        Ok(instances)
    }

    /// The certificate of the authority. `None` if no control plane has ever run. Without the store,
    /// it is the last one that was read, so that renewals continue.
    pub async fn authority(&self) -> Result<Option<String>> {
        let read = RangeRequest {
            serializable: true,
            ..request::get(self.keys.certificate())
        };
        let found = timeout(CALL_TIMEOUT, self.kv.range(read)).await;

        let mut known = self.authority.lock();
        match found.unwrap_or(Err(catena_client::Error::Deadline)) {
            Ok(found) => {
                let value = found.kvs.first().map(|it| it.value());
                *known = value.map(|it| String::from_utf8_lossy(&it).into_owned());
            }
            Err(_) if known.is_some() => {}
            Err(error) => bail!("cannot read {}: {error}", self.keys.certificate()),
        }
        Ok(known.clone())
    }

    /// Sends a request to one instance, without a client certificate, and parses the response.
    pub async fn call<T: DeserializeOwned>(
        &self,
        instance: &Instance,
        request: Request<Bytes>,
    ) -> Result<T> {
        let authority = self.authority().await?;
        let authority = authority.context("the store has no authority")?;
        let options = ChannelOptions {
            health: None,
            timeout: Some(CALL_TIMEOUT),
            connect_timeout: CALL_TIMEOUT,
            tls: Some(TlsOptions {
                roots: Roots::from_pem(&authority).map_err(|error| anyhow!(error))?,
                server_name: Some(host_name(CONTROL_PLANE)),
                identity: None,
            }),
            ..ChannelOptions::default()
        };

        // A token must not go to an instance that cannot prove its identity.
        let mut secure = instance.clone();
        secure.endpoints.retain(|it| it.scheme.is_secure());

        let instances = tokio_stream::once(Change::fixed([secure]));
        let client = HttpClient::new(instance.service.clone(), instances, None, options);
        let exchange = async {
            let (head, body) = client.send(request.map(Full::new)).await?.into_parts();
            let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
            let body = body.map_err(|error| anyhow!(error))?.to_bytes();
            if head.status.is_success() {
                return Ok(serde_json::from_slice(&body)?);
            }
            let error: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
            let reason = error["message"].as_str().unwrap_or(head.status.as_str());
            bail!("the control plane refuses: {reason}")
        };

        let answered = timeout(CALL_TIMEOUT, exchange).await;
        answered.with_context(|| format!("the control plane {} does not answer", instance.id))?
    }
}
