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
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SignatureAlgorithm,
};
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
    issuer: Issuer<'static, KeyPair>,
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
        let certificate = authority_params()?.self_signed(&key)?.pem();
        let create = TxnRequest {
            compare: vec![request::absent(keys.authority())],
            success: vec![
                request::put(keys.authority(), serde_json::to_vec(&stored)?).op(),
                request::put(keys.certificate(), certificate).op(),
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
            issuer: Issuer::new(authority_params()?, KeyPair::from_pem(&key)?),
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
        // Certificates have whole seconds.
        let mut params = params("Catena service", lifetime + Duration::from_secs(1))?;
        let identity = identity(&self.trust_domain, &self.namespace, service);
        params.subject_alt_names = vec![
            SanType::URI(identity.try_into()?),
            SanType::DnsName(host_name(service).try_into()?),
        ];
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        Ok(Issued {
            certificate: params.signed_by(&PublicKey(key), &self.issuer)?.pem(),
            authority: self.certificate.clone(),
            lifetime_secs: lifetime.as_secs().try_into()?,
        })
    }
}

struct PublicKey<'a>(&'a [u8]);

impl PublicKeyData for PublicKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

/// The name must never change: new certificates must name the issuer as the stored one does.
fn authority_params() -> Result<CertificateParams> {
    let mut params = params("Catena mesh authority", AUTHORITY_LIFETIME)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params)
}

fn params(common_name: &str, lifetime: Duration) -> Result<CertificateParams> {
    let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    let now = rcgen::date_time_ymd(1970, 1, 1) + since_1970;
    let mut params = CertificateParams::default();
    let name = &mut params.distinguished_name;
    name.push(DnType::CommonName, common_name);
    params.serial_number = Some(rand::random::<u64>().into());
    (params.not_before, params.not_after) = (now - CLOCK_SKEW, now + lifetime);
    Ok(params)
}
