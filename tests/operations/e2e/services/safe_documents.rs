//! Mistakes in the documents of built-in services: they are refused when they are published, and do
//! no harm if they are stored nevertheless.

use anyhow::{Result, ensure};
use framework::{Tool, http_get, wait_until};

use super::{
    operator::{Operator, PROPAGATION_TIMEOUT},
    process::catena,
};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[
    case!(mistakes_are_refused_with_the_reason).catena_only(),
    case!(new_gateway_has_its_documents_at_the_first_request),
    case!(gateway_without_a_valid_version_refuses_requests).catena_only(),
];

const LIMIT: &str = "gateway: { policies: { paths: [{ path: /ping, limits: [1/h] }] } }";

async fn mistakes_are_refused_with_the_reason(f: &Fixture<'_>) -> Result<()> {
    let operator = Operator::new(f)?;
    #[rustfmt::skip]
    let mistakes = [
        ("gateway", "gateway: { request-timeout: 30 }", "expected a duration above 0, with its unit"),
        ("gateway", "gateway:\n  cors: {}", "line 2: gateway.cors: unknown key; did you mean cors below gateway.web?"),
        ("gateway", "gateway:\n  routes:\n  - path: /a\n    limits: [1/s]", "line 4: gateway.routes.0.limits: unknown key; did you mean limits in"),
        ("gateway", "gateway:\n\u{a0} routes: []", "line 2, column 1: a non-breaking"),
        ("gateway", "gateway: { polices: {} }", "unknown key; did you mean policies?"),
        ("gateway", "gateway: { listen: ':80' }", "cannot be set in a document"),
        ("gateway", "policies: { paths: [] }", "write it as policies below the key gateway"),
        ("gateway", "Gateway: { routes: [] }", "did you mean gateway?"),
        ("gateway", "gateway.routes: []", "indent the rest below it"),
        ("gateway", "access: []", "below the key auth"),
        ("gateway", "auth: { access: [] }", "cannot be set in a document"),
        ("gateway", "gateway: { policies: { paths: [{ path: /a, methods: [DELTE] }] } }", "DELETE"),
        ("gateway", "log: { level: debug }", "the level is set with log-level"),
        ("auth", "access: []", "no effect at the top level"),
        ("_shared", "upstream: { shop: {} }", "did you mean upstreams?"),
        ("user", "user: { ttl: 1ms }", "must be at least 1s"),
        ("_shared", "log-level: loud", "expected debug, info, warn or error"),
        ("_shared", "endpoints: 'a:1'", "cannot be set in a document"),
    ];
    for (app, text, reason) in mistakes {
        let file = operator.file("document", text)?;
        let refusal = operator.run(&["put", app, "app.yaml", &file])?.err()?;
        ensure!(refusal.contains(reason), "{text}: {refusal}");
    }
    let gateway = operator.start("gateway", &[]).await?;
    let url = format!(
        "http://{}/v1/config/default/gateway/app.yaml",
        gateway.admin
    );
    let typo = r#"{"content":"gateway: { rotes: [] }"}"#;
    let headers = ["-Hcontent-type: application/json", "-Hif-none-match: *"];
    let put = ["-s", "--noproxy", "*", "-XPUT", &url, "-d", typo];
    let refusal = Tool::new("curl".into())
        .run(&[&put[..], &headers].concat())?
        .ok()?;
    ensure!(refusal.contains("did you mean routes?"), "{refusal}");
    ensure!(f.ok(&["get", "--prefix", "/config/"])?.is_empty());

    let file = operator.file("document", LIMIT)?;
    let output = operator.run(&["put", "gatway", "app.yaml", &file])?;
    ensure!(
        output
            .stderr
            .contains("publish it in the application gateway"),
        "{output:?}"
    );
    let output = catena()?
        .env("CATENA_SERVICE_VERSON", "2")
        .run(&["register", "shop", "--url=x"])?;
    ensure!(
        output
            .stderr
            .contains("did you mean CATENA_SERVICE_VERSION?"),
        "{output:?}"
    );

    let file = operator.file(
        "document",
        "gateway: { routes: [{ path: /a, service: user }] }",
    )?;
    let first = operator.run(&["put", "gateway", "a.yaml", &file])?;
    ensure!(
        first.code == 0 && !first.stderr.contains("warning"),
        "{first:?}"
    );
    let file = operator.file("document", "gateway: { routes: [] }")?;
    let refusal = operator.run(&["put", "gateway", "z.yaml", &file])?.err()?;
    let reason = "would replace the entries of gateway/a.yaml";
    ensure!(refusal.contains(reason), "{refusal}");

    // Other programs and placeholders can have their own keys.
    let file = operator.file(
        "document",
        "slow: 9s\ngateway: { request-timeout: '${slow}' }",
    )?;
    operator.run(&["put", "gateway", "app.yaml", &file])?.ok()?;
    operator.clean_up(f, vec![gateway]).await
}

async fn new_gateway_has_its_documents_at_the_first_request(f: &Fixture<'_>) -> Result<()> {
    let operator = Operator::new(f)?;
    for (name, text) in [
        ("limits.yaml", LIMIT),
        ("limits.yaml", "gateway: { polices: {} }"),
        ("typo.yaml", "gateway: { request-timeout: soon }"),
    ] {
        let file = operator.file("document", text)?;
        operator
            .run(&["put", "gateway", name, &file, "--force"])?
            .ok()?;
    }

    let program = catena()?.env("CATENA_AUTH_FILE", "auth.yaml");
    let gateway = operator.start_as(&program, "gateway", &[]).await?;
    let status = async || {
        Some(http_get(&gateway.address, "/ping").await.ok()?.status).filter(|status| *status != 503)
    };
    let first = wait_until("requests are served", PROPAGATION_TIMEOUT, status).await?;
    let second = http_get(&gateway.address, "/ping").await?.status;
    ensure!((first, second) == (200, 429), "{first} {second}");

    gateway
        .running
        .wait_for_output("the variable CATENA_AUTH_FILE is not a setting")
        .await?;
    operator.clean_up(f, vec![gateway]).await
}

async fn gateway_without_a_valid_version_refuses_requests(f: &Fixture<'_>) -> Result<()> {
    let operator = Operator::new(f)?;
    // A document that is written directly has no history.
    let key = "/config/v1/default/gateway/app.yaml";
    f.ok(&["put", key, LIMIT])?;
    f.ok(&["put", key, "gateway: { polices: {} }"])?;
    f.ok(&["compaction", &f.revision().await?.to_string()])?;
    let gateway = operator.start("gateway", &[]).await?;
    wait_until("the reason is shown", PROPAGATION_TIMEOUT, async || {
        let response = http_get(&gateway.address, "/readyz").await.ok()?;
        (response.status == 503 && response.body.contains("app.yaml")).then_some(())
    })
    .await?;
    let response = http_get(&gateway.address, "/ping").await?;
    ensure!(
        response.status == 503 && response.body.contains("NOT_CONFIGURED"),
        "{response:?}"
    );

    // With a route, the gateway is ready without a user service.
    f.ok(&[
        "put",
        key,
        "gateway: { routes: [{ path: /shop, service: shop }] }",
    ])?;
    gateway.wait_ready().await?;
    ensure!(http_get(&gateway.address, "/ping").await?.status == 200);
    operator.clean_up(f, vec![gateway]).await
}
