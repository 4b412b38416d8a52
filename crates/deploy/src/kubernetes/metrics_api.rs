//! The APIService through which Kubernetes reads the scaler's metrics.
//!
//! A cluster has only one server for this API, and cannot delete any namespace while that server is
//! down. So the manifest exists only if an autoscaler needs it. It is in a folder of its own, which
//! `kubectl apply` skips: `kubectl create` then fails if another server has the API.

use base64::{Engine, prelude::BASE64_STANDARD};
use catena_scaler::{Metric, Policies, Policy, SCALER};
use serde_json::json;

use super::{autoscalers, manifest::Manifest, services::PORT};

pub(super) const NAME: &str = "v1beta2.custom.metrics.k8s.io";

/// Kubernetes measures only the CPU itself.
pub(super) fn is_needed(policies: &Policies) -> bool {
    autoscalers::scaled(policies)
        .flat_map(Policy::targets)
        .any(|(metric, _)| metric != Metric::Cpu)
}

/// `certificate` is the scaler's, in PEM format.
pub(super) fn manifest(namespace: &str, certificate: &str) -> Manifest {
    let object = json!({
        "apiVersion": "apiregistration.k8s.io/v1",
        "kind": "APIService",
        "metadata": {"name": NAME},
        "spec": {
            "group": "custom.metrics.k8s.io",
            "version": "v1beta2",
            "groupPriorityMinimum": 100,
            "versionPriority": 200,
            "service": {"name": SCALER, "namespace": namespace, "port": PORT},
            "caBundle": BASE64_STANDARD.encode(certificate),
        },
    });

    Manifest {
        comment: "Kubernetes reads the scaler's metrics through this API.".to_owned(),
        objects: vec![object],
    }
}
