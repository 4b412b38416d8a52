//! Clients while the store is unreachable.

use anyhow::{Result, ensure};
use framework::eventually;
use serde_json::json;

use super::{Gateway, document, listening, ports, pushed_ports, registration, subscription};
use crate::fixture::{DedicatedCase as Case, DedicatedStore, STEP_TIMEOUT, case};

pub(crate) const CASES: &[Case] = &[case!(clients_keep_their_instances_and_documents)];

async fn clients_keep_their_instances_and_documents(store: &mut DedicatedStore) -> Result<()> {
    let gateway = Gateway::start(&store.fixture()).await?;
    let mut client = gateway.connect().await?;
    client.ok("Instance", registration("shop", 1)).await?;
    client.ok("SubscribeService", subscription("shop")).await?;
    pushed_ports(&mut client, &[1]).await?;
    client
        .ok("ConfigPublish", document(json!({"content": "a: 1"})))
        .await?;
    eventually("the gateway knows the document", STEP_TIMEOUT, async || {
        let response = client.ok("ConfigBatchListen", listening(json!({}))).await?;
        ensure!(response["changedConfigs"] != json!([]));
        Ok(())
    })
    .await?;

    store.kill()?;
    let (instances, content, _accepted, unknown_service, unknown_document) = tokio::try_join!(
        client.ok("ServiceQuery", subscription("shop")),
        client.ok("ConfigQuery", document(json!({}))),
        client.ok("Instance", registration("late", 2)),
        client.call("SubscribeService", subscription("late")),
        client.call("ConfigQuery", document(json!({"dataId": "b.yaml"}))),
    )?;
    ensure!(ports(&instances) == Some(vec![1]) && content["content"] == "a: 1");
    // An empty list, or the code for a missing document, would erase what the client has.
    for unknown in [unknown_service, unknown_document] {
        ensure!(
            unknown["kind"] == "ErrorResponse" && unknown["errorCode"] == 503,
            "{unknown}"
        );
    }

    store.restart().await?;
    pushed_ports(&mut client, &[2]).await?;
    ensure!(ports(&client.ok("ServiceQuery", subscription("shop")).await?) == Some(vec![1]));
    Ok(())
}
