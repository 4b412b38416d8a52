//! Calls with one request and one response.

use std::fs;

use anyhow::{Context, Result, ensure};
use hyper::Request;
use serde_json::json;

use super::client::{address, base64, call, post, send};
use crate::session::{Case, Session, case};

pub(crate) const CASES: &[Case] = &[
    case!(responses_have_the_recorded_bytes)
        .members(1)
        .fresh(&[]),
    case!(response_names_the_member_and_its_content_type).members(1),
    case!(only_post_is_allowed).members(1),
    case!(large_values_pass_up_to_the_request_limit).members(1),
    case!(token_in_the_authorization_header_names_the_user)
        .members(1)
        .fresh(&[]),
];

async fn responses_have_the_recorded_bytes(s: &Session<'_>) -> Result<()> {
    let file = framework::root().join("tests/store/conformance/json_gateway/exchanges.txt");
    let script = fs::read_to_string(file)?;
    let requests = script.lines().filter_map(|line| line.strip_prefix("> "));

    let responses = script.lines().filter_map(|line| line.strip_prefix("< "));
    let mut mismatches = Vec::new();
    for (request, expected) in requests.zip(responses) {
        let (path, body) = request.split_once(' ').unwrap_or((request, ""));
        let mut response = post(s, path, body).await?;
        let mut found = format!("{} ", response.status);
        while let Some(line) = response.line().await? {
            found += &normalize(&line);
        }
        if !matches(&found, expected) {
            mismatches.push(format!(
                "> {request}\nexpected {expected}\nfound    {found}"
            ));
        }
    }
    ensure!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    Ok(())
}

/// Removes the fields that differ between clusters, and the spaces that some builds of etcd write
/// after commas.
fn normalize(line: &str) -> String {
    let mut line = line.replace(", \"", ",\"").replace(", {", ",{");
    for name in ["\"cluster_id\":", "\"member_id\":", "\"raft_term\":"] {
        while let Some((before, after)) = line.split_once(name) {
            let after = after.trim_start_matches(|c: char| c == '"' || c.is_ascii_digit());
            line = match after.strip_prefix(',') {
                Some(after) => format!("{before}{after}"),
                None => format!("{}{after}", before.trim_end_matches(',')),
            };
        }
    }
    line.replace('\n', "⏎")
}

/// Whether `text` is `pattern`, in which `…` stands for any text.
fn matches(text: &str, pattern: &str) -> bool {
    let Some((start, pattern)) = pattern.split_once('…') else {
        return text == pattern;
    };
    text.strip_prefix(start).is_some_and(|rest| {
        let mut starts = rest.char_indices();
        starts.any(|(start, _)| matches(&rest[start..], pattern))
    })
}

async fn response_names_the_member_and_its_content_type(s: &Session<'_>) -> Result<()> {
    let header = s.client.get("a").await?.header.context("a header")?;
    for path in ["/v3/kv/range", "/v3beta/kv/range", "/v3/kv/range?unused=1"] {
        // curl sends this content type by default.
        let request =
            Request::post(path).header("content-type", "application/x-www-form-urlencoded");
        let mut response = send(&address(s), request, json!({"key": base64("a")})).await?;
        ensure!(response.header("content-type") == Some("application/json"));
        ensure!(response.header("grpc-metadata-content-type") == Some("application/grpc"));
        ensure!(response.header("content-length").is_some());

        let found = &response.json().await?["header"];
        ensure!(
            found["cluster_id"] == json!(header.cluster_id.to_string()),
            "{found}"
        );
        ensure!(
            found["member_id"] == json!(header.member_id.to_string()),
            "{found}"
        );
        ensure!(found["raft_term"].is_string(), "{found}");
    }
    Ok(())
}

async fn only_post_is_allowed(s: &Session<'_>) -> Result<()> {
    for (path, status, code, message) in [
        ("/v3/kv/range", 501, 12, "Method Not Allowed"),
        ("/v3/", 404, 5, "Not Found"),
    ] {
        let mut response = send(&address(s), Request::get(path), "").await?;
        let body = response.json().await?;
        ensure!(response.status == status, "{path}: {}", response.status);
        ensure!(body == json!({"code": code, "message": message}), "{body}");
    }
    Ok(())
}

async fn large_values_pass_up_to_the_request_limit(s: &Session<'_>) -> Result<()> {
    let put =
        |key: &str, bytes: usize| json!({"key": base64(key), "value": base64("v".repeat(bytes))});
    let puts = [put("a", 1_500_000), put("b", 100_001)];
    for put in &puts {
        call(s, "kv/put", put).await?;
    }

    let range = call(
        s,
        "kv/range",
        json!({"key": base64("a"), "range_end": base64("z")}),
    )
    .await?;
    for (index, put) in puts.iter().enumerate() {
        ensure!(
            range["kvs"][index]["value"] == put["value"],
            "value {index}"
        );
    }

    for (bytes, status, code) in [
        (1_600_000, 400, 3),
        (2_200_000, 429, 8),
        (3_300_000, 429, 8),
    ] {
        let mut response = post(s, "kv/put", put("c", bytes)).await?;
        let body = response.json().await?;
        ensure!(
            response.status == status && body["code"] == code,
            "{bytes} bytes: {body}"
        );
    }
    Ok(())
}

async fn token_in_the_authorization_header_names_the_user(s: &Session<'_>) -> Result<()> {
    let root = json!({"name": "root", "password": "secret"});
    call(s, "auth/user/add", &root).await?;
    call(s, "auth/role/add", json!({"name": "root"})).await?;
    call(
        s,
        "auth/user/grant",
        json!({"user": "root", "role": "root"}),
    )
    .await?;
    call(s, "auth/enable", "").await?;

    let token = call(s, "auth/authenticate", &root).await?["token"].take();
    let token = token.as_str().context("a token")?;
    let put = json!({"key": base64("a")});
    let anonymous = post(s, "kv/put", &put).await?.json().await?;
    ensure!(
        anonymous["message"] == "etcdserver: user name is empty",
        "{anonymous}"
    );

    let bearer = format!("Bearer {token}");
    for (authorization, status) in [(token, 200), (&bearer, 200), ("wrong.1", 401)] {
        let request = Request::post("/v3/kv/put").header("authorization", authorization);
        let response = send(&address(s), request, &put).await?;
        ensure!(
            response.status == status,
            "{} instead of {status}",
            response.status
        );
        ensure!(response.header("www-authenticate").is_some() == (status == 401));
    }

    let protocol = format!("Bearer, {token}");
    let mut socket = super::streams::connect(s, "watch", Some(&protocol)).await?;
    let created = super::streams::exchange(&mut socket, json!({"create_request": put})).await?;
    ensure!(
        created["result"]["created"] == true && created["result"]["canceled"].is_null(),
        "{created}"
    );
    Ok(())
}
