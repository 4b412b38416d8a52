//! The store and the services: their pods, addresses, disruption budgets and network policies.

use catena_app::module::{Module, Placement};
use catena_scaler::{Metric, Policies};
use serde_json::json;

/// The port of every service in its pod.
pub(super) const PORT: u16 = 8080;

const STORE: &str = "catena-store";

/// The optional Secret with the settings of the bucket.
const BACKUPS: &str = "catena-backups";

const PROGRAM: &str = "/usr/local/bin/catena";

/// The most collectors. Alerts are delivered while one of them lives.
const COLLECTORS_MAX: u8 = 3;

/// An Ingress controller needs some seconds to learn that a pod stops, and sends it requests meanwhile.
const STOP_DELAY: &str = "preStop: {exec: {command: [sleep, '5']}}";

const CONTAINER_SECURITY: &str =
    "securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}";

pub(super) struct Cluster<'a> {
    pub(super) namespace: &'a str,
    pub(super) image: &'a str,
    pub(super) bucket_variable: &'a str,
    pub(super) members: u8,
    pub(super) policies: &'a Policies,
    pub(super) trusted_proxies: &'a str,
    /// The value of `--gateway-built-in`.
    pub(super) built_in: String,
    pub(super) gateway_tls_secret: Option<&'a str>,
}

/// A Deployment or a StatefulSet with one container.
#[derive(Default)]
struct Workload<'a> {
    name: &'a str,
    /// `None` if an autoscaler sets them.
    replicas: Option<u32>,
    /// The size of the volume at `/data`, which makes it a StatefulSet.
    storage: Option<&'a str>,
    args: Vec<String>,
    /// Entries of `env`, `volumes` and `initContainers`, in YAML's flow style.
    variables: Vec<String>,
    volumes: Vec<(&'a str, String)>,
    init: Option<String>,
    /// A volume that only the init container mounts.
    init_volume: Option<String>,
    /// Whether it uses the service account with its name.
    has_account: bool,
    annotations: String,
    lifecycle: &'a str,
    /// Whether its Service also has the pods that are not ready.
    serves_when_not_ready: bool,
    ports: &'a [u16],
    /// The path of the liveness probe, and the scheme of all probes.
    health: (&'a str, &'a str),
    cores: f64,
}

/// The settings of a service that come from the Secret `catena-databases`. An SQLite file would
/// belong to one pod.
pub(super) fn secret_settings(module: &dyn Module) -> Vec<String> {
    let on_server = module
        .database()
        .filter(|it| it.in_cluster == Placement::Server);
    let database = on_server.map(|_| format!("{}-database", module.name()));
    let queue = module.queue().map(|_| "queue-url".to_owned());
    database.into_iter().chain(queue).collect()
}

/// The variable that takes a setting from a Secret.
fn from_secret(secret: &str, key: &str, is_optional: bool) -> String {
    let variable = format!("CATENA_{}", key.to_uppercase().replace('-', "_"));
    format!(
        "{{name: {variable}, valueFrom: {{secretKeyRef: {{name: {secret}, key: {key}, optional: {is_optional}}}}}}}"
    )
}

impl Cluster<'_> {
    fn member_url(&self, pod: &str, port: u16) -> String {
        format!("http://{pod}.{STORE}.{}.svc:{port}", self.namespace)
    }

    fn each_member(&self, text: impl Fn(&str) -> String) -> String {
        Vec::from_iter((0..self.members).map(|number| text(&format!("{STORE}-{number}")))).join(",")
    }

    pub(super) fn store(&self) -> String {
        let args = vec![
            "server".to_owned(),
            "--name=$(POD)".to_owned(),
            "--data-dir=/data/store".to_owned(),
            "--audit-log-dir=/data/audit".to_owned(),
            "--listen-client-urls=http://0.0.0.0:2379".to_owned(),
            "--listen-peer-urls=http://0.0.0.0:2380".to_owned(),
            format!(
                "--advertise-client-urls={}",
                self.member_url("$(POD)", 2379)
            ),
            format!(
                "--initial-advertise-peer-urls={}",
                self.member_url("$(POD)", 2380)
            ),
            "--auto-heal".to_owned(),
            format!("--stateful-set={STORE}"),
            format!("--initial-cluster-token={STORE}.{}", self.namespace),
            "--auto-compaction-retention=1h".to_owned(),
            "--auto-defrag".to_owned(),
        ];
        let store = self.workload(&Workload {
            name: STORE,
            replicas: Some(self.members.into()),
            storage: Some("8Gi"),
            init: Some(self.restore_container(&args[1..])),
            init_volume: Some(format!(
                "{{name: backups, secret: {{secretName: {BACKUPS}, optional: true}}}}"
            )),
            has_account: true,
            args,
            ports: &[2379, 2380],
            health: ("/livez", "HTTP"),
            cores: 0.25,
            ..Workload::default()
        });
        let namespace = self.namespace;
        let account = include_str!("../../../../cluster/chart/templates/account.yaml")
            .replace("{{ .Release.Name }}", STORE)
            .replace("{{ .Release.Namespace }}", namespace);
        format!(
            "# The store has no passwords, so only pods of this namespace may reach it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{name: {STORE}, namespace: '{namespace}'}}
spec:
  podSelector:
    matchLabels: {{app.kubernetes.io/name: {STORE}}}
  ingress:
    - from: [podSelector: {{}}]
{account}{store}"
        )
    }

    fn restore_container(&self, flags: &[String]) -> String {
        let command = [
            PROGRAM,
            "backup",
            "restore-pod",
            "--identity=/etc/catena/backups/identity",
            "--",
        ];
        let bucket_variable = self.bucket_variable;
        let (image, command, flags) = (json!(self.image), json!(command), json!(flags));
        format!(
            "name: restore
          image: {image}
          command: {command}
          args: {flags}
          env:
            - {{name: POD, valueFrom: {{fieldRef: {{fieldPath: metadata.name}}}}}}
            - {{name: {bucket_variable}, valueFrom: {{secretKeyRef: {{name: {BACKUPS}, key: backup-bucket, optional: true}}}}}}
          volumeMounts: [{{name: data, mountPath: /data}}, {{name: backups, mountPath: /etc/catena/backups}}]
          {CONTAINER_SECURITY}"
        )
    }

    /// `document` has the policies, which the scaler's pods publish when they start.
    pub(super) fn services(&self, modules: &[&dyn Module], document: &str) -> String {
        let (namespace, text) = (self.namespace, json!(document));
        let mut all = format!(
            "apiVersion: v1
kind: ConfigMap
metadata: {{name: catena-scaling, namespace: '{namespace}'}}
data:
  scaling.yaml: {text}
"
        );
        all.extend(modules.iter().map(|module| self.service(*module, document)));
        all
    }

    fn service(&self, module: &dyn Module, document: &str) -> String {
        let (flag, name) = (module.name(), module.registered_name());
        let policy = self.policies.0.iter().find(|it| it.service == name);
        let cpu = policy.and_then(|it| it.targets().find(|target| target.0 == Metric::Cpu));
        let endpoints = format!(
            "--endpoints={}",
            self.each_member(|pod| self.member_url(pod, 2379))
        );
        let mut workload = Workload {
            name,
            replicas: policy.map_or(Some(2), |it| (it.min == it.max).then_some(it.min)),
            args: vec![
                "run".to_owned(),
                flag.to_owned(),
                endpoints.clone(),
                "--auth=/etc/catena/auth/auth.yaml".to_owned(),
                format!("--{flag}-listen=0.0.0.0:{PORT}"),
            ],
            variables: secret_settings(module)
                .iter()
                .map(|key| from_secret("catena-databases", key, false))
                .collect(),
            volumes: vec![("auth", "secret: {secretName: catena-auth}".to_owned())],
            ports: &[PORT],
            health: ("/healthz", "HTTP"),
            cores: cpu.map_or(0.1, |it| it.1),
            ..Workload::default()
        };
        if !module.is_entry_point() {
            workload
                .args
                .push(format!("--{flag}-advertise=$(POD_IP):{PORT}"));
            workload.args.push(format!("--{flag}-id=$(POD)"));
        }
        let mut add = |args: &[&str]| workload.args.extend(args.iter().map(|it| (*it).to_owned()));
        match module.database().map(|it| (it.in_cluster, it.name)) {
            Some((Placement::Store, _)) => add(&[&format!("--{flag}-database=store:")]),
            Some((Placement::Volume, file)) => {
                add(&[&format!("--{flag}-database=sqlite:/data/{file}")]);
                (workload.replicas, workload.storage) = (Some(1), Some("1Gi"));
            }
            Some((Placement::Server, _)) | None => {}
        }
        match flag {
            "gateway" => self.complete_gateway(&mut workload),
            "console" => self.complete_console(&mut workload),
            "collector" => {
                workload.replicas = Some(self.members.min(COLLECTORS_MAX).into());
                let receivers = [
                    "collector-webhook",
                    "collector-alertmanager",
                    "collector-repeat-interval",
                ];
                let variables = receivers.map(|key| from_secret("catena-alerts", key, true));
                workload.variables.extend(variables);
            }
            "backup" => {
                add(&["--backup-dir=/data/backups"]);
                (workload.replicas, workload.storage) = (Some(2), Some("16Gi"));
                let settings = ["backup-bucket", "backup-bucket-keep", "backup-encrypt-to"];
                workload
                    .variables
                    .extend(settings.map(|key| from_secret(BACKUPS, key, true)));
            }
            "scaler" => {
                add(&[
                    "--scaler-kubernetes=true",
                    &format!("--scaler-kubernetes-namespace={}", self.namespace),
                    "--tls-cert=/etc/catena/tls/tls.crt",
                    "--tls-key=/etc/catena/tls/tls.key",
                ]);
                self.complete_scaler(&mut workload, &endpoints, document);
            }
            _ => {}
        }
        self.workload(&workload)
    }

    fn put_behind_ingress(&self, workload: &mut Workload<'_>) {
        let proxies = format!("--trusted-proxies={}", self.trusted_proxies);
        workload.args.push(proxies);
        workload.lifecycle = STOP_DELAY;
    }

    fn complete_gateway(&self, workload: &mut Workload<'_>) {
        workload
            .args
            .push(format!("--gateway-built-in={}", self.built_in));
        self.put_behind_ingress(workload);
        if let Some(secret) = self.gateway_tls_secret {
            workload.health.1 = "HTTPS";
            let source = format!("secret: {{secretName: '{secret}'}}");
            workload.volumes.push(("tls", source));
            workload.args.extend([
                "--gateway-tls-cert=/etc/catena/tls/tls.crt".to_owned(),
                "--gateway-tls-key=/etc/catena/tls/tls.key".to_owned(),
            ]);
        }
    }

    fn complete_console(&self, workload: &mut Workload<'_>) {
        self.put_behind_ingress(workload);
        let Some(secret) = self.gateway_tls_secret else {
            let gateway = format!("--console-gateway=http://gateway:{PORT}");
            return workload.args.push(gateway);
        };
        let source =
            format!("secret: {{secretName: '{secret}', items: [{{key: ca.crt, path: ca.crt}}]}}");
        workload.volumes.push(("ca", source));
        workload.args.extend([
            format!(
                "--console-gateway=https://gateway.{}.svc:{PORT}",
                self.namespace
            ),
            "--console-gateway-ca=/etc/catena/ca/ca.crt".to_owned(),
        ]);
    }

    fn complete_scaler(&self, workload: &mut Workload<'_>, endpoints: &str, document: &str) {
        workload.health.1 = "HTTPS";
        // Without the store, the scaler is not ready, but still lists its metrics. Kubernetes needs
        // that list to delete any namespace.
        workload.serves_when_not_ready = true;
        workload
            .volumes
            .push(("tls", format!("secret: {{secretName: {}}}", workload.name)));
        workload
            .volumes
            .push(("scaling", "configMap: {name: catena-scaling}".to_owned()));
        let file = "/etc/catena/scaling/scaling.yaml";
        let (image, command) = (
            json!(self.image),
            json!([
                PROGRAM,
                "ctl",
                "config",
                "put",
                "scaler",
                "scaling.yaml",
                file,
                endpoints
            ]),
        );
        workload.init = Some(format!(
            "{{name: publish, image: {image}, command: {command}, {CONTAINER_SECURITY}, \
             volumeMounts: [{{name: scaling, mountPath: /etc/catena/scaling}}]}}"
        ));
        // Another document replaces the pods, which publish it.
        let mut checksum = flate2::Crc::new();
        checksum.update(document.as_bytes());
        workload.annotations = format!("catena/scaling-checksum: '{:08x}'", checksum.sum());
    }

    fn workload(&self, workload: &Workload<'_>) -> String {
        let Workload {
            name,
            ports,
            annotations,
            ..
        } = workload;
        let metadata = format!(
            "metadata: {{name: '{name}', namespace: '{}'}}",
            self.namespace
        );
        let labels = format!("{{app.kubernetes.io/name: '{name}'}}");
        // Some Ingress controllers learn from this that they must connect with TLS.
        let (prefix, protocol) = match workload.health.1 {
            "HTTPS" => ("https", ", appProtocol: https"),
            _ => ("tcp", ""),
        };
        let port = |port| format!("{{name: {prefix}-{port}, port: {port}{protocol}}}");
        let ports = Vec::from_iter(ports.iter().map(port)).join(", ");
        let replicas = workload
            .replicas
            .map(|count| format!("  replicas: {count}\n"))
            .unwrap_or_default();
        let (kind, address, details) = match workload.storage {
            // Members must find each other before they are ready.
            Some(size) => (
                "StatefulSet",
                "  clusterIP: None\n  publishNotReadyAddresses: true\n",
                format!(
                    "  serviceName: {name}
  podManagementPolicy: Parallel
  volumeClaimTemplates:
    - metadata: {{name: data}}
      spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: {size}}}}}}}
"
                ),
            ),
            None => (
                "Deployment",
                match workload.serves_when_not_ready {
                    true => "  publishNotReadyAddresses: true\n",
                    false => "",
                },
                "  strategy: {rollingUpdate: {maxUnavailable: 0}}\n".to_owned(),
            ),
        };
        let pod = self.pod(workload, &labels);
        format!(
            "---
apiVersion: v1
kind: Service
{metadata}
spec:
{address}  selector: {labels}
  ports: [{ports}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
{metadata}
spec:
  maxUnavailable: 1
  selector: {{matchLabels: {labels}}}
---
apiVersion: apps/v1
kind: {kind}
{metadata}
spec:
{replicas}{details}  selector: {{matchLabels: {labels}}}
  template:
    metadata:
      labels: {labels}
      annotations: {{{annotations}}}
    spec:
{pod}"
        )
    }

    fn pod(&self, workload: &Workload<'_>, labels: &str) -> String {
        let list = |indent: usize, items: &mut dyn Iterator<Item = String>| {
            let lines: String = items
                .map(|item| format!("\n{:indent$}- {item}", ""))
                .collect();
            if lines.is_empty() {
                " []".to_owned()
            } else {
                lines
            }
        };
        let field = |(name, path)| {
            format!("{{name: {name}, valueFrom: {{fieldRef: {{fieldPath: {path}}}}}}}")
        };
        let fields = [("POD", "metadata.name"), ("POD_IP", "status.podIP")].map(field);
        let variables = list(
            12,
            &mut fields.into_iter().chain(workload.variables.iter().cloned()),
        );
        let args = list(
            12,
            &mut workload.args.iter().map(|it| json!(it).to_string()),
        );
        let volumes = || workload.volumes.iter();
        let mounts =
            volumes().map(|(name, _)| format!("{{name: {name}, mountPath: /etc/catena/{name}}}"));
        let data = workload
            .storage
            .map(|_| "{name: data, mountPath: /data}".to_owned());
        let mounts = list(12, &mut mounts.chain(data));
        let volumes = list(
            8,
            &mut volumes()
                .map(|(name, source)| format!("{{name: {name}, {source}}}"))
                .chain(workload.init_volume.clone()),
        );
        let account = match workload.has_account {
            true => format!("serviceAccountName: {}", workload.name),
            false => "automountServiceAccountToken: false".to_owned(),
        };
        let lifecycle = workload.lifecycle;
        let init = list(8, &mut workload.init.iter().cloned());
        let ((live, scheme), port) = (workload.health, workload.ports[0]);
        let get = |path| {
            format!("httpGet: {{path: {path}, port: {port}, scheme: {scheme}}}, timeoutSeconds: 5")
        };
        let (live, ready, image, millicores) = (
            get(live),
            get("/readyz"),
            json!(self.image),
            workload.cores * 1000.0,
        );
        format!(
            "      # The variables for Services would begin with CATENA_, as settings do.
      enableServiceLinks: false
      {account}
      terminationGracePeriodSeconds: 60
      securityContext: {{runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, seccompProfile: {{type: RuntimeDefault}}}}
      topologySpreadConstraints:
        - {{maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {{matchLabels: {labels}}}}}
      volumes:{volumes}
      initContainers:{init}
      containers:
        - name: catena
          image: {image}
          command: [{PROGRAM}]
          args:{args}
          env:{variables}
          volumeMounts:{mounts}
          {CONTAINER_SECURITY}
          lifecycle: {{{lifecycle}}}
          resources: {{requests: {{cpu: {millicores:.0}m, memory: 128Mi}}}}
          startupProbe: {{{live}, periodSeconds: 2, failureThreshold: 300}}
          livenessProbe: {{{live}, failureThreshold: 6}}
          readinessProbe: {{{ready}, periodSeconds: 2}}
"
        )
    }
}
