//! Long polling: a client sends the digests of its documents, and gets a response when one of them
//! has changed.
//!
//! ```text
//!   request    Listening-Configs = (dataId ␂ group ␂ md5 [␂ tenant] ␁)*
//!   response   (dataId ␂ group [␂ tenant] ␁)*, URL-encoded; empty if nothing has changed in time
//! ```
//!
//! ␂ and ␁ are the characters 2 and 1.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    time::Duration,
};

use axum::{
    extract::State,
    response::{IntoResponse, Response},
};
use catena_config::DocumentName;
use catena_middleware::{
    admit::target::decode,
    error::{Error, reasons},
    long_requests,
    validate::Violation,
};
use catena_util::task::try_join_all;
use futures_util::future::select_all;
use http::HeaderMap;
use tokio::time::timeout;

use super::{client::Client, headers::url_encode, router::Nacos};
use crate::{
    error::Result,
    params::{Params, refused},
};

const FIELD_END: char = '\u{2}';
const ENTRY_END: char = '\u{1}';

/// The most documents in one request. Clients of Nacos send at most this many.
const DOCUMENTS_MAX: usize = 3000;

/// The most documents of a request that are read concurrently.
const CONCURRENT_READS_MAX: usize = 16;

/// The header with the time after which a client expects a response, in milliseconds.
const TIMEOUT_HEADER: &str = "long-pulling-timeout";

/// The default of [`TIMEOUT_HEADER`].
const TIMEOUT: Duration = Duration::from_secs(30);

/// The response is sent this much earlier than the client expects it, as in Nacos.
const RESPONSE_MARGIN: Duration = Duration::from_millis(500);

/// The shortest time that a request waits, as in Nacos, so that clients do not poll all the time.
const WAIT_MIN: Duration = Duration::from_secs(10);

/// The longest time that a request waits.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// A document that a client has.
struct ClientDocument {
    name: DocumentName,
    /// The digest of the client's version; empty if it has none.
    md5: String,
    /// The document in the response, with the names that the client uses.
    entry: String,
}

pub(super) async fn listen(
    State(nacos): State<Nacos>,
    client: Client,
    headers: HeaderMap,
    mut params: Params,
) -> Result<Response> {
    let documents = parse(&nacos, &params.take_required("Listening-Configs")?)?;
    for document in &documents {
        params.rights.check_documents(document.name.app().ns())?;
    }

    let wait = wait_time(&headers)?;
    let no_wait = headers.get("long-pulling-timeout-no-hangup");
    if no_wait.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"true")) {
        let changed = changed(&nacos, &client, documents.iter()).await?;
        return Ok(url_encode(&changed).into_response());
    }

    // Long polls have a limit of their own, and count towards that of all requests that stay open.
    let _long_poll_permit = nacos
        .waiting
        .try_acquire()
        .map_err(|_full| Error::of(&reasons::OVERLOADED))?;

    let _open_request_permit = long_requests::acquire_permit()?;
    let changed = tokio::select! {
        changed = timeout(wait, wait_for_change(&nacos, &client, &documents)) => {
            changed.ok().transpose()?
        }
        () = nacos.closing.cancelled() => None,
    };
    Ok(url_encode(&changed.unwrap_or_default()).into_response())
}

/// How long a request may wait for a change.
fn wait_time(headers: &HeaderMap) -> Result<Duration> {
    let expected = match headers.get(TIMEOUT_HEADER) {
        Some(value) => {
            let number = value
                .to_str()
                .ok()
                .and_then(|text| text.trim().parse().ok());
            number
                .map(Duration::from_millis)
                .ok_or_else(|| refused(TIMEOUT_HEADER, "must be a number of milliseconds"))?
        }
        None => TIMEOUT,
    };

    Ok(expected
        .saturating_sub(RESPONSE_MARGIN)
        .clamp(WAIT_MIN, WAIT_MAX))
}

fn parse(nacos: &Nacos, text: &str) -> Result<Vec<ClientDocument>> {
    let malformed = |rule: &'static str, message: &'static str| {
        Error::invalid(vec![Violation::new("Listening-Configs", rule, message)])
    };
    // Some clients encode the list twice. Names have no `%`.
    let decoded = text.contains('%').then(|| {
        decode(text).ok_or_else(|| malformed("encoding", "has an invalid percent-encoding"))
    });
    let decoded = decoded.transpose()?;
    let text = decoded.as_deref().unwrap_or(text);

    let mut documents = Vec::new();
    for entry in text.split(ENTRY_END).filter(|entry| !entry.is_empty()) {
        let fields: Vec<_> = entry.split(FIELD_END).collect();
        let (doc, group, md5, tenant) = match fields[..] {
            [doc, group, md5] => (doc, group, md5, ""),
            [doc, group, md5, tenant] => (doc, group, md5, tenant),
            _ => return Err(malformed("words", "an entry must have three or four fields").into()),
        };

        // No document can have an invalid name. As in Nacos, the response is about the others.
        let Ok(name) = nacos.document(doc, group, tenant) else {
            continue;
        };

        let entry = match tenant {
            "" => format!("{doc}{FIELD_END}{group}{ENTRY_END}"),
            tenant => format!("{doc}{FIELD_END}{group}{FIELD_END}{tenant}{ENTRY_END}"),
        };
        documents.push(ClientDocument {
            name,
            md5: md5.to_owned(),
            entry,
        });
        if documents.len() > DOCUMENTS_MAX {
            return Err(malformed("max", "at most 3000 documents can be watched at once").into());
        }
    }
    Ok(documents)
}

/// The entries of the documents whose current content differs from the client's.
async fn changed(
    nacos: &Nacos,
    client: &Client,
    documents: impl Iterator<Item = &ClientDocument>,
) -> Result<String> {
    let documents: Vec<_> = documents.collect();
    let mut changed = String::new();
    for chunk in documents.chunks(CONCURRENT_READS_MAX) {
        let reads = chunk
            .iter()
            .map(|document| has_changed(nacos, client, document));
        let results = try_join_all(reads).await?;
        for (document, differs) in chunk.iter().zip(results) {
            if differs {
                changed.push_str(&document.entry);
            }
        }
    }
    Ok(changed)
}

/// Whether the current content of a document differs from the client's.
async fn has_changed(nacos: &Nacos, client: &Client, document: &ClientDocument) -> Result<bool> {
    let version = nacos.read(&document.name).await?.of(client, None);
    let current = version.map(|version| version.md5);
    Ok(current.unwrap_or_default() != document.md5)
}

/// Waits until a document has changed. Returns the same as [`changed`].
async fn wait_for_change(
    nacos: &Nacos,
    client: &Client,
    documents: &[ClientDocument],
) -> Result<String> {
    loop {
        // The watches are created before the documents are read, so that no change is missed.
        let mut watches = BTreeMap::new();
        for document in documents {
            let app = document.name.app();
            if let Entry::Vacant(vacant) = watches.entry(app) {
                vacant.insert(nacos.center.watch_contents(app).await?);
            }
        }

        let mut found = changed(nacos, client, documents.iter()).await?;
        while found.is_empty() {
            if watches.is_empty() {
                // The client listens to no documents, so the request waits until it times out.
                std::future::pending::<()>().await;
            }

            let next = watches
                .iter_mut()
                .map(|(app, watch)| Box::pin(async move { (*app, watch.next().await) }));
            let ((app, event), ..) = select_all(next).await;
            let names = match event {
                Ok(names) => names,
                Err(error) => {
                    tracing::debug!(%error, "watching configuration documents failed; trying again");
                    break;
                }
            };

            let affected = documents.iter().filter(|document| {
                document.name.app() == app && names.contains(document.name.doc())
            });
            found = changed(nacos, client, affected).await?;
        }

        if !found.is_empty() {
            return Ok(found);
        }
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn a_response_is_sent_before_the_client_gives_up() {
        let wait = |value: Option<&'static str>| {
            let value = value.map(|value| (TIMEOUT_HEADER, HeaderValue::from_static(value)));
            let headers = value
                .into_iter()
                .map(|(name, value)| (name.parse().unwrap(), value));
            wait_time(&headers.collect())
                .ok()
                .map(|wait| wait.as_millis())
        };

        for (value, expected) in [
            (None, Some(29_500)),
            (Some("30000"), Some(29_500)),
            (Some("100"), Some(10_000)),
            (Some("600000"), Some(60_000)),
            (Some("soon"), None),
        ] {
            assert_eq!(wait(value), expected, "{value:?}");
        }
    }
}
