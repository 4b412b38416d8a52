//! Lists the stored documents that have no effect, or not the intended one.

use std::sync::Arc;

use catena_app::module::{Finding, config_center};
use catena_client::{Kv, pb::RangeRequest, request};
use catena_config::DocumentName;
use catena_gateway::stored_holes;
use futures_util::{StreamExt, stream};

use crate::remote_store::RemoteStore;

/// The most documents that are checked. Each takes a few requests.
const DOCUMENTS_MAX: i64 = 2000;

const CONCURRENT_CHECKS: usize = 8;

/// Finds nothing if the user of the store may not list the documents of the namespace.
pub(super) async fn check(store: &RemoteStore, namespace: &str) -> Vec<Finding> {
    let Ok(kv) = store.connect() else {
        return Vec::new();
    };

    let prefix = format!("/config/v1/{namespace}/");
    let listed = kv.range(RangeRequest {
        keys_only: true,
        limit: DOCUMENTS_MAX,
        ..request::get_prefix(prefix.clone())
    });
    let keys = listed.await.map(|it| it.kvs).unwrap_or_default();
    let names = keys.iter().filter_map(|found| {
        let key = found.key();
        let (app, doc) = str::from_utf8(&key[prefix.len()..]).ok()?.split_once('/')?;
        DocumentName::new(namespace, app, doc).ok()
    });

    // Without the registry, because services need not run yet.
    let center = &config_center(Arc::new(kv), crate::modules::all(), None);
    let check = async |name: DocumentName| {
        let (app, doc) = (name.app().app(), name.doc());
        let remedy = format!("correct it: `catena ctl config get {app} {doc}` prints it");
        let finding = |text| Finding::warning("documents", format!("{app}/{doc}: {text}"), &remedy);
        Vec::from_iter(center.warnings(&name, None).await.into_iter().map(finding))
    };
    let checks = stream::iter(names).map(check).buffered(CONCURRENT_CHECKS);
    let mut findings = checks.concat().await;

    for (key, message) in stored_holes(center, namespace).await {
        let remedy = "correct it: `catena status` fails while a request escapes a rule";
        findings.push(Finding::warning(
            "documents",
            format!("{key}: {message}"),
            remedy,
        ));
    }
    findings
}
