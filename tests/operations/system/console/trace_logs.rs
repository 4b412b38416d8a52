//! The log lines on the page of a trace.

use anyhow::Result;
use framework::{case, http_request};
use serde_json::json;

use super::Console;
use crate::{Case, fixture::Chain, poll};

pub(super) const CASES: &[Case] = &[case!(a_log_line_stands_below_its_span)];

async fn a_log_line_stands_below_its_span(chain: &mut Chain) -> Result<()> {
    chain.set("collector-database", &chain.sqlite("traces"));
    chain.add("all", &["collector", "console"])?;
    let (trace, id) = ("ab".repeat(16), "cd".repeat(8));
    let spans = json!([{"traceId": trace, "id": id, "name": "pay", "timestamp": 1}]);

    let body = json!({"stringValue": "<b>declined</b> with token=hush"});
    let record = json!({"traceId": trace, "spanId": id, "severityText": "ERROR", "body": body});
    let logs = json!({"resourceLogs": [{"scopeLogs": [{"logRecords": [record]}]}]});
    for (path, body) in [("/api/v2/spans", spans), ("/v1/logs", logs)] {
        poll(path, async || {
            let (address, body) = (chain.address("all", "collector"), body.to_string());
            let response = http_request(address, "POST", path, &body).await.ok()?;
            (response.status < 300).then_some(())
        })
        .await?;
    }

    let console = Console::of(chain, "all").await?;
    let line = "</details><details class=\"log\">";
    let page = console.wait_for(&format!("trace?id={trace}"), line).await?;
    assert!(
        page.contains("&lt;b&gt;declined&lt;/b&gt; with token=(hidden)"),
        "{page}"
    );
    Ok(())
}
