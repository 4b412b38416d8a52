//! Reading, publishing and deleting documents, and waiting for changes.

use std::time::Duration;

use axum::{
    extract::State,
    response::{IntoResponse, Response},
};
use catena_config::{Change, CurrentDocument, DocumentName, DocumentVersion, Format, Meta};
use catena_middleware::{
    Success,
    error::{Error, reasons},
    extract::Query,
    fixed_route::REQUEST_TIMEOUT,
    long_requests,
    validate::Violation,
};
use catena_nacos::error::{ApiError, Result, etag};
use http::{HeaderMap, StatusCode, header};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{
    condition::{Conditions, conflict},
    extract::{AppPath, DocumentPath, JsonBody, Publisher},
    router::Api,
};

/// The longest time that a request waits for a change.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// A version of a document, with its metadata.
#[derive(Serialize)]
pub(super) struct DocumentBody {
    #[serde(flatten)]
    meta: Meta,
    content: String,
}

impl From<DocumentVersion> for DocumentBody {
    fn from(version: DocumentVersion) -> Self {
        Self {
            meta: version.meta,
            // Published documents are UTF-8. Documents that other programs wrote may not be.
            content: String::from_utf8_lossy(&version.content).into_owned(),
        }
    }
}

/// The body of a publication.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Publication {
    content: String,
    #[serde(default)]
    format: Option<Format>,
    #[serde(default)]
    author: String,
    #[serde(default)]
    comment: String,
}

pub(super) async fn list(State(api): State<Api>, AppPath(app): AppPath) -> Result<Response> {
    let documents = api.center.current_entries(&app).await?;
    Ok(Success::new(documents).into_response())
}

pub(super) async fn listeners(State(api): State<Api>, AppPath(app): AppPath) -> Result<Response> {
    let listeners = api.center.listeners(&app).await?;
    Ok(Success::new(listeners).into_response())
}

pub(super) async fn get(
    State(api): State<Api>,
    DocumentPath { name, .. }: DocumentPath,
    headers: HeaderMap,
    mut query: Query,
) -> Result<Response> {
    let (wait, known) = (query.text("wait"), query.text("version"));
    query.finish()?;
    let known = known
        .map(|version| parse_version("version", &version))
        .transpose()?;
    let current = match (wait, known) {
        (Some(wait), Some(known)) => {
            match wait_for_change(&api, &name, known, parse_wait(&wait)?).await? {
                Some(current) => current,
                None => return Ok(not_modified(known)),
            }
        }
        (None, None) => read(&api, &name).await?,
        (Some(_), None) | (None, Some(_)) => {
            let incomplete = Violation::new(
                "wait",
                "together",
                "wait and version must be given together",
            );
            return Err(Error::invalid(vec![incomplete]).into());
        }
    };
    let version = current.revision.meta.version;

    // A read is harmless, so malformed conditions are ignored.
    let conditions = Conditions::parse(&headers).unwrap_or_default();
    if !conditions.matches(Some(version)) {
        return Err(conflict(&name, Some(version)).into());
    }
    // Documents that other programs wrote all have version 0, whatever their content is.
    if version > 0 && !conditions.none_matches(Some(version)) {
        return Ok(not_modified(version));
    }

    Ok(with_etag(
        version,
        Success::new(DocumentBody::from(current.revision)),
    ))
}

/// Reads a document. The route has no timeout, because some of its requests wait for a change.
async fn read(api: &Api, name: &DocumentName) -> Result<CurrentDocument> {
    let current = timeout(REQUEST_TIMEOUT, api.center.get(name)).await;
    let current = current.map_err(|_late| Error::of(&reasons::DEADLINE_EXCEEDED))?;
    Ok(current?)
}

/// Waits until the current version is not `known`. Returns `None` if that takes longer than `wait`
/// or the gateway is stopping.
async fn wait_for_change(
    api: &Api,
    name: &DocumentName,
    known: u64,
    wait: Duration,
) -> Result<Option<CurrentDocument>> {
    let _permit = long_requests::acquire_permit()?;
    // Read before the time begins, so that a short wait also returns a new version.
    let mut current = read(api, name).await?;
    let waiting = async {
        while current.revision.meta.version == known {
            // The document is read again in any case.
            match api.center.watch_document(name, current.read_at + 1).await {
                Ok(mut watch) => {
                    if let Err(error) = watch.next().await {
                        tracing::debug!(%error, "watching a configuration document failed; trying again");
                    }
                }
                Err(catena_config::Error::Store(error)) if error.is_compacted() => {}
                Err(error) => return Err(error.into()),
            }
            current = api.center.get(name).await?;
        }
        Ok(current)
    };

    tokio::select! {
        waited = timeout(wait, waiting) => waited.ok().transpose(),
        () = api.closing.cancelled() => Ok(None),
    }
}

pub(super) async fn put(
    State(api): State<Api>,
    Publisher(publisher): Publisher,
    DocumentPath { name, .. }: DocumentPath,
    headers: HeaderMap,
    JsonBody(publication): JsonBody<Publication>,
) -> Result<Response> {
    let conditions = Conditions::require(&headers)?;
    let change = Change {
        content: publication.content.into(),
        format: publication.format,
        author: publication.author,
        comment: publication.comment,
    };
    let publish = |expected| publisher.publish(&name, change.clone(), expected);
    let written = conditions.write(&api.center, &name, publish).await;
    let meta = written.map_err(|error| with_line(error, &name, &change))?;
    Ok(published(&api, &name, meta).await)
}

/// Adds the line to the reason for which a document was refused.
pub(super) fn with_line(error: ApiError, name: &DocumentName, change: &Change) -> ApiError {
    if let ApiError::Config(refusal) = &error
        && !matches!(refusal, catena_config::Error::Unreadable { .. })
        && let Some(format) = change.format.or(Format::of_file(name.doc()))
        && let Some(line) = refusal.line_in(format, &change.content)
    {
        let message = format!("{} line {line}: {refusal}", name.doc());
        return Error::from(error).with_message(message).into();
    }
    error
}

pub(super) async fn delete(
    State(api): State<Api>,
    Publisher(publisher): Publisher,
    DocumentPath { name, .. }: DocumentPath,
    headers: HeaderMap,
) -> Result<Response> {
    let conditions = Conditions::require(&headers)?;
    // Conditions do not matter if there is nothing to delete.
    api.center.get(&name).await?;
    let delete = |expected| publisher.delete(&name, expected);
    conditions.write(&api.center, &name, delete).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// The body of the response to a publication.
#[derive(Serialize)]
pub(super) struct Published {
    /// `None` for a gray rule.
    #[serde(flatten)]
    pub(super) meta: Option<Meta>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) warnings: Vec<String>,
}

/// The response to all requests that publish a version.
pub(super) async fn published(api: &Api, name: &DocumentName, meta: Meta) -> Response {
    let warnings = warnings(api, name, None).await;
    let (version, meta) = (meta.version, Some(meta));
    with_etag(version, Success::new(Published { meta, warnings }))
}

/// The warnings about a document that is published. A slow store must not turn that into an error.
pub(super) async fn warnings(
    api: &Api,
    name: &DocumentName,
    change: Option<&Change>,
) -> Vec<String> {
    let warnings = timeout(REQUEST_TIMEOUT / 2, api.center.warnings(name, change));
    warnings.await.unwrap_or_default()
}

fn with_etag(version: u64, body: impl IntoResponse) -> Response {
    let mut response = body.into_response();
    response.headers_mut().insert(header::ETAG, etag(version));
    response
}

fn not_modified(version: u64) -> Response {
    with_etag(version, StatusCode::NOT_MODIFIED)
}

pub(super) fn parse_version(field: &'static str, text: &str) -> Result<u64> {
    let number = text.parse().map_err(|_not_a_number| {
        Error::invalid(vec![Violation::new(
            field,
            "integer",
            "must be a version number",
        )])
    });
    Ok(number?)
}

/// Parses a duration such as `30s`, limited to [`WAIT_MAX`].
fn parse_wait(text: &str) -> Result<Duration> {
    let wait = catena_text::duration(text).map_err(|_invalid| {
        let message = "must be a duration such as 30s or 500ms";
        Error::invalid(vec![Violation::new("wait", "duration", message)])
    })?;
    Ok(wait.min(WAIT_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_are_parsed_and_limited() {
        let read = |text| parse_wait(text).ok();
        assert_eq!(read("30s"), Some(Duration::from_secs(30)));
        assert_eq!(read("500ms"), Some(Duration::from_millis(500)));
        assert_eq!(read("1.5s"), Some(Duration::from_millis(1500)));
        assert_eq!(read("99999s"), Some(WAIT_MAX));
        assert_eq!(read("1h"), Some(WAIT_MAX));
        for wrong in ["", "30", "s", "-1s", "99999999999999999999s"] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
    }
}
