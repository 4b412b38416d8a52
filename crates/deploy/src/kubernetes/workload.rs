//! [`Workload`]: the pods of the store or of a service, with their Service and disruption budget.

use std::time::Duration;

use catena_middleware::serve::ConnectionLimits;
use serde_json::{Value, json};

use super::{manifest::quantity, options::Options};
use crate::{decide::process::SettingList, model::layout::Files};

const PROGRAM: &str = "/usr/local/bin/catena";

const USER_ID: u32 = 65532;

/// Where a pod of a StatefulSet has its own volume.
pub(super) const DATA_DIR: &str = "/data";

/// The time for the other steps of a shutdown, beside the stop timeout.
const OTHER_STOP_SECS: u64 = 30;

/// A Deployment or a StatefulSet with one container.
#[derive(Default)]
pub(super) struct Workload {
    pub(super) name: &'static str,
    /// `None` if an autoscaler sets them.
    pub(super) replicas: Option<u32>,
    /// The size of the volume at [`DATA_DIR`], which makes it a StatefulSet.
    pub(super) storage: Option<&'static str>,
    pub(super) cores: f64,
    /// The value of `--stop-timeout`, if it is set.
    pub(super) stop_timeout: Option<Duration>,

    pub(super) args: Vec<String>,
    pub(super) variables: Vec<Value>,
    /// The contents of its Secret with settings.
    pub(super) files: Files,
    pub(super) working_dir: Option<&'static str>,
    pub(super) volumes: Vec<Value>,
    pub(super) mounts: Vec<Value>,
    pub(super) init_containers: Vec<Value>,
    pub(super) annotations: serde_json::Map<String, Value>,
    /// Whether it uses the service account with its name.
    pub(super) has_account: bool,

    /// The ports of its Service.
    pub(super) ports: Vec<u16>,
    /// The admin port of a gateway, if other pods can reach it.
    pub(super) admin_port: Option<u16>,
    pub(super) probe_port: u16,
    /// Whether the port of the probes has TLS.
    pub(super) uses_tls: bool,
    /// Whether the kubelet cannot complete a handshake there, so that the probes only connect.
    pub(super) has_tcp_probes: bool,
    pub(super) liveness_path: &'static str,
    /// Whether its Service also has the pods that are not ready.
    pub(super) serves_when_not_ready: bool,
    pub(super) is_behind_ingress: bool,
}

impl Workload {
    /// Adds the flag for a setting with a dotted name.
    pub(super) fn set(&mut self, setting: &str, value: &str) {
        self.args.push(format!("--{}={value}", flag_name(setting)));
    }

    pub(super) fn set_all(&mut self, settings: SettingList) {
        for (setting, value) in settings {
            self.set(&setting, &value);
        }
    }

    /// Takes a setting from a Secret, whose key is the name of the flag.
    pub(super) fn set_from(&mut self, setting: &str, secret: &Secret) {
        self.variables
            .push(secret.variable(&variable_name(setting), &flag_name(setting)));
    }

    /// Removes the flag and the variable of a setting.
    pub(super) fn unset(&mut self, setting: &str) {
        let flag = format!("--{}", flag_name(setting));
        self.args
            .retain(|argument| argument.split('=').next() != Some(&flag));
        self.variables
            .retain(|variable| variable["name"] != variable_name(setting));
    }

    pub(super) fn export(&mut self, name: &str, value: &str) {
        self.variables.push(json!({"name": name, "value": value}));
    }

    /// Adds an annotation, so that Kubernetes replaces the pods when the text changes.
    pub(super) fn restart_on_change(&mut self, name: &str, text: &str) {
        let mut checksum = flate2::Crc::new();
        checksum.update(text.as_bytes());
        self.annotations.insert(
            format!("catena/{name}-checksum"),
            format!("{:08x}", checksum.sum()).into(),
        );
    }

    /// Mounts an empty folder at [`DATA_DIR`], which ends with the pod.
    pub(super) fn add_scratch_volume(&mut self) {
        self.volumes.push(json!({"name": "data", "emptyDir": {}}));
        self.mounts.push(data_mount());
    }

    /// Mounts a volume at `/etc/catena/NAME`.
    pub(super) fn mount(&mut self, name: &str, mut source: Value) {
        source["name"] = json!(name);
        self.volumes.push(source);
        self.mounts.push(config_mount(name));
    }

    pub(super) fn objects(&self, options: &Options) -> [Value; 3] {
        let metadata = json!({"name": self.name, "namespace": options.namespace});
        let selector = json!({"matchLabels": self.labels()});

        let (kind, mut spec) = match self.storage {
            Some(size) => ("StatefulSet", self.stateful_set_spec(size)),
            None => (
                "Deployment",
                json!({"strategy": {"rollingUpdate": {"maxUnavailable": 0}}}),
            ),
        };
        if let Some(replicas) = self.replicas {
            spec["replicas"] = json!(replicas);
        }
        spec["selector"] = selector.clone();
        spec["template"] = json!({
            "metadata": {"labels": self.labels(), "annotations": self.annotations},
            "spec": self.pod_spec(options),
        });

        [
            json!({
                "apiVersion": "v1",
                "kind": "Service",
                "metadata": metadata,
                "spec": self.service_spec(),
            }),
            json!({
                "apiVersion": "policy/v1",
                "kind": "PodDisruptionBudget",
                "metadata": metadata,
                "spec": {"maxUnavailable": 1, "selector": selector},
            }),
            json!({"apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec}),
        ]
    }

    /// The admin port has its own Service, because users expose the main one through a load balancer.
    /// It is headless, so that Prometheus finds every pod in DNS.
    pub(super) fn admin_service(&self, options: &Options) -> Option<Value> {
        Some(json!({
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": "gateway-admin", "namespace": options.namespace},
            "spec": {
                "selector": self.labels(),
                "ports": [{"name": "admin", "port": self.admin_port?}],
                "clusterIP": "None",
                "publishNotReadyAddresses": true,
            },
        }))
    }

    pub(super) fn labels(&self) -> Value {
        json!({"app.kubernetes.io/name": self.name})
    }

    fn service_spec(&self) -> Value {
        let port = |port: &u16| {
            if self.uses_tls && *port == self.probe_port {
                // Some Ingress controllers learn from this that they must connect with TLS.
                json!({"name": format!("https-{port}"), "port": port, "appProtocol": "https"})
            } else {
                json!({"name": format!("tcp-{port}"), "port": port})
            }
        };
        let ports: Vec<Value> = self.ports.iter().map(port).collect();
        let mut spec = json!({"selector": self.labels(), "ports": ports});

        // Members must find each other before they are ready.
        let is_stateful = self.storage.is_some();
        if is_stateful {
            spec["clusterIP"] = json!("None");
        }
        if is_stateful || self.serves_when_not_ready {
            spec["publishNotReadyAddresses"] = json!(true);
        }
        spec
    }

    fn stateful_set_spec(&self, size: &str) -> Value {
        json!({
            "serviceName": self.name,
            "podManagementPolicy": "Parallel",
            "volumeClaimTemplates": [{
                "metadata": {"name": "data"},
                "spec": {
                    "accessModes": ["ReadWriteOnce"],
                    "resources": {"requests": {"storage": size}},
                },
            }],
        })
    }

    fn resources(&self) -> Value {
        json!({"requests": {"cpu": quantity(self.cores), "memory": "128Mi"}})
    }

    fn pod_spec(&self, options: &Options) -> Value {
        // A ResourceQuota demands requests of all containers.
        let mut init_containers = self.init_containers.clone();
        for container in &mut init_containers {
            container["resources"] = self.resources();
        }

        let stop_timeout = self.stop_timeout.unwrap_or(ConnectionLimits::HTTP.drain);
        let mut spec = json!({
            // The variables for Services would begin with CATENA_, as settings do.
            "enableServiceLinks": false,
            "terminationGracePeriodSeconds": stop_timeout.as_secs() + OTHER_STOP_SECS,
            "securityContext": {
                "runAsNonRoot": true,
                "seccompProfile": {"type": "RuntimeDefault"},
            },
            "topologySpreadConstraints": [{
                "maxSkew": 1,
                "topologyKey": "kubernetes.io/hostname",
                "whenUnsatisfiable": "ScheduleAnyway",
                "labelSelector": {"matchLabels": self.labels()},
            }],
            "volumes": self.volumes,
            "initContainers": init_containers,
            "containers": [self.main_container(&options.image)],
        });

        if !options.assigned_ids {
            spec["securityContext"]["runAsUser"] = json!(USER_ID);
            spec["securityContext"]["fsGroup"] = json!(USER_ID);
        }

        if self.has_account {
            spec["serviceAccountName"] = json!(self.name);
        } else {
            spec["automountServiceAccountToken"] = json!(false);
        }
        spec
    }

    fn main_container(&self, image: &str) -> Value {
        let mut mounts = self.mounts.clone();
        if self.storage.is_some() {
            mounts.push(data_mount());
        }
        let mut variables = vec![pod_variable(), field_variable("POD_IP", "status.podIP")];
        variables.extend_from_slice(&self.variables);

        let mut main = container("catena", image, &[], &mounts);
        main["args"] = json!(self.args);
        main["env"] = json!(variables);
        main["resources"] = self.resources();
        if let Some(dir) = self.working_dir {
            main["workingDir"] = json!(dir);
        }

        // An Ingress controller needs some seconds to learn that a pod stops, and sends it requests
        // meanwhile.
        main["lifecycle"] = if self.is_behind_ingress {
            json!({"preStop": {"exec": {"command": ["sleep", "5"]}}})
        } else {
            json!({})
        };

        let startup = json!({"periodSeconds": 2, "failureThreshold": 300});
        main["startupProbe"] = self.probe(self.liveness_path, startup);
        main["livenessProbe"] = self.probe(self.liveness_path, json!({"failureThreshold": 6}));
        main["readinessProbe"] = self.probe("/readyz", json!({"periodSeconds": 2}));
        main
    }

    fn probe(&self, path: &str, mut fields: Value) -> Value {
        let scheme = if self.uses_tls { "HTTPS" } else { "HTTP" };
        if self.has_tcp_probes {
            fields["tcpSocket"] = json!({"port": self.probe_port});
        } else {
            fields["httpGet"] = json!({"path": path, "port": self.probe_port, "scheme": scheme});
        }
        fields["timeoutSeconds"] = json!(5);
        fields
    }
}

/// A Secret whose values become environment variables.
pub(super) struct Secret {
    pub(super) name: &'static str,
    /// Whether pods start without it.
    is_optional: bool,
}

impl Secret {
    pub(super) const ALERTS: Self = Self {
        name: "catena-alerts",
        is_optional: true,
    };
    pub(super) const BACKUPS: Self = Self {
        name: "catena-backups",
        is_optional: true,
    };
    pub(super) const ROOT: Self = Self {
        name: "catena-store-root",
        is_optional: false,
    };
    pub(super) const DATABASES: Self = Self {
        name: "catena-databases",
        is_optional: false,
    };

    pub(super) fn variable(&self, name: &str, key: &str) -> Value {
        let reference = json!({"name": self.name, "key": key, "optional": self.is_optional});
        json!({"name": name, "valueFrom": {"secretKeyRef": reference}})
    }
}

/// The flag for a dotted name, without `--`. The flags of a member are etcd's, and have no prefix.
pub(super) fn flag_name(setting: &str) -> String {
    setting.trim_start_matches("member.").replace('.', "-")
}

fn variable_name(setting: &str) -> String {
    format!(
        "CATENA_{}",
        flag_name(setting).to_uppercase().replace('-', "_")
    )
}

pub(super) fn secret_source(name: &str) -> Value {
    json!({"secret": {"secretName": name}})
}

/// Only the CA of a Secret with a certificate, without its key.
pub(super) fn ca_source(name: &str) -> Value {
    json!({"secret": {"secretName": name, "items": [{"key": "ca.crt", "path": "ca.crt"}]}})
}

/// A container that runs `catena` with these arguments.
pub(super) fn container(name: &str, image: &str, arguments: &[&str], mounts: &[Value]) -> Value {
    let command = [&[PROGRAM], arguments].concat();
    json!({
        "name": name,
        "image": image,
        "command": command,
        "volumeMounts": mounts,
        "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
    })
}

pub(super) fn config_mount(volume: &str) -> Value {
    json!({"name": volume, "mountPath": format!("/etc/catena/{volume}")})
}

pub(super) fn data_mount() -> Value {
    json!({"name": "data", "mountPath": DATA_DIR})
}

/// Makes `$(POD)` in an argument the name of the pod.
pub(super) fn pod_variable() -> Value {
    field_variable("POD", "metadata.name")
}

fn field_variable(name: &str, path: &str) -> Value {
    json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}})
}
