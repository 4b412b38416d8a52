//! `--secure`: TLS and the password of `root`, for the store and for the pods that use it.
//!
//! The Secrets and flags are those of the Helm chart.

use anyhow::Result;
use catena_tls::issue::{Authority, KeyPair, Subject, Usage};
use serde_json::{Value, json};

use super::{
    store::{STORE, host_name},
    workload::{Secret, Workload, ca_source, secret_source},
};
use crate::{
    disk::authority::{AUTHORITY_DAYS, validity},
    model::holder::MEMBER_NAME,
};

pub(super) const TLS_SECRET: &str = "catena-store-tls";

/// The start of a URL of the store, for a pod that has called [`add_credentials`].
pub(super) const LOGIN: &str = "https://root:$(STORE_PASSWORD)@";

/// Generates the members' certificate and the password. Nobody keeps the key of the CA.
pub(super) fn secrets(namespace: &str) -> Result<[Value; 2]> {
    let mut hosts = vec![
        "localhost".to_owned(),
        "127.0.0.1".to_owned(),
        STORE.to_owned(),
    ];
    for domain in ["", ".svc", ".svc.cluster.local"] {
        hosts.push(format!("{STORE}.{namespace}{domain}"));
        hosts.push(format!("*.{STORE}.{namespace}{domain}"));
    }
    let subject = Subject {
        common_name: MEMBER_NAME,
        hosts,
        spiffe_id: None,
        usages: &[Usage::ClientAuth, Usage::ServerAuth],
        validity: validity(AUTHORITY_DAYS),
    };

    let authority = Authority {
        name: "Catena store CA",
        key: KeyPair::generate()?,
    };
    let key = KeyPair::generate()?;
    Ok([
        json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": TLS_SECRET, "namespace": namespace},
            "type": "kubernetes.io/tls",
            "stringData": {
                "ca.crt": authority.certificate(&subject.validity)?.pem(),
                "tls.crt": authority.sign(subject, &key)?.pem(),
                "tls.key": key.serialize_pem(),
            },
        }),
        json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": Secret::ROOT.name, "namespace": namespace},
            "stringData": {"password": format!("p{:032x}", rand::random::<u128>())},
        }),
    ])
}

pub(super) fn protect_member(workload: &mut Workload, namespace: &str) {
    workload.mount("tls", secret_source(TLS_SECRET));
    for prefix in ["", "peer-"] {
        workload.set(&format!("{prefix}cert-file"), "/etc/catena/tls/tls.crt");
        workload.set(&format!("{prefix}key-file"), "/etc/catena/tls/tls.key");
    }
    workload.set("peer-trusted-ca-file", "/etc/catena/tls/ca.crt");
    workload.set("peer-client-cert-auth", "true");

    // DNS learns of a new pod too late to check its address.
    workload.set(
        "peer-cert-allowed-hostname",
        &host_name(&format!("{STORE}-0"), namespace),
    );
    workload.set("peer-skip-client-san-verification", "true");

    workload.mount("root", secret_source(Secret::ROOT.name));
    workload.set("root-password-file", "/etc/catena/root/password");

    // For `kubectl exec`.
    workload.export("ETCDCTL_ENDPOINTS", "https://127.0.0.1:2379");
    workload.export("ETCDCTL_CACERT", "/etc/catena/tls/ca.crt");
}

/// Gives a pod the CA and the password, but not the members' key.
pub(super) fn add_credentials(workload: &mut Workload) {
    workload.mount("store", ca_source(TLS_SECRET));
    workload.export("CATENA_CACERT", "/etc/catena/store/ca.crt");
    workload
        .variables
        .push(Secret::ROOT.variable("STORE_PASSWORD", "password"));
}
