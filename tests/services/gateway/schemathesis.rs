//! Requests that are generated from `/openapi.json` get the responses that it describes.

use framework::{programs, skip};
use serde_json::json;

use crate::fixture::{
    TestGateway,
    http_client::{Client, Version},
};

/// The Python packages of Schemathesis, which generates requests from the description.
const SCHEMATHESIS: &str = "schemathesis==4.32.5 anyio==4.16.0 certifi==2026.10.19.post1 \
    charset-normalizer==3.5.3 click==8.5.1 graphql-core==3.3.2 harfile==0.6.0 hypothesis==6.177.1 \
    hypothesis-graphql==0.13.7 idna==3.22 iniconfig==2.3.1 jsonschema-rs==0.60.3 \
    markdown-it-py==4.4.0 markupsafe==3.0.4 mdurl==0.1.2 packaging==26.4 pluggy==1.7.0 \
    pygments==2.21.0 pyrate-limiter==4.6.0 pytest==9.2.0 pyyaml==6.0.5 requests==2.34.2 \
    rich==15.0.0 sortedcontainers==2.4.0 typing-extensions==4.16.0 urllib3==2.8.1 werkzeug==3.1.9";

/// The seed of the random requests that Schemathesis generates.
const SEED: &str = "2";

/// The requests are generated from the description.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn generated_requests_get_described_responses() {
    let program = match programs::python("openapi.py", SCHEMATHESIS) {
        Ok(program) => program,
        Err(missing) => {
            let test = "generated_requests_get_described_responses";
            skip(test, &missing).unwrap();
            return;
        }
    };

    let gateway = TestGateway::with_authentication().await;
    let authorization = gateway.log_in("ann", &["admin", "metrics"]).await;
    let headers = [
        ("authorization", authorization.as_str()),
        ("content-type", "application/json"),
        ("if-none-match", "\"9\""),
    ];

    // The users and documents that the generated requests read and change.
    let users = (1..=10).map(|number| {
        let user = json!({"name": "a", "email": format!("{number}@b.c")});
        ("POST", "/users", user)
    });

    let document = "/v1/config/default/shop/a.txt";
    let rule = json!({"rule": "some", "match": {"ids": ["one"]}, "content": "c"});
    let documents = [
        ("PUT", document, json!({"content": "a"})),
        ("PUT", document, json!({"content": "b"})),
        ("POST", "/v1/config/default/shop/a.txt/gray", rule),
    ];
    for (method, path, body) in users.chain(documents) {
        let address = match path {
            "/users" => gateway.address(),
            _ => gateway.admin_address(),
        };
        let mut client = Client::connect(Version::Http1, address).await;
        let body = body.to_string();
        let created = client.call_with(method, path, &headers, &body).await;
        assert!(created.status < 300, "{created:?}");
    }

    for address in [gateway.address(), gateway.admin_address()] {
        let url = format!("http://{address}");
        // The gateway runs in the other threads.
        let output = program
            .run(&[url.as_str(), authorization.as_str(), SEED])
            .unwrap();
        output.ok().unwrap();
    }
}
