//! The authors in the history of a document that is changed through a gateway.

use std::time::Duration;

use framework::{free_port, http_request_with};
use serde_json::{Value, json};

use crate::{
    RunningProgram, catena,
    member::{Member, succeed},
};

const DOCUMENT: &str = "/v1/config/default/shop/a.yaml";

#[tokio::test]
async fn history_names_the_token_of_every_change() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let _member = member.start(&[]);
    let command = |line: &str| {
        let mut command = catena();
        command.current_dir(dir.path()).args(line.split(' '));
        command.arg(format!("--endpoints=127.0.0.1:{}", member.client_port));
        command
    };
    succeed(&mut command("ctl auth init a.yaml"));

    let token = succeed(&mut command(
        "ctl auth token bob --scope admin --auth a.yaml",
    ));
    let address = format!("127.0.0.1:{}", free_port());
    let _gateway = RunningProgram::start(&mut command(&format!(
        "run gateway --auth a.yaml --gateway-listen 127.0.0.1:0 --gateway-admin-listen {address}"
    )));

    let bearer = format!("Bearer {}", token.trim());
    let send = async |method, path: &str, body: &str| {
        let headers = [("authorization", bearer.as_str()), ("if-match", "*")];
        let response = http_request_with(
            &address,
            method,
            &format!("{DOCUMENT}{path}"),
            &headers,
            body,
        )
        .await;
        response.ok().filter(|response| response.status < 300)
    };

    succeed(&mut command(
        "etcdctl put /config/v1/default/shop/a.yaml foreign",
    ));

    let is_served = async || send("GET", "", "").await;
    framework::wait_until(
        "the gateway serves the document",
        Duration::from_secs(60),
        is_served,
    )
    .await
    .unwrap();

    for (method, path, body) in [
        ("PUT", "", r#"{"content": "a: 0"}"#),
        ("PUT", "", r#"{"content": "a: 1", "author": "alice"}"#),
        ("POST", "/rollback", r#"{"to": 1, "author": "alice"}"#),
        (
            "POST",
            "/gray",
            r#"{"rule": "r", "match": {"percent": 1}, "content": "a: 2"}"#,
        ),
        ("POST", "/gray/r/promote", r#"{"author": "alice"}"#),
        ("DELETE", "", ""),
    ] {
        assert!(send(method, path, body).await.is_some(), "{method} {path}");
    }

    let history: Value =
        serde_json::from_str(&send("GET", "/history", "").await.unwrap().body).unwrap();
    let (entries, bob) = (&history["data"], json!({"kind": "account", "name": "bob"}));
    for entry in [
        &entries[0]["deletions"][0],
        &entries[0],
        &entries[1],
        &entries[2],
    ] {
        assert_eq!(entry["verified_author"], bob, "{history}");
    }

    let shown = succeed(&mut command("ctl config history shop a.yaml"));
    assert_eq!(
        shown.matches(r#"bob (claims "alice")"#).count(),
        3,
        "{shown}"
    );
}
