//! Editing keys, and deleting documents.

use anyhow::Result;
use framework::{Cluster, Setup, Target, Tool, case, free_port, programs::Release};
use serde_json::{Value, json};

use super::{
    client::{Console, between, with_fields},
    start_alone,
};
use crate::{Case, fixture::Chain};

pub(super) const CASES: &[Case] = &[
    case!(a_key_is_edited_and_keeps_its_lease_and_secrets),
    case!(an_edit_keeps_and_names_a_password_that_was_changed_meanwhile),
    case!(protected_keys_and_binary_values_are_refused),
    case!(a_document_is_deleted_and_restored),
    case!(changes_work_with_the_rights_of_grant),
    case!(changes_work_with_the_rights_of_grant_on_etcd),
];

/// The fields that write a key from its page, and the text of the editor.
async fn edit(console: &Console, key: &str, value: &str) -> Result<(Value, String)> {
    let start = "name=\"base\" value=\"";
    let page = console.wait_for(&format!("key?key={key}"), start).await?;
    let base = between(&page, start, "\"")?;
    let shown = between(&page, "aria-label=\"Value\">\n", "</textarea>")?;
    let fields = json!({"action": "put-key", "key": key, "base": base, "value": value});
    Ok((fields, shown.replace('\r', "")))
}

async fn an_edit_keeps_and_names_a_password_that_was_changed_meanwhile(
    chain: &mut Chain,
) -> Result<()> {
    let (console, store) = (start_alone(chain).await?, chain.store.client(0)?);
    store.put("/shop/db", "password: old\npool: 1").await?;
    let (fields, _) = edit(&console, "/shop/db", "password: ‹hidden 1›\npool: 2").await?;
    store.put("/shop/db", "password: new\npool: 1").await?;

    let (preview, _) = console.preview(fields.clone()).await?;
    assert!(preview.contains("has changed hidden values"), "{preview}");
    console.change(fields).await?;
    assert_eq!(
        store.get("/shop/db").await?.kvs[0].value(),
        "password: new\npool: 2"
    );
    Ok(())
}

async fn a_key_is_edited_and_keeps_its_lease_and_secrets(chain: &mut Chain) -> Result<()> {
    let (console, store) = (start_alone(chain).await?, chain.store.client(0)?);
    let (create, _) = edit(&console, "/shop/db", "10.0.0.1:5432").await?;
    let (_, stale) = console.preview(create.clone()).await?;
    assert_eq!(store.get("/shop/db").await?.count, 0);
    console.change(create.clone()).await?;
    assert_eq!(store.get("/shop/db").await?.kvs[0].value(), "10.0.0.1:5432");
    assert_eq!(console.post("apply", &stale).await?.status, 409);
    let (preview, _) = console.preview(create).await?;
    assert!(preview.contains("Somebody else has saved"), "{preview}");

    let (text, lease) = (
        "size: 1\r\npassword: S3CR\r\n",
        store.grant(3600, 0).await?.id,
    );
    let put = catena_client::request::put("/shop/db", text);
    store
        .put_with(catena_client::pb::PutRequest { lease, ..put })
        .await?;
    let (fields, editor) = edit(&console, "/shop/db", "").await?;
    let with_value = |value: String| with_fields(fields.clone(), &[("value", &value)]);
    console
        .refusal(&with_value(editor.replace("password", "motd")), 400)
        .await?;
    let change = with_value(editor.replace("size: 1", "size: 2"));
    let (preview, _) = console.preview(change.clone()).await?;
    assert!(
        preview.contains("+ size: 2") && preview.contains("keeps its lease"),
        "{preview}"
    );
    console.change(change).await?;
    let stored = store.get("/shop/db").await?;
    assert_eq!(stored.kvs[0].value(), text.replace("size: 1", "size: 2"));
    assert_eq!(stored.kvs[0].view().lease, lease);

    let (fields, _) = edit(&console, "/shop/db", "").await?;
    console
        .change(with_fields(fields, &[("action", "delete-key")]))
        .await?;
    assert_eq!(store.get("/shop/db").await?.count, 0);
    let log = console
        .wait_for("changes", "Delete key <code>/shop/db")
        .await?;
    assert_eq!(log.matches("Save key <code>/shop/db").count(), 2);
    assert!(![editor, preview, log].concat().contains("S3CR"));
    Ok(())
}

async fn protected_keys_and_binary_values_are_refused(chain: &mut Chain) -> Result<()> {
    let (console, store) = (start_alone(chain).await?, chain.store.client(0)?);
    #[rustfmt::skip]
    let roots = [
        "auth", "backup", "chat", "config", "config-gray", "config-history", "config-listener", "config-meta", "config-schema",
        "console", "databases", "idempotency", "jobs", "limits", "mesh", "observe", "order-chain", "regions", "registry",
        "registry-client", "registry-override", "registry-service", "scaling", "users",
    ];
    let others = [
        "/services/user/1",
        "/microservices/user/1",
        "/registry/roles/a",
        "/shop/db-password",
    ];
    let own = roots.map(|root| format!("/{root}/v1/other/a"));
    for key in own.iter().map(String::as_str).chain(others) {
        let put = json!({"action": "put-key", "key": key, "base": "0", "value": "a"});
        let absent = console.refusal(&put, 403).await?;
        let base = store
            .put(key.to_owned(), "S3CR")
            .await?
            .header
            .map_or(0, |it| it.revision);
        for action in ["put-key", "delete-key"] {
            let fields = with_fields(
                put.clone(),
                &[("action", action), ("base", &base.to_string())],
            );
            assert_eq!(console.refusal(&fields, 403).await?, absent);
            assert_eq!(console.post("apply", &fields).await?.status, 403);
        }
        let page = console.get(&format!("key?key={key}")).await?.body;
        assert!(!page.contains("<textarea"), "{page}");
    }

    store
        .put("/team/user/7587862094724130561", "127.0.0.1:1")
        .await?;
    for (key, value, status) in [
        ("user/1", "127.0.0.1:1", 403),
        ("/team/user/a", "127.0.0.1:1", 403),
        ("/team/a", r#"{"Addr":"127.0.0.1:1"}"#, 403),
        (
            "kitex/registry-etcd/stock/127.0.0.1:1",
            r#"{"address":"127.0.0.1:1","weight":10}"#,
            403,
        ),
        ("", "a", 400),
        ("/shop/a\n", "a", 400),
        ("/shop/\u{202e}a", "a", 400),
        ("/shop/a", "‹hidden 1›", 400),
    ] {
        let put = json!({"action": "put-key", "key": key, "base": "0", "value": value});
        console.refusal(&put, status).await?;
    }

    for value in [&b"\xff"[..], b"\x08\x01", b"a\0", b"a\rb", b"a\r\nb\n"] {
        let base = store
            .put("/shop/raw", value)
            .await?
            .header
            .map_or(0, |it| it.revision);
        let put = json!({"action": "put-key", "key": "/shop/raw", "base": base.to_string(), "value": "a"});
        console.refusal(&put, 400).await?;
        let page = console.wait_for("key?key=/shop/raw", "Read only").await?;
        assert!(!page.contains("<textarea"), "{page}");
    }
    assert_eq!(
        store
            .get_prefix("/console/v1/default/changes/")
            .await?
            .count,
        0
    );
    Ok(())
}

async fn a_document_is_deleted_and_restored(chain: &mut Chain) -> Result<()> {
    let (console, store) = (start_alone(chain).await?, chain.store.client(0)?);
    let delete = json!({"action": "delete", "app": "shop", "name": "main.yaml"});
    console.refusal(&delete, 404).await?;
    console
        .change(console.edit("shop", "a: 1\n").await?)
        .await?;
    let (_, stale) = console.preview(delete.clone()).await?;
    let canary = [("action", "canary"), ("rule", "few"), ("percent", "10")];
    console
        .change(with_fields(console.edit("shop", "a: 2\n").await?, &canary))
        .await?;
    assert_eq!(console.post("apply", &stale).await?.status, 409);
    let (preview, _) = console.preview(delete.clone()).await?;
    assert!(
        preview.contains("- a: 1") && preview.contains("deleted too: few"),
        "{preview}"
    );
    console.change(delete.clone()).await?;
    for prefix in ["/config/v1/default/shop/", "/config-gray/"] {
        assert_eq!(store.get_prefix(prefix).await?.count, 0);
    }
    console
        .wait_for("changes", "Delete document <code>shop/main.yaml")
        .await?;
    console
        .change(with_fields(
            delete.clone(),
            &[("action", "rollback"), ("version", "1")],
        ))
        .await?;
    assert_eq!(chain.ctl("config get shop main.yaml").await?, ["a: 1"]);

    for (key, text) in [
        ("auth/main.yaml", "a: 1"),
        ("gateway/main.yaml", "idle: 5s"),
        ("gateway/other.yaml", "gateway: {body-idle: '${idle}'}"),
    ] {
        store.put(format!("/config/v1/default/{key}"), text).await?;
    }
    for action in ["delete", "rollback", "promote", "abort"] {
        let fields = [("app", "auth"), ("action", action), ("version", "1")];
        console
            .refusal(&with_fields(delete.clone(), &fields), 403)
            .await?;
    }
    let needed = console
        .refusal(&with_fields(delete, &[("app", "gateway")]), 400)
        .await?;
    assert!(needed.contains("is still needed"), "{needed}");
    Ok(())
}

async fn changes_work_with_the_rights_of_grant(chain: &Chain) -> Result<()> {
    change_with_limited_rights(&chain.store).await
}

async fn changes_work_with_the_rights_of_grant_on_etcd(_: &mut Chain) -> Result<()> {
    let store = Cluster::start(Setup::new(Target::Etcd(Release::V37), 1)).await?;
    change_with_limited_rights(&store).await
}

async fn change_with_limited_rights(store: &Cluster) -> Result<()> {
    let (endpoint, catena) = (store.endpoints(), || Tool::new(framework::catena_binary()));
    let etcdctl = |user: &str, command: &str| {
        let line = format!("etcdctl --endpoints {endpoint} {user} {command}");
        let args = Vec::from_iter(line.split_whitespace());
        catena().run(&args)?.ok()
    };
    catena()
        .env("CATENA_ENDPOINTS", &endpoint)
        .run_with_input(&["ctl", "grant", "catena-console"], "secret\n")?
        .ok()?;
    for command in [
        "user add root:secret",
        "user grant-role root root",
        "auth enable",
    ] {
        etcdctl("", command)?;
    }
    let (user, address) = (
        "catena-console~default",
        format!("127.0.0.1:{}", free_port()),
    );
    let url = format!(
        "http://{user}:secret@{}",
        endpoint.trim_start_matches("http://")
    );
    let run = ["run", "console", "--console-listen", &address];
    let _running = catena().env("CATENA_ENDPOINTS", &url).spawn(&run)?;
    let console = Console::at(&address).await?;

    for change in [
        json!({"action": "add-route", "path": "/shop", "target": "shop"}),
        json!({"action": "add-limit", "path": "/shop", "rate": "5/s"}),
        json!({"action": "share", "service": "shop", "version": "2", "percent": "10"}),
        json!({"action": "delete", "app": "gateway", "name": "limits.yaml"}),
    ] {
        console.change(change).await?;
    }
    console.wait_for("routes", "<code>/shop</code>").await?;
    console
        .wait_for("service?name=shop", "shop version 2")
        .await?;

    let (put, _) = edit(&console, "/shop/motd", "hello").await?;
    let refusal = console.refusal(&put, 403).await?;
    assert!(refusal.contains("role add console-keys"), "{refusal}");
    for command in [
        "role add console-keys",
        "role grant-permission console-keys readwrite /shop/ --prefix",
        &format!("user grant-role {user} console-keys"),
    ] {
        etcdctl("--user root:secret", command)?;
    }
    console.change(put).await?;
    assert_eq!(edit(&console, "/shop/motd", "").await?.1, "hello");
    Ok(())
}
