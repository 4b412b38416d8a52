//! Certificates and users for the members of a test.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::Result;
use catena_client::{
    Remote,
    pb::{AuthEnableRequest, AuthUserAddRequest, AuthUserGrantRoleRequest},
};
use framework::{Cluster, Member, free_port};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

/// A certificate authority.
pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pub(crate) pem: String,
}

impl Authority {
    pub(crate) fn new() -> Result<Self> {
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        // OpenSSL takes a certificate with the name of its issuer for a self-signed one.
        let name = format!("authority {}", rand::random::<u64>());
        params.distinguished_name.push(DnType::CommonName, name);
        let pem = params.self_signed(&key)?.pem();
        let issuer = Issuer::new(params, key);
        Ok(Self { issuer, pem })
    }

    /// Creates a certificate and its key, as PEM texts. `name` is its host and its common name.
    pub(crate) fn sign(&self, name: &str) -> Result<(String, String)> {
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::new([name.to_owned()])?;
        params.distinguished_name.push(DnType::CommonName, name);
        let certificate = params.signed_by(&key, &self.issuer)?;
        Ok((certificate.pem(), key.serialize_pem()))
    }

    /// Writes the authority's certificate to a file in `dir`.
    pub(crate) fn write(&self, dir: &Path) -> Result<PathBuf> {
        let path = dir.join("ca.pem");
        fs::write(&path, &self.pem)?;
        Ok(path)
    }
}

/// Gives a member a second client port, with a certificate for `name`. Returns the port.
pub(crate) fn add_tls_port(
    member: &mut Member,
    authority: &Authority,
    name: &str,
    dir: &Path,
) -> Result<u16> {
    let (certificate, key) = authority.sign(name)?;
    let (plain, port) = (member.endpoint(), free_port());
    member.add_flag(&format!(
        "--listen-client-urls={plain},https://127.0.0.1:{port}"
    ));
    for (flag, pem) in [("cert-file", certificate), ("key-file", key)] {
        let path = dir.join(flag);
        fs::write(&path, pem)?;
        member.add_flag(&format!("--{flag}={}", path.display()));
    }
    Ok(port)
}

/// Adds the user `root` with the password `p@ss`, enables authentication, and returns a client of
/// this user.
pub(crate) async fn enable_authentication(cluster: &Cluster) -> Result<Remote> {
    let mut auth = cluster.client(0)?.auth();
    auth.user_add(AuthUserAddRequest {
        name: "root".to_owned(),
        password: "p@ss".to_owned(),
        ..AuthUserAddRequest::default()
    })
    .await?;

    auth.user_grant_role(AuthUserGrantRoleRequest {
        user: "root".to_owned(),
        role: "root".to_owned(),
    })
    .await?;
    auth.auth_enable(AuthEnableRequest {}).await?;

    let root = Remote::builder(&[cluster.endpoints()]).user("root", "p@ss");
    Ok(root.connect()?)
}
