//! A cluster of three members, and how programs connect to it.

use std::{fs, path::Path};

use anyhow::{Context, Result, ensure};
use framework::{
    Cluster, Member, Setup, Target, Tool, free_port, http_get, programs::Release, wait_until,
};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use tempfile::TempDir;

use crate::STEP_TIMEOUT;

/// The user of the programs. It may only use keys that begin with `/`.
const USER: &str = "program";
const PASSWORD: &str = "secret";

/// How a cluster is protected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Security {
    Plain,
    /// TLS with client certificates for programs and between members, and a password.
    Secure,
}

/// What a program needs to use a secure cluster. The files are in PEM format.
pub(crate) struct Credentials {
    pub(crate) user: &'static str,
    pub(crate) password: &'static str,
    pub(crate) authority_file: String,
    pub(crate) certificate_file: String,
    pub(crate) key_file: String,
}

/// A running cluster.
pub(crate) struct Store {
    cluster: Cluster,
    /// The client URLs for programs. The test itself uses the plain URL of each member.
    pub(crate) urls: Vec<String>,
    /// `None` if the cluster is not protected.
    pub(crate) credentials: Option<Credentials>,
    /// Holds the certificates, and the files of the programs.
    pub(crate) dir: TempDir,
}

impl Store {
    pub(crate) async fn start(target: Target, security: Security) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let mut cluster = Cluster::prepare(Setup::new(target, 3))?;
        let credentials = match security {
            Security::Plain => None,
            Security::Secure => Some(create_credentials(dir.path())?),
        };
        let urls = match &credentials {
            None => cluster.members.iter().map(Member::endpoint).collect(),
            Some(credentials) => add_tls_flags(&mut cluster, credentials),
        };
        cluster.start_all().await?;

        let store = Self {
            cluster,
            urls,
            credentials,
            dir,
        };
        if security == Security::Secure {
            store.enable_authentication()?;
        }
        Ok(store)
    }

    fn enable_authentication(&self) -> Result<()> {
        let etcdctl = self.etcdctl()?;
        for command in [
            &format!("user add root:{PASSWORD}"),
            "user grant-role root root",
            &format!("user add {USER}:{PASSWORD}"),
            &format!("role add {USER}"),
            &format!("role grant-permission {USER} --prefix readwrite /"),
            &format!("user grant-role {USER} {USER}"),
            "auth enable",
        ] {
            etcdctl.run(&command.split(' ').collect::<Vec<_>>())?.ok()?;
        }

        ensure!(
            etcdctl
                .run(&["get", "/"])?
                .err()?
                .contains("user name is empty")
        );
        Ok(())
    }

    fn running(&self) -> impl Iterator<Item = &Member> {
        self.cluster
            .members
            .iter()
            .filter(|member| member.is_running())
    }

    fn etcdctl(&self) -> Result<Tool> {
        let endpoints: Vec<_> = self.running().map(Member::endpoint).collect();
        let etcdctl = Tool::new(Release::V37.programs()?.etcdctl);
        Ok(etcdctl.env("ETCDCTL_ENDPOINTS", &endpoints.join(",")))
    }

    /// Runs etcdctl as the user of the programs until it succeeds, and returns its output.
    pub(crate) async fn run_etcdctl(&self, args: &[&str]) -> Result<String> {
        let mut etcdctl = self.etcdctl()?;
        if self.credentials.is_some() {
            etcdctl = etcdctl.env("ETCDCTL_USER", &format!("{USER}:{PASSWORD}"));
        }
        wait_until(&format!("etcdctl {args:?}"), STEP_TIMEOUT, async || {
            etcdctl.run(args).and_then(|output| output.ok()).ok()
        })
        .await
    }

    /// Kills the leader, and does not wait for the next one.
    pub(crate) async fn kill_leader(&mut self) -> Result<()> {
        let leader = wait_until("a leader", STEP_TIMEOUT, async || {
            for member in self.running() {
                let metrics = http_get(&member.address(), "/metrics").await.ok()?.body;
                if metrics.contains("\netcd_server_is_leader 1\n") {
                    return Some(member.name.clone());
                }
            }
            None
        })
        .await?;

        let mut members = self.cluster.members.iter_mut();
        members
            .find(|member| member.name == leader)
            .context("the leader is a member")?
            .kill()
    }

    pub(crate) fn print_logs(&self) {
        self.cluster.print_logs();
    }
}

/// Writes an authority, and one certificate for 127.0.0.1 that members and programs share.
fn create_credentials(dir: &Path) -> Result<Credentials> {
    let write = |name: &str, pem: String| {
        fs::write(dir.join(name), pem).map(|()| dir.join(name).display().to_string())
    };
    let (mut authority, authority_key) = (CertificateParams::default(), KeyPair::generate()?);
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign];

    let authority_file = write("ca.pem", authority.self_signed(&authority_key)?.pem())?;
    let (mut leaf, key) = (
        CertificateParams::new(["127.0.0.1".to_owned()])?,
        KeyPair::generate()?,
    );

    // etcd's JSON gateway refuses a client certificate that has a common name.
    leaf.distinguished_name.remove(DnType::CommonName);
    leaf.distinguished_name
        .push(DnType::OrganizationName, "test");
    leaf.use_authority_key_identifier_extension = true;

    let certificate = leaf.signed_by(&key, &Issuer::new(authority, authority_key))?;
    Ok(Credentials {
        user: USER,
        password: PASSWORD,
        authority_file,
        certificate_file: write("cert.pem", certificate.pem())?,
        key_file: write("key.pem", key.serialize_pem())?,
    })
}

/// Gives each member a client URL with TLS, which it advertises, and switches its peer URL to TLS.
/// Returns the new client URLs.
fn add_tls_flags(cluster: &mut Cluster, credentials: &Credentials) -> Vec<String> {
    let initial_cluster = cluster.initial_cluster().replace("http://", "https://");
    let add_flags = |member: &mut Member| {
        let url = format!("https://127.0.0.1:{}", free_port());
        let peer_url = member.peer_url().replace("http://", "https://");
        member.add_flag(&format!("--listen-client-urls={},{url}", member.endpoint()));
        member.add_flag(&format!("--advertise-client-urls={url}"));
        member.add_flag(&format!("--listen-peer-urls={peer_url}"));
        member.add_flag(&format!("--initial-advertise-peer-urls={peer_url}"));
        member.add_flag(&format!("--initial-cluster={initial_cluster}"));

        for prefix in ["--", "--peer-"] {
            member.add_flag(&format!("{prefix}client-cert-auth"));
            member.add_flag(&format!(
                "{prefix}trusted-ca-file={}",
                credentials.authority_file
            ));
            member.add_flag(&format!(
                "{prefix}cert-file={}",
                credentials.certificate_file
            ));
            member.add_flag(&format!("{prefix}key-file={}", credentials.key_file));
        }
        url
    };
    cluster.members.iter_mut().map(add_flags).collect()
}
