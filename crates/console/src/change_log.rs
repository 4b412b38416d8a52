//! The log of changes, in the store. An entry is written before its change is made, so that no
//! change is missing. Publications that were made elsewhere are added when the log is read.

use catena_app::data::now_ms;
use catena_client::{
    pb::{
        DeleteRangeRequest, RangeRequest,
        range_request::{SortOrder, SortTarget},
    },
    request,
};
use catena_config::Meta;
use catena_middleware::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::{
    KEY_ROOT, console::Console, errors::unavailable, language::t, secrets::hide, user::User,
    view::shorten,
};

/// Older entries are deleted.
pub(crate) const ENTRIES_MAX: usize = 1000;

/// The most characters of each text in an entry.
const TEXT_CHARS_MAX: usize = 300;

/// The console publishes a document within this time after it has written the entry.
const PUBLICATION_MS: i64 = 10_000;

#[derive(Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) at_ms: i64,
    pub(crate) author: String,
    pub(crate) action: String,
    pub(crate) object: String,
    /// The summary or the error. `None` while the change runs, or if its process has died.
    pub(crate) outcome: Option<Result<String, String>>,
}

/// An entry whose outcome is not known yet.
pub(crate) struct Record {
    key: String,
    entry: Entry,
}

fn prefix(console: &Console) -> String {
    console.store.prefix(KEY_ROOT) + "changes/"
}

fn newest(console: &Console, count: usize) -> RangeRequest {
    RangeRequest {
        limit: count as i64,
        sort_order: SortOrder::Descend.into(),
        sort_target: SortTarget::Key.into(),
        ..request::get_prefix(prefix(console))
    }
}

/// The last entries, the newest first. Their outcomes can quote documents.
pub(crate) async fn read(console: &Console, user: &User, count: usize) -> Result<Vec<Entry>> {
    let (stored, mut published) = tokio::try_join!(
        console.store.records(newest(console, count)),
        publications(console, count)
    )?;
    let mut entries: Vec<Entry> = stored
        .iter()
        .flat_map(|kv| serde_json::from_slice(&kv.value))
        .collect();

    published.retain(|publication| {
        !entries.iter().any(|entry| {
            (&entry.object, &entry.author) == (&publication.object, &publication.author)
                && (0..PUBLICATION_MS).contains(&publication.at_ms.saturating_sub(entry.at_ms))
        })
    });
    entries.append(&mut published);
    entries.sort_by_key(|entry| std::cmp::Reverse(entry.at_ms));
    entries.truncate(count);

    for entry in &mut entries {
        if let Some(Ok(text) | Err(text)) = &mut entry.outcome {
            *text = user.quote(text).to_owned();
        }
    }
    Ok(entries)
}

/// The current versions of the documents that have changed last, whoever has published them.
async fn publications(console: &Console, count: usize) -> Result<Vec<Entry>> {
    let prefix = console.store.prefix("config-meta");
    let last = RangeRequest {
        limit: count as i64,
        sort_order: SortOrder::Descend.into(),
        sort_target: SortTarget::Mod.into(),
        ..request::get_prefix(prefix.clone())
    };

    let stored = console.store.records(last).await?;
    let entries = stored.iter().filter_map(|kv| {
        let meta: Meta = serde_json::from_slice(&kv.value).ok()?;
        let summary = format!("{} {} {}", t("version", "版本"), meta.version, meta.comment);
        Some(Entry {
            at_ms: meta.at_ms.try_into().ok()?,
            author: brief(&meta.author),
            action: "publish".to_owned(),
            object: brief(&String::from_utf8_lossy(kv.key.get(prefix.len()..)?)),
            outcome: Some(Ok(brief(&summary))),
        })
    });
    Ok(entries.collect())
}

fn brief(text: &str) -> String {
    shorten(&hide(text), TEXT_CHARS_MAX)
}

pub(crate) async fn begin(
    console: &Console,
    author: &str,
    action: &str,
    object: &str,
) -> Result<Record> {
    let at_ms = now_ms();
    let record = Record {
        key: format!(
            "{}{at_ms:014}-{:08x}",
            prefix(console),
            rand::random::<u32>()
        ),
        entry: Entry {
            at_ms,
            author: shorten(author, TEXT_CHARS_MAX),
            action: action.to_owned(),
            object: brief(object),
            outcome: None,
        },
    };

    trim(console).await?;
    record.write(console).await?;
    Ok(record)
}

/// Makes room for one entry.
async fn trim(console: &Console) -> Result<()> {
    let keys = RangeRequest {
        keys_only: true,
        ..newest(console, ENTRIES_MAX)
    };
    if let [.., oldest_kept, _] = console
        .store
        .records(keys)
        .await?
        .get(ENTRIES_MAX - 2..)
        .unwrap_or_default()
    {
        let older = DeleteRangeRequest {
            range_end: oldest_kept.key.clone(),
            ..request::delete(prefix(console))
        };
        console
            .app
            .kv()
            .delete_range(older)
            .await
            .map_err(unavailable)?;
    }
    Ok(())
}

impl Record {
    async fn write(&self, console: &Console) -> Result<()> {
        let value = serde_json::to_vec(&self.entry).map_err(Error::internal)?;
        let put = request::put(self.key.clone(), value);
        console
            .app
            .kv()
            .put(put)
            .await
            .map(drop)
            .map_err(unavailable)
    }

    pub(crate) async fn finish(mut self, console: &Console, outcome: Result<&str, &Error>) {
        self.entry.outcome = Some(outcome.map(brief).map_err(|error| brief(error.message())));
        if let Err(error) = self.write(console).await {
            tracing::warn!(%error, "cannot record the outcome of a change");
        }
    }
}
