//! [`Store`]: a cluster with an authority, and the flags that turn on TLS.

use std::time::Duration;

use anyhow::{Result, ensure};
use framework::{
    Authority, Cluster, Member, Pair, Setup, Target, Tool, programs::Release, wait_until,
};

use crate::fixture::Etcdctl;

/// Time limit of one step, on a busy machine.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(90);

pub(super) const LATEST: Etcdctl = Etcdctl::Etcd(Release::V37);

/// The alternative names of members.
pub(super) const HOSTS: &[&str] = &["127.0.0.1", "localhost"];

pub(super) struct Store {
    pub(super) cluster: Cluster,
    pub(super) authority: Authority,
    /// The certificate of every member.
    pub(super) member: Pair,
    /// The certificate of [`Store::etcdctl`].
    pub(super) client: Pair,
}

pub(super) fn https(url: &str) -> String {
    url.replace("http://", "https://")
}

impl Store {
    pub(super) fn prepare(members: usize) -> Result<Self> {
        let authority = Authority::new("root")?;
        Ok(Self {
            cluster: Cluster::prepare(Setup::new(Target::Catena, members))?,
            member: authority.issue("member", HOSTS)?,
            client: authority.issue("client", &["client.test"])?,
            authority,
        })
    }

    /// Adds flags to all members.
    pub(super) fn add_flags(&mut self, flags: &[&str]) {
        for member in &mut self.cluster.members {
            flags.iter().for_each(|flag| member.add_flag(flag));
        }
    }

    /// Changes the client and peer URLs of all members to `https`.
    pub(super) fn use_https(&mut self) {
        let cluster = https(&self.cluster.initial_cluster());
        for member in &mut self.cluster.members {
            use_https(member);
            member.add_flag(&format!("--initial-cluster={cluster}"));
        }
    }

    /// Gives all members a certificate, and has them require one from clients and peers.
    pub(super) fn use_certificates(&mut self) {
        for flag in self.authority.member_flags(&self.member) {
            self.add_flags(&[&flag]);
        }
    }

    /// Both of the above.
    pub(super) fn secure(&mut self) {
        self.use_https();
        self.use_certificates();
    }

    /// Starts the members that do not run, and waits until all accept a write.
    pub(super) async fn start(&mut self) -> Result<()> {
        self.spawn()?;
        for index in 0..self.cluster.members.len() {
            eventually(&self.etcdctl(LATEST, index)?, &["put", "ready", "yes"]).await?;
        }
        Ok(())
    }

    /// Starts the members that do not run, without waiting.
    pub(super) fn spawn(&mut self) -> Result<()> {
        let members = self.cluster.members.iter_mut();
        members
            .filter(|member| !member.is_running())
            .try_for_each(Member::start)
    }

    pub(super) fn url(&self, index: usize) -> String {
        https(&self.cluster.members[index].endpoint())
    }

    /// etcdctl for one member, which trusts the authority and has no certificate.
    pub(super) fn anonymous(&self, program: Etcdctl, index: usize) -> Result<Tool> {
        let tool = program.tool(&self.url(index))?;
        Ok(tool.default_flag("--cacert", &self.authority.path("ca.pem")))
    }

    /// etcdctl for one member, with a certificate.
    pub(super) fn etcdctl(&self, program: Etcdctl, index: usize) -> Result<Tool> {
        Ok(presenting(self.anonymous(program, index)?, &self.client))
    }

    /// Waits until a member has logged a line with all these texts.
    pub(super) async fn logged(&self, index: usize, texts: &[&str]) -> Result<()> {
        let has_texts = |line: &str| texts.iter().all(|text| line.contains(text));
        wait_until(&format!("{texts:?} is logged"), STEP_TIMEOUT, async || {
            let log = self.cluster.members[index].log();
            log.lines().any(has_texts).then_some(())
        })
        .await
    }

    /// Checks that the first member refuses a client, and logs its address and this cause.
    pub(super) async fn refuses(&self, etcdctl: &Tool, cause: &str) -> Result<()> {
        let texts = [
            "rejected connection on client endpoint",
            r#""remote-addr":"127.0.0.1:"#,
            cause,
        ];

        // etcd's etcdctl tries again until its time is over.
        let _running = etcdctl.spawn(&[
            "--dial-timeout=90s",
            "--command-timeout=90s",
            "put",
            "refused",
            "yes",
        ])?;
        self.logged(0, &texts).await?;

        let written = eventually(&self.etcdctl(LATEST, 0)?, &["get", "refused"]).await?;
        ensure!(written.is_empty(), "{cause}: the write was accepted");
        Ok(())
    }
}

pub(super) fn use_https(member: &mut Member) {
    let (client, peer) = (https(&member.endpoint()), https(&member.peer_url()));
    member.add_flag(&format!("--listen-client-urls={client}"));
    member.add_flag(&format!("--advertise-client-urls={client}"));
    member.add_flag(&format!("--listen-peer-urls={peer}"));
    member.add_flag(&format!("--initial-advertise-peer-urls={peer}"));
}

/// etcdctl or curl with a client certificate.
pub(super) fn presenting(tool: Tool, pair: &Pair) -> Tool {
    let tool = tool.default_flag("--cert", &pair.certificate);
    tool.default_flag("--key", &pair.key)
}

/// Repeats a command until it succeeds, since a member may be starting or electing a leader. Returns
/// the output.
pub(super) async fn eventually(tool: &Tool, args: &[&str]) -> Result<String> {
    framework::eventually(&args.join(" "), STEP_TIMEOUT, async || tool.run(args)?.ok()).await
}
