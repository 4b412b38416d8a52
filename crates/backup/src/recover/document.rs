//! Recovers one configuration document. It is published as a new version, so it passes the usual checks,
//! and its history stays.

use std::sync::Arc;

use anyhow::{Context, Result};
use catena_app::module::{command_author, config_center, main_name};
use catena_client::{Kv, request};
use catena_config::{Change, DocumentName, ExpectedVersion, Meta};
use catena_key_roots::{Key, Kind};
use catena_terminal::{print, print_content};
use similar::TextDiff;

use super::command::{NOT_APPLIED, Recovery};

pub(super) fn parse_name(recovery: &Recovery<'_>, given: &str) -> Result<DocumentName> {
    let (app, doc) = given
        .split_once('/')
        .context("--document takes APP/NAME, such as gateway/routes.yaml")?;
    let app = main_name(recovery.modules, app).unwrap_or(app);
    Ok(DocumentName::new(
        recovery.options.connection.namespace(),
        app,
        doc,
    )?)
}

/// The document that is stored at a key.
pub(super) fn name_of(key: &[u8]) -> Option<DocumentName> {
    let Key {
        kind,
        namespace,
        name,
    } = Key::of(key);
    let (app, doc) = name.split_once('/').filter(|_| kind == Kind::Document)?;
    DocumentName::new(namespace, app, doc).ok()
}

pub(super) async fn recover(recovery: &Recovery<'_>, name: &DocumentName) -> Result<()> {
    let Recovery {
        options,
        origin,
        modules,
        ..
    } = recovery;
    let [content_key, meta_key] = name.keys();

    let saved = |key: &str| recovery.earlier_value(key);
    let content =
        saved(&content_key)?.with_context(|| format!("the backup has no document {name}"))?;
    if options.show {
        return Ok(print_content(&content)?);
    }

    let address = options.connection.store()?;
    let store = address.connect()?;
    let present = store
        .range(request::get(content_key))
        .await
        .context("cannot read the store")?;
    let present = present.kvs.first().map(|pair| pair.value());
    if present.as_ref() == Some(&content) {
        print("there is nothing to change");
        return Ok(());
    }

    let [old, new] = [&present.unwrap_or_default(), &content]
        .map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    let difference = TextDiff::from_lines(&old, &new)
        .unified_diff()
        .header("the store", origin)
        .to_string();
    print_content(difference.as_bytes())?;
    if !options.apply {
        print(NOT_APPLIED);
        return Ok(());
    }

    let meta: Option<Meta> = saved(&meta_key)?.and_then(|json| serde_json::from_slice(&json).ok());
    let change = Change {
        content,
        format: meta.map(|meta| meta.format),
        author: std::env::var("USER").unwrap_or_default(),
        comment: format!("from {origin}"),
    };

    let author = command_author(&store, address.tls.cert.as_ref()).await?;
    let center = config_center(Arc::new(store), modules, None).acting_as(author);
    let published = center.publish(name, change, ExpectedVersion::Any).await?;
    print(&format!("{name}: version {}", published.version));
    Ok(())
}
