//! A HorizontalPodAutoscaler for each policy.

use catena_scaler::{Metric, Policies, Policy};
use serde_json::{Value, json};

use super::manifest::{Manifest, quantity};

pub(super) fn manifest(namespace: &str, policies: &Policies) -> Manifest {
    Manifest {
        comment: "The autoscalers, from the policies of the scaler.".to_owned(),
        objects: scaled(policies)
            .map(|policy| autoscaler(namespace, policy))
            .collect(),
    }
}

/// The policies that get an autoscaler.
pub(super) fn scaled(policies: &Policies) -> impl Iterator<Item = &Policy> {
    policies.0.iter().filter(|policy| policy.min < policy.max)
}

fn autoscaler(namespace: &str, policy: &Policy) -> Value {
    let service = &policy.service;
    let window = policy.scale_down_after.as_secs();
    let metrics: Vec<Value> = policy
        .targets()
        .map(|(metric, target)| metric_spec(service, metric, target))
        .collect();

    json!({
        "apiVersion": "autoscaling/v2",
        "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": service, "namespace": namespace},
        "spec": {
            "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": service},
            "minReplicas": policy.min,
            "maxReplicas": policy.max,
            "behavior": {"scaleDown": {"stabilizationWindowSeconds": window}},
            "metrics": metrics,
        },
    })
}

fn metric_spec(service: &str, metric: Metric, target: f64) -> Value {
    let target = json!({"type": "AverageValue", "averageValue": quantity(target)});
    if metric == Metric::Cpu {
        return json!({"type": "Resource", "resource": {"name": "cpu", "target": target}});
    }

    json!({
        "type": "Object",
        "object": {
            "describedObject": {"apiVersion": "v1", "kind": "Service", "name": service},
            "metric": {"name": metric.name()},
            "target": target,
        },
    })
}
