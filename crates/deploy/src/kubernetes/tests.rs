//! The objects of the manifests. `tests/operations/system` applies them to a real API server.

use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    Options,
    cluster::{Cluster, ClusterError},
    manifest::Manifest,
    metrics_api, services,
    settings::OwnSettings,
    store,
    workload::Workload,
};
use crate::tests::fixtures::{ACCEPTED, BINARY, assert_outcome};

fn options() -> Options {
    Options {
        image: "catena:1".to_owned(),
        services: ["gateway", "notes", "ledger"].map(str::to_owned).to_vec(),
        scaling: None,
        secure: false,
        settings: None,
        assigned_ids: false,
        namespace: "test".to_owned(),
        members: 5,
        trusted_proxies: None,
        gateway_tls_secret: None,
        dir: "unused".into(),
    }
}

fn cluster<'a>(options: &'a Options, policies: &str) -> Result<Cluster<'a>, ClusterError> {
    let mut cluster = Cluster::new(options, &BINARY, OwnSettings::default())?;
    cluster.set_scaling_document(&format!("scaler: {{policies: {{{policies}}}}}"))?;
    Ok(cluster)
}

fn workload(cluster: &Cluster<'_>, service: &str) -> Workload {
    services::workload(cluster, BINARY.catalog.named(&[service.to_owned()])[0])
}

fn parse(yaml: &str) -> Vec<Value> {
    serde_yaml_ng::Deserializer::from_str(yaml)
        .map(|document| Value::deserialize(document).unwrap())
        .collect()
}

#[test]
fn store_has_the_account_of_the_chart() {
    let chart = include_str!("../../../../cluster/chart/templates/account.yaml");
    let account = store::account(
        r#"{{ include "catena.name" . }}"#,
        "{{ .Release.Namespace }}",
    );
    assert_eq!(parse(chart), account);
}

#[test]
fn strings_stay_strings_in_both_versions_of_yaml() {
    for text in [
        "no", "y", "Off", "true", "null", "1_000", "1:30", "01234567", "01234589", "12345e12",
        "0b101010",
    ] {
        let manifest = Manifest {
            comment: "Two\nlines.".to_owned(),
            objects: vec![json!({"names": [text]}); 2],
        };

        let yaml = manifest.to_yaml().unwrap();

        assert!(
            yaml.replace('"', "'").contains(&format!("'{text}'")),
            "{yaml}"
        );
        assert_eq!(parse(&yaml), manifest.objects);
    }
}

#[test]
fn only_selected_services_without_volumes_are_scaled() {
    for (service, outcome) in [
        ("notes", ACCEPTED),
        ("own-service", ACCEPTED),
        ("console", "add console to --services"),
        ("collector", "is registered as catena-collector"),
        ("catena-collector", "has a volume"),
        ("backup", "has a volume"),
    ] {
        let policy = format!("{service}: {{min: 1, max: 2, cpu: 1}}");
        assert_outcome(cluster(&options(), &policy), outcome);
    }
}

#[test]
fn policy_decides_replicas_cores_and_the_metrics_api() {
    let options = options();
    for (policy, replicas, cores, needs_api) in [
        ("", Some(2), 0.1, false),
        ("notes: {min: 1, max: 4, cpu: 0.5}", None, 0.5, false),
        ("notes: {min: 1, max: 4, queue-lag: 5}", None, 0.1, true),
        ("notes: {min: 3, max: 3, queue-lag: 5}", Some(3), 0.1, false),
    ] {
        let cluster = cluster(&options, policy).unwrap();
        let workload = workload(&cluster, "notes");

        assert_eq!(workload.replicas, replicas, "{policy}");
        assert_eq!(workload.cores, cores, "{policy}");
        assert_eq!(metrics_api::is_needed(&cluster.policies), needs_api);
    }
}

#[test]
fn data_of_a_pod_is_in_the_store_on_a_server_or_on_a_volume() {
    let options = options();
    let cluster = cluster(&options, "").unwrap();
    for (service, kind, setting) in [
        ("notes", "Deployment", "--notes-database=store:"),
        ("ledger", "Deployment", "CATENA_LEDGER_DATABASE"),
        ("ledger", "Deployment", "CATENA_QUEUE_URL"),
        ("collector", "StatefulSet", "-database=sqlite:/data/data.db"),
        ("backup", "StatefulSet", "--backup-dir=/data/backups"),
    ] {
        let [.., object] = workload(&cluster, service).objects(&options);

        assert_eq!(object["kind"], kind, "{service}");
        assert!(object.to_string().contains(setting), "{object}");
    }
}

#[test]
fn store_of_an_early_release_keeps_its_number_of_members() {
    let present = store::manifest(&cluster(&options(), "").unwrap());
    for (text, members, expected) in [
        ("spec:\n  replicas: 3\n", 3, true),
        ("spec:\n  replicas: 3\n", 5, false),
        (&present.to_yaml().unwrap(), 1, true),
    ] {
        assert_eq!(store::allows_members(text, members), expected, "{text}");
    }
}

#[test]
fn settings_replace_flags_and_reach_only_their_pods() {
    let text = "[settings]\ntrusted-proxies = '10.0.0.0/8'\nnacos = true\n\
        [settings.collector]\nwebhook = 'https://chat.example/token'\n\
        [settings.member]\nauto-compaction-retention = '5h'\nauto-defrag = ''";
    let options = options();
    let settings = OwnSettings::parse(text, Default::default()).unwrap();
    let cluster = Cluster::new(&options, &BINARY, settings).unwrap();

    let public = services::manifest(&cluster).to_yaml().unwrap();
    for absent in [
        "chat.example",
        "--trusted-proxies",
        "CATENA_COLLECTOR_WEBHOOK",
    ] {
        assert!(!public.contains(absent), "{absent}");
    }
    for service in ["gateway", "collector"] {
        let file = &workload(&cluster, service).files["catena.toml"];
        assert!(file.contains("10.0.0.0/8"), "{file}");
        assert_eq!(file.contains("chat.example"), service == "collector");
    }
    assert_eq!(workload(&cluster, "gateway").ports, [8080, 8848, 9848]);

    let mut flags = store::workload(&cluster).args;
    flags.retain(|flag| flag.starts_with("--auto-"));
    assert_eq!(flags, ["--auto-heal", "--auto-compaction-retention=5h"]);
}

#[test]
fn admin_port_is_open_only_with_tokens_and_not_in_the_public_service() {
    for (text, has_flag, port) in [
        ("", true, Some(9580)),
        ("settings.gateway.admin-listen = ':7000'", false, Some(7000)),
        ("settings.gateway.admin-listen = ''", false, None),
        ("[settings]\nauth = ''\ninsecure = true", false, None),
    ] {
        let options = options();
        let settings = OwnSettings::parse(text, Default::default()).unwrap();
        let cluster = Cluster::new(&options, &BINARY, settings).unwrap();
        let gateway = workload(&cluster, "gateway");
        assert_eq!(gateway.ports, [8080], "{text}");
        assert_eq!(gateway.admin_port, port, "{text}");

        let manifest = services::manifest(&cluster).to_yaml().unwrap();
        let flag = "--gateway-admin-listen=0.0.0.0:9580";
        assert_eq!(manifest.contains(flag), has_flag, "{text}");
        assert_eq!(manifest.contains("name: gateway-admin"), port.is_some());
        assert!(!manifest.contains("trusted-proxies"), "{text}");
    }
}
