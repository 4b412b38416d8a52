//! [`Node`]: what a kubelet and the controllers write for one node.

use std::time::Duration;

use anyhow::Result;
use hyper::Method;
use rand::{RngExt, SeedableRng, distr::Alphanumeric, rngs::StdRng};
use serde_json::{Value, json};

use super::api_server::Api;

/// How often a kubelet renews its lease.
pub(super) const ROUND: Duration = Duration::from_secs(10);

const PODS_PER_NODE: usize = 2;

/// A node replaces one pod in this many rounds.
const ROUNDS_PER_POD: usize = 10;

/// With the fields that the server adds, a pod has 5 to 10 kB.
const PADDING_BYTES: std::ops::Range<usize> = 3500..8500;

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
const PODS: &str = "/api/v1/namespaces/default/pods";
const EVENTS: &str = "/api/v1/namespaces/default/events";

/// Its number determines its requests.
pub(super) struct Node {
    number: usize,
    /// The lease as the server has last returned it.
    lease: Value,
    created_pods: usize,
    rng: StdRng,
}

impl Node {
    /// Creates the lease and the first pods of a node.
    pub(super) async fn join(api: &Api, number: usize) -> Result<Self> {
        let name = format!("node-{number}");
        let lease = json!({
            "metadata": {"name": name},
            "spec": {"holderIdentity": name, "leaseDurationSeconds": 40},
        });
        let mut node = Self {
            number,
            lease: serde_json::from_slice(&api.send(Method::POST, LEASES, &lease).await?)?,
            created_pods: 0,
            rng: StdRng::seed_from_u64(number as u64),
        };
        for _ in 0..PODS_PER_NODE {
            node.create_pod(api).await?;
        }
        Ok(node)
    }

    /// Renews the lease, and in some rounds replaces the oldest pod.
    pub(super) async fn run_round(&mut self, api: &Api, round: usize) -> Result<()> {
        let time = format!(
            "2030-01-01T00:{:02}:{:02}.000000Z",
            round / 60 % 60,
            round % 60
        );
        self.lease["spec"]["renewTime"] = time.into();
        let path = format!("{LEASES}/node-{}", self.number);
        self.lease = serde_json::from_slice(&api.send(Method::PUT, &path, &self.lease).await?)?;

        if (self.number + round).is_multiple_of(ROUNDS_PER_POD) {
            self.replace_pod(api).await?;
        }
        Ok(())
    }

    async fn replace_pod(&mut self, api: &Api) -> Result<()> {
        let oldest = self.pod_name(self.created_pods - PODS_PER_NODE);
        let name = self.create_pod(api).await?;
        for (reason, phase) in [("pulled", "Pending"), ("started", "Running")] {
            let status = json!({"status": {"phase": phase, "message": reason}});
            api.send(Method::PATCH, &format!("{PODS}/{name}/status"), &status)
                .await?;
            let event = json!({
                "metadata": {"name": format!("{name}.{reason}")},
                "involvedObject": {"kind": "Pod", "namespace": "default", "name": name},
                "reason": reason,
                "message": format!("the container of the pod {name} was {reason}"),
                "type": "Normal",
            });
            api.send(Method::POST, EVENTS, &event).await?;
        }

        let path = format!("{PODS}/{oldest}?gracePeriodSeconds=0");
        api.send(Method::DELETE, &path, &Value::Null).await?;
        Ok(())
    }

    /// Returns the name of the new pod.
    async fn create_pod(&mut self, api: &Api) -> Result<String> {
        let name = self.pod_name(self.created_pods);
        self.created_pods += 1;

        let length = self.rng.random_range(PADDING_BYTES);
        let letters = (&mut self.rng).sample_iter(Alphanumeric).take(length);
        let padding: String = letters.map(char::from).collect();
        let pod = json!({
            "metadata": {"name": name, "annotations": {"padding": padding}},
            "spec": {
                "nodeName": format!("node-{}", self.number),
                "containers": [{"name": "main", "image": "example.test/main:1"}],
            },
        });
        api.send(Method::POST, PODS, &pod).await?;
        Ok(name)
    }

    fn pod_name(&self, pod: usize) -> String {
        format!("pod-{}-{pod}", self.number)
    }
}
