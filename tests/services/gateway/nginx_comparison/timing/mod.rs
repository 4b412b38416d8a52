//! Generated exchanges whose peers are slow, stall, break off or cancel.
//!
//! A [`script`] says what the [`client`] and the [`service`] do. They wait for each other, and never for a
//! time, so a proxy that holds back a part of a response makes the test fail.

mod client;
mod script;
mod service;

use std::net::SocketAddr;

use framework::{programs::Nginx, skip};
use rand::{SeedableRng, rngs::StdRng};
use serde_json::json;
use tokio::time::timeout;

use self::{
    client::Received,
    script::{Cancellation, Ending, Script},
    service::{Progress, Service},
};
use crate::fixture::{STEP_TIMEOUT, TestGateway, http_client::Version};

/// The number of scripts. Each has its number as its seed.
const SCRIPTS: u64 = 200;

/// How long both proxies wait for a response that never begins.
const SHORT_TIMEOUT: &str = "100ms";

/// What both peers have seen.
#[derive(Debug, PartialEq, Eq)]
struct Outcome {
    by_client: Received,
    /// For each request that has arrived completely, whether it has the body that was sent.
    by_service: Vec<bool>,
}

/// G16.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_and_failing_peers_fare_as_behind_nginx() {
    let program = match Nginx::find() {
        Ok(program) => program,
        Err(missing) => return skip("the comparison with nginx", &missing).unwrap(),
    };
    let service = Service::start().await;
    let url = &service.url;
    let settings = format!(
        "proxy_http_version 1.1;
        proxy_buffering off;
        location / {{ proxy_pass {url}; }}
        location /stalled/ {{ proxy_pass {url}; proxy_read_timeout {SHORT_TIMEOUT}; }}"
    );
    let nginx = Nginx::start(&program, &settings).await.unwrap();
    let gateway = TestGateway::start().await;
    gateway.set_routes(json!([
        {"path": "/{*rest}", "url": url},
        {"path": "/stalled/{*rest}", "url": url, "timeout": SHORT_TIMEOUT},
    ]));

    let mut failures = Vec::new();
    for seed in 0..SCRIPTS {
        let script = Script::generate(&mut StdRng::seed_from_u64(seed));
        // nginx 1.22 takes an interim response for the final one.
        let for_nginx = Script {
            version: Version::Http1,
            has_interim_response: false,
            ..script
        };
        let mut expected = run(&for_nginx, &service, nginx.address()).await;
        apply_differences(&script, &mut expected);
        let found = run(&script, &service, gateway.address()).await;
        if found != expected {
            failures.push(format!(
                "seed {seed}, {script:?}: expected {expected:?}, found {found:?}"
            ));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

async fn run(script: &Script, service: &Service, proxy: SocketAddr) -> Outcome {
    let (path, progress) = service.expect(*script);
    let exchange = async {
        let by_client = client::send(script, &path, &progress, proxy).await;
        let by_service = progress.finished_requests(script).await;
        Outcome {
            by_client,
            by_service,
        }
    };
    let outcome = timeout(STEP_TIMEOUT, exchange).await;
    outcome.unwrap_or_else(|_| panic!("{script:?} hangs at {proxy}"))
}

/// The differences in the table "When an upstream fails" of `docs/reference/gateway-differences.md`.
fn apply_differences(script: &Script, expected: &mut Outcome) {
    let is_lost = matches!(script.ending, Ending::CloseBeforeHead | Ending::CloseInHead);
    if is_lost && script.cancellation == Cancellation::None {
        expected.by_client = Received::Error(503);
        if script.is_repeatable() {
            expected.by_service = vec![true; 3];
        }
    }
}

impl Progress {
    /// Waits until the proxy has released the service, also after a cancellation.
    async fn finished_requests(&self, script: &Script) -> Vec<bool> {
        let state = self.wait_for(|state| state.open_requests == 0).await;
        // The short timeout can pass before the request has arrived.
        if script.ending == Ending::StallBeforeHead {
            return Vec::new();
        }
        state
            .bodies
            .iter()
            .map(|body| *body == script.request.bytes())
            .collect()
    }
}
