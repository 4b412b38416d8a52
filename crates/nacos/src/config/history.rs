//! The history of a document. In Nacos, the record of an update has the content from *before* it, and
//! scripts roll back by publishing that content.

use std::time::Duration;

use axum::{extract::State, response::Response};
use bytes::Bytes;
use catena_config::{
    DocumentName, DocumentVersion,
    center::{HistoryEntry, VerifiedAuthor},
};
use catena_telemetry::log::timestamp;
use http::StatusCode;
use serde_json::{Value, json};

use super::{Nacos, audience::optional, search::Found};
use crate::{
    error::Result,
    page::Page,
    params::{Params, refused},
    version::{NOT_FOUND, Version, with},
};

/// A creation, an update or a deletion.
struct Record {
    /// Twice the version that was published; one more for its deletion.
    id: u64,
    kind: &'static str,
    at_ms: u64,
    author: String,
    /// The version with the content of the record.
    entry: HistoryEntry,
}

/// Latest first.
async fn records(nacos: &Nacos, name: &DocumentName) -> Result<Vec<Record>> {
    let mut entries = optional(nacos.center.history_entries(name).await)?.unwrap_or_default();
    entries.retain(|entry| entry.meta.version > 0);

    let author = |verified: Option<&VerifiedAuthor>, claim: &str| {
        verified.map_or(claim.to_owned(), ToString::to_string)
    };
    let mut records = Vec::new();
    for (index, entry) in entries.iter().enumerate() {
        let id = 2 * entry.meta.version;
        records.extend(entry.deletions.last().map(|deletion| Record {
            id: id + 1,
            kind: "D",
            at_ms: deletion.at_ms,
            author: author(deletion.verified_author.as_ref(), &deletion.author),
            entry: entry.clone(),
        }));

        let replaced = entries
            .get(index + 1)
            .filter(|earlier| earlier.deletions.is_empty());
        records.push(Record {
            id,
            kind: if replaced.is_some() { "U" } else { "I" },
            at_ms: entry.meta.at_ms,
            author: author(entry.verified_author.as_ref(), &entry.meta.author),
            entry: replaced.unwrap_or(entry).clone(),
        });
    }
    Ok(records)
}

impl Record {
    fn to_json(&self, nacos: &Nacos, api: Version, name: &DocumentName, content: Bytes) -> Value {
        let version = DocumentVersion {
            meta: self.entry.meta.clone(),
            content,
        };
        let found = Found {
            name: name.clone(),
            version,
            attributes: self.entry.attributes.clone(),
        };

        let time = format!("{:.23}+00:00", timestamp(Duration::from_millis(self.at_ms)));
        let fields = json!({
            "id": self.id.to_string(), "lastId": -1, "opType": self.kind, "srcUser": self.author, "srcIp": "",
            "publishType": "formal", "grayName": "", "extInfo": json!({"type": found.kind()}).to_string(),
            "createdTime": time, "lastModifiedTime": time, "modifyTime": self.at_ms,
        });
        with(found.to_json(nacos, api), fields)
    }
}

pub(super) async fn list(State(nacos): State<Nacos>, mut params: Params) -> Result<Response> {
    let (name, page, version) = (
        params.document(&nacos)?,
        Page::take(&mut params)?,
        params.version,
    );
    let records = records(&nacos, &name).await?;
    let items = page.of(&records).iter().map(|record| {
        with(
            record.to_json(&nacos, version, &name, Bytes::new()),
            json!({"content": null, "md5": null}),
        )
    });
    Ok(version.reply(page.describe(records.len(), items.collect())))
}

pub(super) async fn read(state: State<Nacos>, mut params: Params) -> Result<Response> {
    if params.take_optional("search").is_some() {
        return list(state, params).await;
    }
    let id = params
        .take_number("nid")?
        .ok_or_else(|| refused("nid", "is required"))?;
    with_content(&state, params, Some(id)).await
}

pub(super) async fn previous(State(nacos): State<Nacos>, params: Params) -> Result<Response> {
    with_content(&nacos, params, None).await
}

/// The record with this id, or the latest one.
async fn with_content(nacos: &Nacos, mut params: Params, id: Option<u64>) -> Result<Response> {
    let name = params.document(nacos)?;
    let records = records(nacos, &name).await?;
    let Some(record) = records
        .iter()
        .find(|record| id.is_none_or(|id| id == record.id))
    else {
        return Ok(NOT_FOUND.response(StatusCode::NOT_FOUND));
    };

    let content = nacos
        .center
        .version(&name, record.entry.meta.version)
        .await?
        .content;
    Ok(params
        .version
        .reply(record.to_json(nacos, params.version, &name, content)))
}
