//! Stored text stays text, and secrets stay hidden.

use anyhow::Result;
use framework::case;
use serde_json::json;

use super::{
    client::{between, with_fields},
    start_alone,
};
use crate::{Case, fixture::Chain};

pub(super) const CASES: &[Case] = &[case!(markup_stays_text), case!(secrets_stay_hidden)];

async fn markup_stays_text(chain: &mut Chain) -> Result<()> {
    let (console, store) = (start_alone(chain).await?, chain.store.client(0)?);
    let markup = "</textarea>\"><img src=x onerror=alert(1)>";
    let encoded = "%3C/textarea%3E%22%3E%3Cimg%20src%3Dx%20onerror%3Dalert(1)%3E";
    store.put(format!("/t/{markup}"), markup).await?;
    store.put(&b"/t/\xff"[..], "not UTF-8").await?;

    let edit = console.edit("shop", &format!("a: '{markup}'")).await?;
    let edit = with_fields(edit, &[("comment", markup)]);
    let mut pages = vec![
        console.preview(edit.clone()).await?.0,
        console.change(edit).await?,
    ];

    for page in [
        "keys?prefix=/t/%3C/".to_owned(),
        format!("key?key=/t/{encoded}"),
        format!("search?q={encoded}"),
        format!("traces?name={encoded}"),
        format!("charts?service={encoded}&route={encoded}&version={encoded}"),
        "document?app=shop&name=main.yaml".to_owned(),
        "changes".to_owned(),
    ] {
        pages.push(console.wait_for(&page, "&lt;img src=x").await?);
    }

    for page in pages {
        assert!(
            page.contains("&lt;img src=x") && !page.contains("<img src=x"),
            "{page}"
        );
    }

    console
        .wait_for("keys?prefix=/t/", "key?key=/t/%FF")
        .await?;
    console
        .wait_for("key?key=/t/%FF", "not UTF-8")
        .await
        .map(drop)
}

async fn secrets_stay_hidden(chain: &mut Chain) -> Result<()> {
    let (console, store) = (start_alone(chain).await?, chain.store.client(0)?);
    let keys = [
        ("/auth/v1/default/accounts/ann", "S3CR"),
        ("/order-chain/v1/default/key", "S3CR"),
        ("/observe/v1/default/query-key", "S3CR"),
        ("/jobs/v1/default/1", "S3CR"),
        ("/config/v1/default/auth/main.yaml", "key: S3CR"),
        ("/shop/hash", "$argon2id$v=19$S3CR"),
        ("/shop/db-password", "S3CR"),
    ];
    let mut pages = vec![
        "search?q=/".to_owned(),
        "document?app=auth&name=main.yaml".to_owned(),
    ];
    for (key, value) in keys
        .into_iter()
        .chain([("/auth/v1/default/sessions/S3CR", "")])
    {
        store.put(key, value).await?;
        store.put(key, format!("{value}2")).await?;
        let (folder, _) = key.rsplit_once('/').unwrap_or_default();
        pages.push(format!("keys?prefix={folder}/"));
    }
    pages.extend(keys.map(|(key, _)| format!("key?key={key}")));

    let text = format!(
        "sealed: enc:v1:k:{}\r\npassword: S3CR\r\nsize: 1\r\n",
        "S3CR".repeat(12)
    );
    let mut shown = vec![console.change(console.edit("shop", &text).await?).await?];
    let document = "document?app=shop&name=main.yaml";
    let page = console.wait_for(document, "size: 1").await?;
    let editor = between(&page, "aria-label=\"Content\">\n", "</textarea>")?.replace('\r', "");
    let edit = console
        .edit("shop", &editor.replace("size: 1", "size: 2"))
        .await?;
    shown.push(console.preview(edit.clone()).await?.0);
    console.change(edit).await?;
    let stored = store.get("/config/v1/default/shop/main.yaml").await?;
    assert_eq!(stored.kvs[0].value(), text.replace("size: 1", "size: 2"));
    let moved = console
        .edit("shop", &editor.replace("password", "motd"))
        .await?;
    assert_eq!(console.post("preview", &moved).await?.status, 400);
    let rollback =
        json!({"action": "rollback", "app": "shop", "name": "main.yaml", "version": "1"});
    shown.push(console.preview(rollback).await?.0);
    let canary = [("action", "canary"), ("rule", "few"), ("percent", "1")];
    console
        .change(with_fields(console.edit("shop", &editor).await?, &canary))
        .await?;

    pages.extend([
        format!("{document}&version=1"),
        "changes".to_owned(),
        "search?q=size".to_owned(),
    ]);
    for page in pages {
        let response = console.get(&page).await?;
        assert!(
            [200, 404].contains(&response.status),
            "{page}: {}",
            response.body
        );
        shown.push(response.body);
    }
    for page in shown {
        assert!(!page.contains("S3CR"), "{page}");
    }
    // Neither a search nor a chosen position tells whether a guess is right.
    console.wait_for("search?q=size", "key?key=").await?;
    for page in [
        "search?q=s3cr",
        "keys?prefix=/auth/&from=/auth/v1/default/sessions/S",
    ] {
        let page = console.wait_for(page, "None.").await?;
        assert!(
            !page.contains("key?key=") && !page.contains("class=\"folder"),
            "{page}"
        );
    }
    Ok(())
}
