//! Checks that the user of the store has the basic rights of each service.

use catena_api::errors;
use catena_app::module::Finding;
use catena_client::{
    Kv,
    pb::TxnRequest,
    request::{self, Operation},
};

use crate::{remote_store::RemoteStore, run::settings::RunSettings};

/// Missing rights are only a warning for services that the user has not named.
pub(super) async fn check(
    store: &RemoteStore,
    settings: &RunSettings,
    are_named: bool,
) -> Vec<Finding> {
    let (mut findings, namespace) = (Vec::new(), settings.values.text("namespace"));
    // Another check reports a store that cannot be used.
    let Ok(kv) = store.connect() else {
        return findings;
    };

    for service in settings
        .services
        .iter()
        .map(|module| module.registered_name())
    {
        let answer = kv.txn(probe(namespace, service)).await;
        if !answer.is_err_and(|error| error.is(errors::PERMISSION_DENIED)) {
            continue;
        }

        let detail = format!(
            "this user of the store may not register the service {service}, or read its configuration"
        );
        let remedy = format!(
            "run `catena ctl grant {service} --namespace {namespace}` as root, and connect as the user {service}~{namespace}"
        );
        findings.push(match are_named {
            true => Finding::failure("rights", detail, remedy),
            false => Finding::warning("rights", detail, remedy),
        });
    }
    findings
}

/// A transaction that needs both rights, but writes nothing: its condition is never true.
fn probe(namespace: &str, service: &str) -> TxnRequest {
    let key = |root: &str| format!("/{root}/v1/{namespace}/{service}/doctor");
    TxnRequest {
        compare: vec![request::created_at(key("config"), -1)],
        success: vec![request::put(key("registry"), "").op()],
        failure: Vec::new(),
    }
}
