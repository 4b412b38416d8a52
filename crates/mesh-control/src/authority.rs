//! [`Authority`]: signs the certificates of one namespace.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use catena_app::{App, Keyring};
use catena_client::{
    pb::TxnRequest,
    request::{self, Operation},
};
use catena_config::DocumentName;
use catena_mesh::{APPLICATION, Issued, Keys, host_name, identity};
use catena_tls::issue::{self, KeyPair, P256Key, Subject, Usage, Validity};
use serde::{Deserialize, Serialize};

/// The authority outlasts the mesh, because replacing it needs a restart of all members.
const AUTHORITY_LIFETIME: Duration = Duration::from_secs(30 * 365 * 24 * 3600);

/// Certificates are valid from this long ago, for machines whose clocks are behind.
const CLOCK_SKEW: Duration = Duration::from_secs(3600);

/// An uncompressed point of P-256 has this length, and begins with this byte.
const POINT: (usize, u8) = (65, 4);

/// The value of [`Keys::authority`].
#[derive(Serialize, Deserialize)]
struct Stored {
    trust_domain: String,
    sealed_key: String,
}

pub(crate) struct Authority {
    issuer: issue::Authority,
    certificate: String,
    trust_domain: String,
    namespace: String,
}

impl Authority {
    /// Reads the authority from the store. The first control plane creates it.
    pub(crate) async fn open(app: &App, keyring: &Keyring, trust_domain: &str) -> Result<Self> {
        let (kv, keys) = (app.kv(), Keys::of(app.namespace()));
        let place = DocumentName::new(app.namespace(), APPLICATION, "authority")?;
        let key = KeyPair::generate()?;
        let stored = Stored {
            trust_domain: trust_domain.to_owned(),
            sealed_key: keyring.seal(&place, "key", &key.serialize_pem())?,
        };

        let certificate = issuer(key).certificate(&validity(AUTHORITY_LIFETIME))?;
        let create = TxnRequest {
            compare: vec![request::absent(keys.authority())],
            success: vec![
                request::put(keys.authority(), serde_json::to_vec(&stored)?).op(),
                request::put(keys.certificate(), certificate.pem()).op(),
            ],
            failure: Vec::new(),
        };

        if kv.txn(create).await?.succeeded {
            tracing::info!(trust_domain, "created the authority of the mesh");
        }

        let read = async |key: String| -> Result<String> {
            let found = kv.range(request::get(key.clone())).await?.kvs;
            let found = found.first().with_context(|| format!("{key} is missing"))?;
            Ok(String::from_utf8_lossy(&found.value()).into_owned())
        };
        let stored = serde_json::from_str::<Stored>(&read(keys.authority()).await?);
        let stored = stored.with_context(|| format!("{} is damaged", keys.authority()))?;
        ensure!(
            stored.trust_domain == trust_domain,
            "the authority was created for another trust domain: set --mesh-trust-domain {}",
            stored.trust_domain
        );

        let key = keyring.unseal_at(&place, "key", &stored.sealed_key);
        let key =
            key.context("--config-keys must have the key that the first control plane had")?;
        Ok(Self {
            issuer: issuer(KeyPair::from_pem(&key)?),
            certificate: read(keys.certificate()).await?,
            trust_domain: stored.trust_domain,
            namespace: app.namespace().to_owned(),
        })
    }

    /// Signs a certificate with which a service serves and calls.
    pub(crate) fn issue(&self, service: &str, key: &[u8], lifetime: Duration) -> Result<Issued> {
        ensure!(
            key.len() == POINT.0 && key[0] == POINT.1,
            "the public key is not an uncompressed point of P-256"
        );

        let subject = Subject {
            common_name: "Catena service",
            hosts: vec![host_name(service)],
            spiffe_id: Some(identity(&self.trust_domain, &self.namespace, service)),
            usages: &[Usage::ServerAuth, Usage::ClientAuth],
            // Certificates have whole seconds.
            validity: validity(lifetime + Duration::from_secs(1)),
        };

        Ok(Issued {
            certificate: self.issuer.sign(subject, &P256Key(key))?.pem(),
            authority: self.certificate.clone(),
            lifetime_secs: lifetime.as_secs().try_into()?,
        })
    }
}

fn issuer(key: KeyPair) -> issue::Authority {
    let name = "Catena mesh authority";
    issue::Authority { name, key }
}

fn validity(lifetime: Duration) -> Validity {
    let now = SystemTime::now();
    now - CLOCK_SKEW..now + lifetime
}
