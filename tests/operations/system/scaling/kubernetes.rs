//! A real kube-apiserver, with Catena as its etcd, and the real autoscaler. No containers run.

use std::{cell::Cell, fs, path::PathBuf, time::Duration};

use anyhow::{Context, Result, ensure};
use catena_scaler::{Decider, Metric, Policies, Policy};
use framework::{RunningTool, Tool, catena_binary, free_port, programs};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{publish, start_collector};
use crate::{
    fixture::Chain,
    gateway::{Gateway, items, text},
    observe::{
        alerts::Webhook,
        health::{expected, notified},
    },
    poll,
};

const TOKEN: &str = "test-token";

const POLICY: &str = "catena-payment: {min: 2, max: 6, requests-per-second: 1000000, queue-lag: 100, \
                      scale-down-after: 0s, schedule: [{from: '00:00Z', until: '00:00Z', min: 2}]}";

const DEPLOYMENT: &str = "/apis/apps/v1/namespaces/catena/deployments/catena-payment";
const AUTOSCALER: &str =
    "/apis/autoscaling/v2/namespaces/catena/horizontalpodautoscalers/catena-payment";

struct Kubernetes {
    curl: Tool,
    url: String,
    programs: PathBuf,
    running: Vec<RunningTool>,
}

impl Kubernetes {
    async fn start(chain: &Chain) -> Result<Self> {
        let (programs, port) = (programs::kubernetes()?, free_port());
        let [certificate, key, tokens] =
            ["k.crt", "k.key", "tokens.csv"].map(|name| chain.path(name));
        let generated = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
        fs::write(&certificate, generated.cert.pem())?;
        fs::write(&key, generated.signing_key.serialize_pem())?;
        fs::write(&tokens, format!("{TOKEN},admin,1,system:masters\n"))?;

        let flags = format!(
            "--etcd-servers={} --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --secure-port={port} \
             --endpoint-reconciler-type=none --tls-cert-file={certificate} --tls-private-key-file={key} \
             --token-auth-file={tokens} --service-account-key-file={certificate} --service-account-signing-key-file={key} \
             --service-account-issuer=test --disable-admission-plugins=ServiceAccount",
            chain.store.endpoints()
        );
        let server = Tool::new(programs.join("kube-apiserver"))
            .spawn(&Vec::from_iter(flags.split_whitespace()))?;

        let curl = Tool::new("curl".into())
            .leading_arg("--fail-with-body")
            .default_flag("--noproxy", "*");
        let curl = curl
            .default_flag("--cacert", &certificate)
            .default_flag("--oauth2-bearer", TOKEN);

        let url = format!("https://127.0.0.1:{port}");
        let kubernetes = Self {
            curl,
            url,
            programs,
            running: vec![server],
        };
        kubernetes
            .get_until("/api/v1/namespaces/default", |_| true)
            .await?;
        Ok(kubernetes)
    }

    fn start_controllers(&mut self, chain: &Chain) -> Result<()> {
        let config = json!({
            "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "clusters": [{"name": "test", "cluster": {"server": self.url, "certificate-authority": chain.path("k.crt")}}],
            "users": [{"name": "test", "user": {"token": TOKEN}}],
        });
        fs::write(chain.path("kubeconfig"), config.to_string())?;

        self.running.push(
            Tool::new(self.programs.join("kube-controller-manager")).spawn(&[
                &format!("--kubeconfig={}", chain.path("kubeconfig")),
                "--secure-port=0",
                "--leader-elect=false",
                "--controllers=deployment,replicaset,horizontalpodautoscaling",
                "--horizontal-pod-autoscaler-sync-period=1s",
            ])?,
        );
        Ok(())
    }

    async fn curl(&self, path: &str, options: &[&str]) -> Result<String> {
        let (curl, url) = (self.curl.clone(), format!("{}{path}", self.url));
        let args = Vec::from_iter(options.iter().map(|it| (*it).to_owned()).chain([url]));
        let output = tokio::task::spawn_blocking(move || curl.run(&args)).await??;
        ensure!(output.code == 0, "{path}: {output:?}");
        Ok(output.stdout)
    }

    async fn get_until(&self, path: &str, condition: impl Fn(&Value) -> bool) -> Result<Value> {
        let mut last = String::new();
        let found = poll(path, async || {
            last = self
                .curl(path, &[])
                .await
                .unwrap_or_else(|error| error.to_string());
            serde_json::from_str(&last).ok().filter(&condition)
        });
        found.await.context(last)
    }

    /// Applies an object as `kubectl apply --server-side` does. Unknown fields and warnings fail.
    async fn apply(&self, object: &Value) -> Result<()> {
        let (version, metadata) = (text(&object["apiVersion"]), &object["metadata"]);
        let root = if version == "v1" { "api" } else { "apis" };
        let namespace = metadata["namespace"]
            .as_str()
            .map(|it| format!("/namespaces/{it}"));
        let resource = format!("{}s", text(&object["kind"]).to_lowercase()).replace("ys", "ies");
        let (namespace, name) = (namespace.unwrap_or_default(), text(&metadata["name"]));
        let path = format!(
            "/{root}/{version}{namespace}/{resource}/{name}?fieldManager=test&fieldValidation=Strict"
        );

        let kind = "content-type: application/apply-patch+yaml";
        let options = [
            "--include",
            "--retry",
            "9",
            "-X",
            "PATCH",
            "-H",
            kind,
            "--data-binary",
            &object.to_string(),
        ];

        let response = self.curl(&path, &options).await?;
        ensure!(
            !response.to_lowercase().contains("\nwarning:"),
            "{response}"
        );
        Ok(())
    }
}

fn read_manifests(dir: &str) -> Result<Vec<Value>> {
    let mut files = Vec::from_iter(fs::read_dir(dir)?.flatten().map(|it| it.path()));
    files.retain(|it| it.is_file());
    files.sort();
    let mut objects = Vec::new();
    for file in files {
        for document in serde_yaml_ng::Deserializer::from_str(&fs::read_to_string(file)?) {
            objects.push(Value::deserialize(document)?);
        }
    }
    objects.retain(|it| !it.is_null());
    Ok(objects)
}

/// Writes the Secrets where [`arguments`] expects them.
fn mount_secrets(chain: &Chain, objects: &[Value]) -> Result<()> {
    for secret in objects.iter().filter(|it| it["kind"] == "Secret") {
        for (name, content) in secret["stringData"].as_object().context("no data")? {
            let folder = chain.path(name.split('.').next().unwrap_or_default());
            fs::create_dir_all(&folder)?;
            fs::write(format!("{folder}/{name}"), text(content))?;
        }
    }
    Ok(())
}

fn container(workload: &Value) -> &Value {
    &workload["spec"]["template"]["spec"]["containers"][0]
}

/// The arguments of a container after `run`, for this machine.
fn arguments(chain: &Chain, container: &Value) -> String {
    let args = Vec::from_iter(items(&container["args"])[1..].iter().map(text)).join(" ");
    args.replace("/etc/catena/", &chain.path(""))
        .replace("sqlite:/data/", &format!("sqlite:{}", chain.path("")))
        .replace("-dir=/data/", &format!("-dir={}", chain.path("")))
        .replace("$(POD_IP)", "127.0.0.1")
        .replace("$(POD)", "pod")
}

/// No container runs, so the program checks the arguments of each service with the files of its pod.
async fn check_arguments(chain: &Chain, objects: &[Value]) -> Result<()> {
    mount_secrets(chain, objects)?;
    for container in objects.iter().map(container) {
        if container["args"][0] == "run" {
            let command = format!("config explain {}", arguments(chain, container));
            chain.catena(&command).await?.ok()?;
        }
    }
    Ok(())
}

/// Runs the container of a workload as a process on this port. Its Secrets have only the key
/// `collector-webhook`.
fn run_pod(
    chain: &Chain,
    objects: &[Value],
    name: &str,
    port: u16,
    webhook: &str,
) -> Result<RunningTool> {
    let is_wanted = |it: &&Value| it["metadata"]["name"] == name && !container(it).is_null();
    let container = container(objects.iter().find(is_wanted).context("no such workload")?);
    let mut tool = Tool::new(catena_binary()).leading_arg("run");
    for variable in items(&container["env"]) {
        if variable["valueFrom"]["secretKeyRef"]["key"] == "collector-webhook" {
            tool = tool.env(text(&variable["name"]), webhook);
        }
    }

    let args = arguments(chain, container).replace("0.0.0.0:", "127.0.0.1:");
    let args = args.replace("127.0.0.1:8080", &format!("127.0.0.1:{port}"));
    let args = args.replace("127.0.0.1:9580", "127.0.0.1:0");
    let mut args = Vec::from_iter(args.split(' ').filter(|it| !it.starts_with("--endpoints")));
    args.extend(match name {
        "catena-collector" => Some("--collector-resolution=200ms"),
        "catena-scaler" => Some("--scaler-interval=1s"),
        _ => None,
    });
    tool.env("CATENA_ENDPOINTS", &chain.store.endpoints())
        .spawn(&args)
}

/// curl acts as the Ingress controller: it verifies the gateway's certificate, and passes on the public
/// name and the client's address.
pub(super) async fn pods_serve_an_ingress_and_deliver_alerts(chain: &Chain) -> Result<()> {
    let (dir, name) = (chain.path("manifests"), "gateway.catena.svc");
    let flags = "--trusted-proxies 127.0.0.1 --gateway-tls-secret gateway-tls";
    let command = format!("cluster kubernetes --image catena:1 {flags} --dir {dir}");
    chain.catena(&command).await?.ok()?;
    let mut objects = read_manifests(&dir)?;
    let generated = rcgen::generate_simple_self_signed([name.to_owned()])?;
    let (certificate, key) = (generated.cert.pem(), generated.signing_key.serialize_pem());
    let data = json!({"tls.crt": certificate, "tls.key": key, "ca.crt": certificate});
    objects.push(json!({"kind": "Secret", "stringData": data}));
    check_arguments(chain, &objects).await?;

    let ((webhook, url), port) = (Webhook::start().await?, free_port());
    let _collector = run_pod(chain, &objects, "catena-collector", free_port(), &url)?;
    let gateway = run_pod(chain, &objects, "gateway", port, &url)?;
    let curl = Tool::new("curl".into())
        .default_flag("--noproxy", "*")
        .default_flag("--cacert", &chain.path("ca/ca.crt"))
        .default_flag("--resolve", &format!("{name}:{port}:127.0.0.1"))
        .default_flag("--url", &format!("https://{name}:{port}/auth/login"))
        .default_flag("--json", r#"{"username":"alice","password":"wrong"}"#)
        .default_flag("--write-out", "%{http_code}");
    let login_ends_with = async |client: &str, status: &str| {
        let client = format!("x-forwarded-for: {client}");
        let output = curl
            .run(&["-H", "host: shop.example", "-H", &client])
            .ok()?;
        output.stdout.ends_with(status).then_some(())
    };
    poll("a client has no attempts left", async || {
        login_ends_with("192.0.2.1", "429").await
    })
    .await?;
    ensure!(
        login_ends_with("192.0.2.2", "401").await.is_some(),
        "another client is refused too"
    );

    let _backup = run_pod(chain, &objects, "catena-backup", free_port(), &url)?;
    poll("a backup is saved", async || {
        let list = chain.catena("backup ls").await.ok()?;
        list.stdout.contains(".tar.gz").then_some(())
    })
    .await?;

    expected(chain, "gateway").await?;
    gateway.terminate().await?;
    notified(&webhook, "firing", "gateway: no instance is up")
        .await
        .map(drop)
}

pub(super) async fn real_autoscaler_decides_as_the_scaler_does(chain: &mut Chain) -> Result<()> {
    let (document, dir) = (publish(chain, POLICY).await?, chain.path("manifests"));
    let services = "gateway,user,chat,console,order,inventory,payment,notification";
    let command = format!(
        "cluster kubernetes --image catena:1 --services {services} --scaling {document} --dir {dir}"
    );
    chain.catena(&command).await?.ok()?;
    let mut objects = read_manifests(&dir)?;
    chain.catena(&command).await?.ok()?;
    ensure!(
        read_manifests(&dir)? == objects,
        "a second run has changed the keys"
    );
    check_arguments(chain, &objects).await?;

    start_collector(chain)?;
    let port = free_port();
    let _scaler = run_pod(chain, &objects, "catena-scaler", port, "")?;
    objects.extend(read_manifests(&format!("{dir}/cluster-wide"))?);
    let mut kubernetes = Kubernetes::start(chain).await?;
    for mut object in objects {
        // The scaler runs beside the API server instead of in a pod.
        match (text(&object["kind"]), text(&object["metadata"]["name"])) {
            ("APIService", _) => object["spec"]["service"]["port"] = port.into(),
            ("Service", "catena-scaler") => {
                object["spec"] = json!({"type": "ExternalName", "externalName": "localhost"})
            }
            _ => {}
        }
        kubernetes.apply(&object).await?;
    }
    let is_available = |it: &Value| it["status"]["conditions"][0]["status"] == "True";
    kubernetes
        .get_until(
            "/apis/apiregistration.k8s.io/v1/apiservices/v1beta2.custom.metrics.k8s.io",
            is_available,
        )
        .await?;
    let foreign =
        "/apis/custom.metrics.k8s.io/v1beta2/namespaces/other/services/catena-payment/schedule";
    let refusal = kubernetes
        .curl(foreign, &[])
        .await
        .err()
        .context("another namespace has metrics")?;
    ensure!(
        refusal
            .to_string()
            .contains("only the metrics of the namespace catena"),
        "{refusal}"
    );
    kubernetes.start_controllers(chain)?;

    let (collector, lag) = (
        Gateway::at(chain.address("collector", "collector").to_owned()),
        Cell::new(None),
    );
    tokio::select! {
        () = report(&collector, &lag) => unreachable!(),
        result = compare(&kubernetes, &lag) => result,
    }
}

/// Acts as a consumer of a topic with 5 partitions.
async fn report(collector: &Gateway, lag: &Cell<Option<f64>>) {
    loop {
        let gauge = |name, value: f64| json!({"name": name, "labels": {"group": "catena-payment", "topic": "t"}, "value": value});
        let metrics = lag.get().map(|lag| {
            vec![
                gauge("catena_queue_lag", lag),
                gauge("catena_queue_partitions", 5.0),
            ]
        });
        let report = json!({"instances": [{"service": "catena-payment", "id": "1"}], "metrics": metrics.unwrap_or_default()});
        let _not_started_yet = collector
            .request("POST", "/v1/reports", "", &report.to_string())
            .await;
        sleep(Duration::from_millis(100)).await;
    }
}

async fn compare(kubernetes: &Kubernetes, lag: &Cell<Option<f64>>) -> Result<()> {
    let policies = Policies::new(serde_yaml_ng::from_str(POLICY)?).map_err(anyhow::Error::msg)?;
    let (policy, mut count): (Policy, u32) = (policies.0[0].clone(), 2);
    // The partitions limit the count to 5. Then come a missing metric, the tolerance and the minimum.
    for (messages, expected) in [
        (Some(390), 4),
        (Some(9000), 5),
        (None, 5),
        (Some(290), 3),
        (Some(320), 3),
        (Some(0), 2),
    ] {
        let messages = messages.map(f64::from);
        lag.set(messages);

        let samples = |metric| {
            let total = if metric == Metric::QueueLag {
                messages.map(|it| it.min(500.0))
            } else {
                Some(0.0)
            };
            vec![total.map(|it| it / f64::from(count)); count as usize]
        };

        count = Decider::default().decide(&policy, 0, count, &samples).to;
        ensure!(count == expected, "{messages:?}: {count}");

        let has_decided = |autoscaler: &Value| {
            let status = &autoscaler["status"];
            let Some(messages) = messages else {
                return items(&status["conditions"])
                    .iter()
                    .any(|it| it["reason"] == "FailedGetObjectMetric");
            };
            let average = text(&status["currentMetrics"][1]["object"]["current"]["averageValue"]);
            let average = average.replace('m', "e-3").parse().unwrap_or(f64::NAN);
            (average * f64::from(count) - messages.min(500.0)).abs() < 1.0
                && status["desiredReplicas"] == count
        };

        kubernetes.get_until(AUTOSCALER, has_decided).await?;
        kubernetes
            .get_until(DEPLOYMENT, |it| {
                it["spec"]["replicas"] == count && it["status"]["replicas"] == count
            })
            .await?;
    }
    Ok(())
}
