//! The workloads of the built-in services.

use catena_app::module::{Module, Offer, Placement, default_admin_port};
use catena_scaler::{Metric, Policy};
use serde_json::{Value, json};

use super::{
    cluster::Cluster,
    manifest::Manifest,
    options::Options,
    secrets::AUTH_SECRET,
    settings::OwnSettings,
    store,
    workload::{DATA_DIR, Secret, Workload, ca_source, config_mount, container, secret_source},
};
use crate::{
    decide::process::{Address, Instance, placement, server_settings},
    model::settings::{ADMIN_LISTEN, port_of},
};

/// The port of every service in its pod.
pub(super) const PORT: u16 = 8080;

/// The most collectors. Alerts are delivered while one of them lives.
const COLLECTORS_MAX: u8 = 3;

const SCALING_CONFIG_MAP: &str = "catena-scaling";

pub(super) fn manifest(cluster: &Cluster<'_>) -> Manifest {
    let mut objects = vec![json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": SCALING_CONFIG_MAP, "namespace": cluster.options.namespace},
        "data": {"scaling.yaml": cluster.scaling_document},
    })];
    for module in &cluster.services {
        let workload = workload(cluster, *module);
        objects.extend(workload.objects(cluster.options));
        objects.extend(workload.admin_service(cluster.options));
    }

    Manifest {
        comment: "The built-in services.".to_owned(),
        objects,
    }
}

pub(super) fn workload(cluster: &Cluster<'_>, module: &dyn Module) -> Workload {
    let options = cluster.options;
    let name = module.registered_name();
    let stop_timeout = cluster.settings.text("stop-timeout");
    let mut workload = Workload {
        name,
        stop_timeout: stop_timeout.and_then(|text| catena_text::duration(&text).ok()),
        replicas: Some(2),
        cores: 0.1,
        args: vec!["run".to_owned(), module.name().to_owned()],
        ports: vec![PORT],
        probe_port: PORT,
        liveness_path: "/healthz",
        ..Workload::default()
    };

    let policies = &cluster.policies.0;
    if let Some(policy) = policies.iter().find(|policy| policy.service == name) {
        apply_policy(&mut workload, policy);
    }
    if placement(module) == Some(Placement::Volume) {
        workload.replicas = Some(1);
        workload.storage = Some("1Gi");
    }

    connect(&mut workload, cluster);
    workload.mount("auth", secret_source(AUTH_SECRET));
    workload.set("auth", "/etc/catena/auth/auth.yaml");

    let instance = Instance {
        module,
        address: Some(Address {
            listen: format!("0.0.0.0:{PORT}"),
            advertise: format!("$(POD_IP):{PORT}"),
        }),
        id: Some("$(POD)"),
        volume: Some(DATA_DIR),
    };
    workload.set_all(instance.settings());
    for setting in server_settings(module) {
        workload.set_from(&setting, &Secret::DATABASES);
    }

    match module.name() {
        "gateway" => complete_gateway(&mut workload, cluster),
        "console" => complete_console(&mut workload, cluster),
        "collector" => complete_collector(&mut workload, options),
        "backup" => complete_backup(&mut workload),
        "scaler" => complete_scaler(&mut workload, cluster),
        _ => {}
    }

    let own = cluster.settings.of_service(module, &cluster.binary.catalog);
    cluster.settings.apply_to_service(&mut workload, own);
    workload
}

/// With a password, the endpoints are in a variable, which the list of processes does not show.
fn connect(workload: &mut Workload, cluster: &Cluster<'_>) {
    store::connect(workload, cluster);
    if !cluster.options.secure {
        workload.set("endpoints", &store::endpoints(cluster.options));
    }
}

fn apply_policy(workload: &mut Workload, policy: &Policy) {
    let is_fixed = policy.min == policy.max;
    workload.replicas = is_fixed.then_some(policy.min);

    if let Some((_, cores)) = policy.targets().find(|(metric, _)| *metric == Metric::Cpu) {
        workload.cores = cores;
    }
}

fn complete_gateway(workload: &mut Workload, cluster: &Cluster<'_>) {
    let own = &cluster.settings;
    if !own.offers_all_services {
        workload.set(Offer::SETTING, &Offer::text_for(&cluster.services));
    }
    workload.ports.extend(further_ports(own));
    open_admin_port(workload, own);
    workload.uses_tls = has_own_certificate(own);
    workload.has_tcp_probes = own
        .text("gateway.tls-client-ca")
        .or(own.text("gateway.acme"))
        .is_some();
    put_behind_ingress(workload, cluster.options);

    if let Some(secret) = &cluster.options.gateway_tls_secret {
        workload.uses_tls = true;
        workload.mount("tls", secret_source(secret));
        workload.set("gateway.tls-cert", "/etc/catena/tls/tls.crt");
        workload.set("gateway.tls-key", "/etc/catena/tls/tls.key");
    }
}

/// Prometheus runs in another pod. Without tokens, the port stays on loopback.
fn open_admin_port(workload: &mut Workload, own: &OwnSettings) {
    if own.has(ADMIN_LISTEN) {
        workload.admin_port = own.text(ADMIN_LISTEN).as_deref().and_then(port_of);
    } else if own.has_auth() {
        let port = default_admin_port(PORT);
        workload.set(ADMIN_LISTEN, &format!("0.0.0.0:{port}"));
        workload.admin_port = Some(port);
    }
}

fn has_own_certificate(own: &OwnSettings) -> bool {
    own.text("gateway.tls-cert")
        .or(own.text("gateway.acme"))
        .is_some()
}

/// The ports of the gateway for redirects and for Nacos, whose gRPC is 1000 ports above its HTTP.
fn further_ports(own: &OwnSettings) -> Vec<u16> {
    let port = |name| port_of(&own.text(name)?);
    let redirect = port("gateway.redirect-listen").or(own.text("gateway.acme").map(|_| 80));
    let nacos = port("gateway.nacos-listen").or(own.is_on("nacos").then_some(8848));

    let ports = [
        redirect,
        nacos,
        nacos.and_then(|port| port.checked_add(1000)),
    ];
    ports.into_iter().flatten().collect()
}

fn complete_console(workload: &mut Workload, cluster: &Cluster<'_>) {
    let options = cluster.options;
    put_behind_ingress(workload, options);
    let Some(secret) = &options.gateway_tls_secret else {
        // Only the user knows the names in such a certificate.
        if !has_own_certificate(&cluster.settings) {
            workload.set("console.gateway", &format!("http://gateway:{PORT}"));
        }
        return;
    };
    workload.mount("ca", ca_source(secret));

    let url = format!("https://gateway.{}.svc:{PORT}", options.namespace);
    workload.set("console.gateway", &url);
    workload.set("console.gateway-ca", "/etc/catena/ca/ca.crt");
}

fn complete_collector(workload: &mut Workload, options: &Options) {
    workload.replicas = Some(options.members.min(COLLECTORS_MAX).into());
    workload.set_from("collector.webhook", &Secret::ALERTS);
    workload.set_from("collector.alertmanager", &Secret::ALERTS);
    workload.set_from("collector.repeat-interval", &Secret::ALERTS);
}

fn complete_backup(workload: &mut Workload) {
    workload.storage = Some("16Gi");
    workload.set("backup.dir", "/data/backups");
    workload.set_from("backup.bucket", &Secret::BACKUPS);
    workload.set_from("backup.bucket-keep", &Secret::BACKUPS);
    workload.set_from("backup.encrypt-to", &Secret::BACKUPS);
}

fn complete_scaler(workload: &mut Workload, cluster: &Cluster<'_>) {
    workload.set("scaler.kubernetes", "true");
    workload.set("scaler.kubernetes-namespace", &cluster.options.namespace);

    workload.uses_tls = true;
    workload.mount("tls", secret_source(workload.name));
    workload.set("tls-cert", "/etc/catena/tls/tls.crt");
    workload.set("tls-key", "/etc/catena/tls/tls.key");

    // Without the store, the scaler is not ready, but still lists its metrics. Kubernetes needs
    // that list to delete any namespace.
    workload.serves_when_not_ready = true;

    workload.mount(
        "scaling",
        json!({"configMap": {"name": SCALING_CONFIG_MAP}}),
    );
    workload.init_containers = vec![publish_container(cluster)];

    // Another document replaces the pods, which publish it.
    workload.restart_on_change("scaling", &cluster.scaling_document);
}

fn publish_container(cluster: &Cluster<'_>) -> Value {
    let mut client = Workload::default();
    connect(&mut client, cluster);
    client.mounts.push(config_mount("scaling"));

    let mut command = vec![
        "ctl",
        "config",
        "put",
        "scaler",
        "scaling.yaml",
        "/etc/catena/scaling/scaling.yaml",
    ];
    command.extend(client.args.iter().map(String::as_str));

    let mut publish = container("publish", &cluster.options.image, &command, &client.mounts);
    publish["env"] = json!(client.variables);
    publish
}

fn put_behind_ingress(workload: &mut Workload, options: &Options) {
    if let Some(networks) = &options.trusted_proxies {
        workload.set("trusted-proxies", networks);
    }
    workload.is_behind_ingress = true;
}
