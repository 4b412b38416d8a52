//! Earlier versions of documents. They are keys of their own, so they survive a compaction of the
//! store.

use std::time::Duration;

use bytes::Bytes;
use catena_client::{
    pb::{
        self,
        range_request::{SortOrder, SortTarget},
    },
    request,
};
use catena_runtime::unix_millis;
use serde_json::{Value, json};

use super::{
    Change, ConfigCenter, ExpectedVersion, HistoryEntry,
    config_center::{StoredState, not_found},
    publish::{TxnPart, expects},
};
use crate::{
    Difference, DocumentName, DocumentVersion, Error, Format, Meta, Result,
    documents::{KeyKind, decode},
    seal, tree,
};

/// The most versions that are kept of each document.
pub const HISTORY_MAX: u64 = 100;

/// How long a version is kept after the next one has replaced it: 90 days. The current version is
/// kept as long as the document exists.
pub const HISTORY_AGE_MAX: Duration = Duration::from_secs(90 * 24 * 3600);

/// Versions per request. A response of four documents of the largest size has a few MiB.
const PAGE_SIZE: i64 = 4;

impl ConfigCenter {
    /// The metadata of a document's versions, latest first.
    pub async fn history(&self, name: &DocumentName) -> Result<Vec<Meta>> {
        let entries = self.publications(name).await?;
        match entries.is_empty() {
            true => Err(not_found(name)),
            false => Ok(entries.into_iter().map(|entry| entry.meta).collect()),
        }
    }

    /// Like [`history`](Self::history), with the verified authors and the deletions.
    pub async fn history_entries(&self, name: &DocumentName) -> Result<Vec<HistoryEntry>> {
        let deletions = self.deletions(name).await?;
        let mut entries = self.publications(name).await?;
        if deletions.iter().any(|deletion| deletion.version == 0) {
            let unpublished = StoredState::default().meta_or_default(name, &Bytes::new());
            entries.push(HistoryEntry::new(unpublished, None));
        }

        for entry in &mut entries {
            let own = deletions
                .iter()
                .filter(|deletion| deletion.version == entry.meta.version);
            entry.deletions = own.cloned().collect();
        }

        match entries.is_empty() {
            true => Err(not_found(name)),
            false => Ok(entries),
        }
    }

    /// The entry of a version, without its deletions. If the history lacks the version, the entry has
    /// no verified author.
    pub async fn history_entry(&self, name: &DocumentName, meta: Meta) -> Result<HistoryEntry> {
        let response = self
            .kv
            .range(request::get(name.history_key(meta.version)))
            .await?;
        let found = response
            .kvs
            .first()
            .and_then(|kv| HistoryEntry::decode(&kv.value()));
        Ok(found
            .filter(|entry| entry.meta == meta)
            .unwrap_or_else(|| HistoryEntry::new(meta, None)))
    }

    async fn publications(&self, name: &DocumentName) -> Result<Vec<HistoryEntry>> {
        let mut entries = Vec::new();
        let mut end = request::prefix_end(name.prefix(KeyKind::History).as_bytes());
        loop {
            let response = self
                .kv
                .range(pb::RangeRequest {
                    range_end: end,
                    limit: PAGE_SIZE,
                    sort_order: SortOrder::Descend.into(),
                    sort_target: SortTarget::Key.into(),
                    ..request::get(name.prefix(KeyKind::History))
                })
                .await?;

            let page = response.kvs.iter().map(pb::KeyValue::view);
            entries.extend(page.filter_map(|kv| HistoryEntry::decode(&kv.value)));
            match response.kvs.last() {
                Some(last) if response.more => end = last.key(),
                _ => break,
            }
        }

        hide_expired(&mut entries, unix_millis());
        Ok(entries)
    }

    /// A version of a document.
    pub async fn version(&self, name: &DocumentName, version: u64) -> Result<DocumentVersion> {
        let response = self
            .kv
            .range(request::get(name.history_key(version)))
            .await?;
        let found = response.kvs.first().and_then(|kv| decode(&kv.value()));
        found.ok_or_else(|| Error::Absent {
            what: "version",
            name: format!("{name} {version}"),
        })
    }

    /// Publishes the content of an earlier version as a new version.
    pub async fn rollback(
        &self,
        name: &DocumentName,
        to: u64,
        author: &str,
        expected: ExpectedVersion,
    ) -> Result<Meta> {
        let old = self.version(name, to).await?;
        let change = Change {
            content: old.content,
            format: Some(old.meta.format),
            author: author.to_owned(),
            comment: format!("rollback to {to}"),
        };
        let part = TxnPart {
            was_published: true,
            ..TxnPart::default()
        };
        self.publish_with(name, change, &expects(expected), part)
            .await
    }

    /// The differences between two versions, by path. If one version is plain text, the versions
    /// are compared as whole texts.
    ///
    /// Sealed values are masked. A value that was sealed again counts as different, even if the
    /// secret is the same.
    pub async fn diff(&self, name: &DocumentName, from: u64, to: u64) -> Result<Vec<Difference>> {
        let before = self.version(name, from).await?;
        let after = self.version(name, to).await?;
        compare(name.doc(), &before, &after)
    }

    /// The metadata of the two oldest versions in the history.
    pub(super) async fn oldest(&self, name: &DocumentName) -> Result<Vec<Meta>> {
        self.first_in_history(name, SortOrder::Ascend, 2).await
    }

    /// The metadata of the latest version in the history, even if the document was deleted.
    pub(super) async fn latest(&self, name: &DocumentName) -> Result<Option<Meta>> {
        let latest = self.first_in_history(name, SortOrder::Descend, 1).await?;
        Ok(latest.into_iter().next())
    }

    async fn first_in_history(
        &self,
        name: &DocumentName,
        order: SortOrder,
        limit: i64,
    ) -> Result<Vec<Meta>> {
        let response = self
            .kv
            .range(pb::RangeRequest {
                limit,
                sort_order: order.into(),
                sort_target: SortTarget::Key.into(),
                ..request::get_prefix(name.prefix(KeyKind::History))
            })
            .await?;
        let found = response.kvs.iter().filter_map(|kv| decode(&kv.value()));
        Ok(found.map(|version| version.meta).collect())
    }
}

/// The differences between two versions of the document `doc`.
fn compare(
    doc: &str,
    before: &DocumentVersion,
    after: &DocumentVersion,
) -> Result<Vec<Difference>> {
    let has_text = [before, after].iter().any(|version| {
        version.meta.format == Format::Text
            || version.meta.format.parse(doc, &version.content).is_err()
    });
    let to_value = |version: &DocumentVersion| -> Result<Value> {
        if has_text {
            // Parsing would escape placeholders.
            let text = String::from_utf8_lossy(&version.content);
            return Ok(json!({ doc: text }));
        }
        let content = version.meta.format.parse(doc, &version.content)?;
        Ok(content.into_value())
    };
    Ok(masked_differences(&to_value(before)?, &to_value(after)?))
}

fn masked_differences(before: &Value, after: &Value) -> Vec<Difference> {
    let mut found = tree::differences(before, after);
    for difference in &mut found {
        for value in [&mut difference.before, &mut difference.after] {
            *value = value.as_ref().map(seal::mask);
        }
    }
    found
}

/// Whether the predecessor of the version `meta` has expired. Its age counts from the publication
/// of `meta`.
pub(super) fn replaced_version_has_expired(meta: &Meta, now_ms: u64) -> bool {
    u128::from(now_ms.saturating_sub(meta.at_ms)) > HISTORY_AGE_MAX.as_millis()
}

/// Removes expired versions from a history that begins with the latest version. The store can still
/// have some, because a publication deletes only the oldest one.
fn hide_expired(entries: &mut Vec<HistoryEntry>, now_ms: u64) {
    let expired = entries
        .iter()
        .position(|entry| replaced_version_has_expired(&entry.meta, now_ms));
    if let Some(last_kept) = expired {
        entries.truncate(last_kept + 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 24 * 3600 * 1000;

    fn meta(version: u64, day_published: u64) -> Meta {
        Meta {
            version,
            format: Format::Text,
            sha256: String::new(),
            author: String::new(),
            comment: String::new(),
            at_ms: day_published * DAY_MS,
            schema: false,
            publication: String::new(),
        }
    }

    #[test]
    fn plain_text_is_compared_as_it_was_published() {
        let version = |text: &'static str| DocumentVersion {
            meta: meta(1, 0),
            content: text.into(),
        };
        let found = compare("motd", &version("a"), &version("${b}")).unwrap();
        assert_eq!(found.len(), 1);
        assert_eq!(
            (&*found[0].path, &found[0].after),
            ("motd", &Some(json!("${b}")))
        );
    }

    #[test]
    fn versions_expire_some_time_after_they_were_replaced() {
        let history = [meta(4, 400), meta(3, 300), meta(2, 100), meta(1, 0)];
        for (today, kept) in [(400, 2), (389, 3), (391, 2), (500, 1), (180, 4)] {
            let mut metas = history
                .clone()
                .map(|meta| HistoryEntry::new(meta, None))
                .to_vec();
            hide_expired(&mut metas, today * DAY_MS);
            assert_eq!(metas.len(), kept, "on day {today}");
        }
    }
}
