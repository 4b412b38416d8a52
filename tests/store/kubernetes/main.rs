//! kube-apiserver on three members that have the flags and the certificates of kubeadm.
//!
//! The test downloads Kubernetes with micromamba into `target/peers`, so it runs only when it is
//! named:
//!
//! ```text
//! tests/run kubernetes
//! ```

use std::{fs, process::ExitCode, time::Duration};

use anyhow::{Context, Result, ensure};
use framework::{
    Cluster, Member, Migration, RunningTool, Setup, Suite, Target, Tool, eventually, free_port,
    http_get,
    programs::{KUBERNETES_VERSION, Release, kubernetes},
    wait_until,
};
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// Time limit of one step, on a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(300);

const TOKEN: &str = "test-token";

fn main() -> ExitCode {
    let mut suite = Suite::from_args();
    suite.add("api_server_outlives_the_leader".to_owned(), || {
        run(Target::Catena, api_server_outlives_the_leader)
    });
    suite.add("api_server_outlives_a_migration".to_owned(), || {
        run(Target::Etcd(Release::V37), api_server_outlives_a_migration)
    });
    suite.run()
}

fn run(
    target: Target,
    case: impl AsyncFnOnce(&mut Cluster, &ApiServer) -> Result<()>,
) -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::new(target, 3))?;
    let result = Runtime::new()?.block_on(async {
        let api = ApiServer::start(&mut cluster).await?;
        case(&mut cluster, &api).await
    });
    result.inspect_err(|_| cluster.print_logs())
}

/// A kube-apiserver, and a watch of its config maps.
struct ApiServer {
    curl: Tool,
    url: String,
    watch: RunningTool,
    /// The address of each member's metrics.
    metrics: [String; 3],
    process: RunningTool,
    pki: TempDir,
}

impl ApiServer {
    /// Starts the members and the server, and creates the config map `before`.
    async fn start(cluster: &mut Cluster) -> Result<Self> {
        let (programs, dir) = (kubernetes()?, tempfile::tempdir()?);
        let pki = dir.path().display().to_string();
        create_certificates(&Tool::new(programs.join("kubeadm")), &pki)?;

        let initial_cluster = https(&cluster.initial_cluster());
        let metrics = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
        for (member, metrics) in cluster.members.iter_mut().zip(&metrics) {
            add_kubeadm_flags(member, &pki, &initial_cluster, metrics);
            member.start()?;
        }

        let port = free_port();
        let flags = api_server_flags(&pki, &https(&cluster.endpoints()), port)?;
        let process = Tool::new(programs.join("kube-apiserver")).spawn(&flags)?;
        let curl = Tool::new("curl".into())
            .leading_arg("--no-buffer")
            .default_flag("--noproxy", "*")
            .default_flag("--cacert", &format!("{pki}/ca.crt"))
            .default_flag("--oauth2-bearer", TOKEN);

        let url = format!("https://127.0.0.1:{port}/api/v1/namespaces/default/configmaps");
        let created = create_config_map(&curl, &url, "before").await;
        created.with_context(|| process.output())?;

        // A server that is still starting exits when one of its writes fails.
        let ready = format!("https://127.0.0.1:{port}/readyz");
        let is_ready = async || curl.run(&["--fail", &ready])?.ok();
        eventually("the server is ready", STEP_TIMEOUT, is_ready).await?;

        let watch = curl.spawn(&[format!("{url}?watch=true")])?;
        watch.wait_for_output(r#""name":"before""#).await?;
        Ok(Self {
            curl,
            url,
            watch,
            metrics,
            process,
            pki: dir,
        })
    }

    /// Creates a config map. Checks that the watch reports it, and that `before` still exists.
    async fn check(&self, name: &str) -> Result<()> {
        let created = create_config_map(&self.curl, &self.url, name).await;
        created.with_context(|| self.process.output())?;
        self.watch
            .wait_for_output(&format!(r#""name":"{name}""#))
            .await?;
        let list = self.curl.run(&[&self.url])?.ok()?;
        ensure!(list.contains("before") && list.contains(name), "{list}");
        Ok(())
    }
}

/// M7.
async fn api_server_outlives_a_migration(cluster: &mut Cluster, api: &ApiServer) -> Result<()> {
    let pki = api.pki.path().display();
    let tls = [
        format!("--cacert={pki}/etcd/ca.crt"),
        format!("--cert={pki}/etcd/healthcheck-client.crt"),
        format!("--key={pki}/etcd/healthcheck-client.key"),
    ];

    for (etcd, name) in [
        (None, "moved"),
        (Some(Release::V37.programs()?), "returned"),
    ] {
        let migration = Migration::new(cluster, etcd.as_ref(), &tls, |it| https(&it.endpoint()))?;
        migration.run(cluster).await?;
        api.check(name).await?;
    }
    Ok(())
}

async fn api_server_outlives_the_leader(cluster: &mut Cluster, api: &ApiServer) -> Result<()> {
    let metrics = &api.metrics;
    let leader = wait_until("a leader", STEP_TIMEOUT, async || {
        for (index, address) in metrics.iter().enumerate() {
            let metrics = http_get(address, "/metrics").await.ok()?.body;
            if metrics.contains("\netcd_server_is_leader 1") {
                return Some(index);
            }
        }
        None
    })
    .await?;
    cluster.members[leader].kill()?;
    api.check("after").await?;

    cluster.members[leader].start()?;
    // The readiness probe of kubeadm.
    wait_until("the old leader is ready", STEP_TIMEOUT, async || {
        let answer = http_get(&metrics[leader], "/readyz").await.ok()?;
        (answer.status == 200).then_some(())
    })
    .await
}

fn https(urls: &str) -> String {
    urls.replace("http://", "https://")
}

fn create_certificates(kubeadm: &Tool, pki: &str) -> Result<()> {
    // kubeadm refuses to advertise loopback. This address is only written into certificates.
    let settings = format!(
        "apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {{advertiseAddress: 192.0.2.1}}
nodeRegistration: {{name: node, criSocket: 'unix://{pki}/unused'}}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v{KUBERNETES_VERSION}
certificatesDir: {pki}
apiServer: {{certSANs: [127.0.0.1]}}
"
    );

    let file = format!("{pki}/kubeadm.yaml");
    fs::write(&file, settings)?;
    let arguments = ["init", "phase", "certs", "all", "--config", &file];
    kubeadm.run(&arguments)?.ok().map(drop)
}

/// The flags in the manifest that kubeadm writes for etcd.
fn add_kubeadm_flags(member: &mut Member, pki: &str, initial_cluster: &str, metrics: &str) {
    let (client, peer) = (https(&member.endpoint()), https(&member.peer_url()));
    for flag in [
        format!("--advertise-client-urls={client}").as_str(),
        &format!("--cert-file={pki}/etcd/server.crt"),
        "--client-cert-auth=true",
        "--feature-gates=InitialCorruptCheck=true",
        &format!("--initial-advertise-peer-urls={peer}"),
        &format!("--initial-cluster={initial_cluster}"),
        &format!("--key-file={pki}/etcd/server.key"),
        &format!("--listen-client-urls={client}"),
        &format!("--listen-metrics-urls=http://{metrics}"),
        &format!("--listen-peer-urls={peer}"),
        &format!("--peer-cert-file={pki}/etcd/peer.crt"),
        "--peer-client-cert-auth=true",
        &format!("--peer-key-file={pki}/etcd/peer.key"),
        &format!("--peer-trusted-ca-file={pki}/etcd/ca.crt"),
        "--snapshot-count=10000",
        &format!("--trusted-ca-file={pki}/etcd/ca.crt"),
        "--watch-progress-notify-interval=5s",
    ] {
        member.add_flag(flag);
    }
}

fn api_server_flags(pki: &str, endpoints: &str, port: u16) -> Result<Vec<String>> {
    fs::write(
        format!("{pki}/tokens.csv"),
        format!("{TOKEN},admin,1,system:masters\n"),
    )?;
    let flags = format!(
        "--etcd-servers={endpoints} --etcd-cafile={pki}/etcd/ca.crt \
         --etcd-certfile={pki}/apiserver-etcd-client.crt --etcd-keyfile={pki}/apiserver-etcd-client.key \
         --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --secure-port={port} --endpoint-reconciler-type=none \
         --tls-cert-file={pki}/apiserver.crt --tls-private-key-file={pki}/apiserver.key --token-auth-file={pki}/tokens.csv \
         --service-account-key-file={pki}/sa.pub --service-account-signing-key-file={pki}/sa.key --service-account-issuer=test"
    );
    Ok(flags.split_whitespace().map(str::to_owned).collect())
}

/// Tries until the object exists. An attempt that has failed may still have created it.
async fn create_config_map(curl: &Tool, url: &str, name: &str) -> Result<()> {
    let body = format!(r#"{{"metadata":{{"name":"{name}"}}}}"#);
    let json = "Content-Type: application/json";
    wait_until(&format!("{name} is created"), STEP_TIMEOUT, async || {
        let status = curl.run(&["-H", json, "-d", &body, "-w", "%{http_code}", url]);
        let status = status.ok()?.stdout;
        (status.ends_with("201") || status.ends_with("409")).then_some(())
    })
    .await
}
