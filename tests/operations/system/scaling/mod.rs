//! Autoscaling: local processes, and the real autoscaler of Kubernetes.

mod kubernetes;
mod processes;

use anyhow::Result;
use framework::case;

use self::{
    kubernetes::{
        pods_serve_an_ingress_and_deliver_alerts, real_autoscaler_decides_as_the_scaler_does,
    },
    processes::{
        instance_that_is_never_up_is_replaced,
        load_takes_a_service_from_two_to_six_instances_and_back,
        successor_takes_over_the_instances_of_a_command,
    },
};
use crate::{Case, fixture::Chain};

pub(crate) const CASES: &[Case] = &[
    case!(real_autoscaler_decides_as_the_scaler_does),
    case!(pods_serve_an_ingress_and_deliver_alerts),
    case!(load_takes_a_service_from_two_to_six_instances_and_back),
    case!(successor_takes_over_the_instances_of_a_command),
    case!(instance_that_is_never_up_is_replaced),
];

/// Publishes the entries of `policies`, and returns the path of the document.
async fn publish(chain: &Chain, policies: &str) -> Result<String> {
    let path = chain.path("scaling.yaml");
    std::fs::write(&path, format!("scaler: {{policies: {{{policies}}}}}"))?;
    chain
        .ctl(&format!("config put scaler scaling.yaml {path}"))
        .await?;
    Ok(path)
}

fn start_collector(chain: &mut Chain) -> Result<()> {
    let database = format!("--collector-database={}", chain.sqlite("traces"));
    chain.add_with(
        "collector",
        &["collector"],
        &[&database, "--collector-resolution=500ms"],
    )
}
