//! Webhooks, as the library of Standard Webhooks for Python verifies them.

use std::{collections::BTreeMap, sync::Arc};

use anyhow::Result;
use axum::{
    Router,
    extract::Path,
    http::{HeaderMap, StatusCode},
    routing::post,
};
use framework::{Tool, case, programs::python_packages};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::{Case, fixture::Chain, gateway::PRICE, poll};

pub(crate) const CASES: &[Case] = &[case!(receivers_have_their_own_secrets_and_pauses)];

const STANDARD_WEBHOOKS: &str = "standardwebhooks==1.4.2";

/// Prints for each secret whether it verifies a webhook.
const VERIFY: &str = "
import json, sys
from standardwebhooks import Webhook, WebhookVerificationError
for secret in sys.argv[2:]:
    try:
        print(bool(Webhook(secret).verify(*json.loads(sys.argv[1]))), end=' ')
    except WebhookVerificationError:
        print(False, end=' ')
";

async fn receivers_have_their_own_secrets_and_pauses(chain: &mut Chain) -> Result<()> {
    let packages = python_packages(STANDARD_WEBHOOKS)?.display().to_string();
    // The body and the headers of each request, by the status that is its path and its answer.
    let received = Arc::new(Mutex::new(BTreeMap::<u16, Vec<Value>>::new()));
    let all = received.clone();
    let receive = async move |Path(status): Path<u16>, headers: HeaderMap, body: String| {
        let headers = headers
            .iter()
            .map(|(name, it)| (name.as_str(), it.to_str().unwrap_or_default()));
        let request = json!([body, BTreeMap::from_iter(headers)]);
        all.lock().entry(status).or_default().push(request);
        let pause = if status == 429 { "3000" } else { "0" };
        (
            StatusCode::from_u16(status).unwrap_or_default(),
            [("retry-after", pause)],
        )
    };
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(
        axum::serve(listener, Router::new().route("/{status}", post(receive))).into_future(),
    );

    let [new, old, other] = ["A", "B", "C"].map(|it| format!("whsec_{}", it.repeat(32)));
    let urls = [200, 410, 429, 500].map(|status| format!("http://{address}/{status}"));
    chain.set("notification-webhooks", &urls.join(","));
    chain.set(
        "notification-webhook-secret",
        &format!("{new} {old},{other},{other},{other}"),
    );
    chain.start_together().await?;
    chain.gateway.add_product("tea", 1).await?;
    chain.gateway.deposit("ann", PRICE).await?;
    chain.gateway.place("ann", "a", 1).await?;
    let received = poll("a failed webhook is repeated twice", async || {
        let received = received.lock().clone();
        (received.len() == urls.len() && received[&500].len() > 2).then_some(received)
    });
    let received = received.await?;
    assert!(received[&410].len() > 1 && received[&429].len() == 1);

    let python = Tool::new("python3".into()).env("PYTHONPATH", &packages);
    for (status, expected) in [(200, "True True False"), (500, "False False True")] {
        let request = received[&status][0].to_string();
        let verified = python.run(&["-c", VERIFY, &request, &new, &old, &other])?;
        assert_eq!(verified.ok()?.trim(), expected);
    }
    Ok(())
}
