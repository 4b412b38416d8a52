//! Kubernetes' API `custom.metrics.k8s.io`, from which its autoscaler reads the load of services.
//!
//! Each value is a total of a Service object. The autoscaler divides it by the target for one pod.
//! A value that is not known is an error, and the autoscaler then does not scale down.

use std::time::Duration;

use axum::{
    Json, Router,
    extract::{Path, State},
    http::StatusCode,
    response::{IntoResponse, Response},
    routing::get,
};
use catena_collector::Client;
use chrono::{SecondsFormat, Utc};
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::{Metric, Policies, load::Load};

const VERSION: &str = "custom.metrics.k8s.io/v1beta2";

/// Kubernetes measures CPU itself.
const METRICS: [Metric; 3] = [
    Metric::RequestsPerSecond,
    Metric::QueueLag,
    Metric::Schedule,
];

#[derive(Clone)]
pub(crate) struct CustomMetrics {
    pub(crate) collector: Client,
    pub(crate) policies: watch::Receiver<Option<Policies>>,
    /// The namespace of these services in Kubernetes, which also asks for those of other namespaces.
    pub(crate) namespace: Option<String>,
    /// The period of rates.
    pub(crate) period: Duration,
}

impl CustomMetrics {
    pub(crate) fn routes(self) -> Router {
        let path =
            format!("/apis/{VERSION}/namespaces/{{namespace}}/services/{{service}}/{{metric}}");
        let router = Router::new().route(&format!("/apis/{VERSION}"), get(resources));
        router.route(&path, get(value)).with_state(self)
    }

    async fn total(
        &self,
        namespace: &str,
        service: &str,
        name: &str,
    ) -> Result<f64, (StatusCode, String)> {
        if let Some(own) = self.namespace.as_ref().filter(|own| *own != namespace) {
            let text = format!("this scaler has only the metrics of the namespace {own}");
            return Err((StatusCode::NOT_FOUND, text));
        }

        let policy = self
            .policies
            .borrow()
            .as_ref()
            .and_then(|all| all.of(service).cloned());
        let found = policy.and_then(|policy| {
            let mut targets = policy.targets().filter(|it| METRICS.contains(&it.0));
            Some((targets.find(|it| it.0.name() == name)?, policy))
        });

        let unknown = format!("the scaler's documents have no policy for {service} with {name}");
        let ((metric, target), policy) = found.ok_or((StatusCode::NOT_FOUND, unknown))?;
        if metric == Metric::Schedule {
            return Ok(policy.scheduled(catena_util::now_ms()).into());
        }

        let missing = |text| (StatusCode::SERVICE_UNAVAILABLE, text);
        let load = Load::read(&self.collector, self.period).await;
        let load = load.map_err(|error| missing(error.to_string()))?;
        let total = match metric {
            Metric::QueueLag => load.lag(service, target),
            _ => load.rate(service),
        };
        total.ok_or_else(|| {
            missing(format!(
                "the collector does not know {name} of {service} yet"
            ))
        })
    }
}

async fn resources() -> Json<Value> {
    let resources = METRICS.map(|metric| {
        let name = format!("services/{}", metric.name());
        json!({"name": name, "singularName": "", "namespaced": true, "kind": "MetricValueList", "verbs": ["get"]})
    });
    Json(
        json!({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": VERSION, "resources": resources}),
    )
}

async fn value(
    State(metrics): State<CustomMetrics>,
    Path((namespace, service, name)): Path<(String, String, String)>,
) -> Response {
    match metrics.total(&namespace, &service, &name).await {
        Ok(total) => {
            let item = json!({
                "describedObject": {"kind": "Service", "apiVersion": "v1", "namespace": namespace, "name": service},
                "metric": {"name": name},
                "timestamp": Utc::now().to_rfc3339_opts(SecondsFormat::Secs, true),
                "value": format!("{:.0}m", total * 1000.0),
            });
            Json(json!({"kind": "MetricValueList", "apiVersion": VERSION, "metadata": {}, "items": [item]})).into_response()
        }
        Err((code, message)) => {
            let status = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "message": message, "code": code.as_u16()});
            (code, Json(status)).into_response()
        }
    }
}
