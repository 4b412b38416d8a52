//! Extractors: bodies and paths of requests.

use axum::{
    body::Body,
    extract::{FromRequest, FromRequestParts, Path, Request},
};
use catena_app::module::verified_author;
use catena_config::{AppName, ConfigCenter, DocumentName};
use catena_middleware::{
    admit::body,
    error::{Error, Result, reasons},
    extract::json,
    validate::Violation,
};
use http::request::Parts;
use serde::de::DeserializeOwned;

use super::router::Api;

/// A JSON body, deserialized into a type. Like all JSON bodies of the gateway, it is refused if it
/// has a repeated key (see [`json`]).
pub(super) struct JsonBody<T>(pub(super) T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequest<S> for JsonBody<T> {
    type Rejection = Error;

    async fn from_request(request: Request<Body>, _state: &S) -> Result<Self> {
        let bytes = body::read(request.into_body()).await?;
        parse_body(&bytes).map(Self)
    }
}

fn parse_body<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    if bytes.iter().all(u8::is_ascii_whitespace) {
        return Err(Error::of(&reasons::BODY_REQUIRED));
    }
    // Only for its checks, which `serde_json` does not have.
    json::parse(bytes)?;
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
    serde_json::from_slice(bytes).map_err(|error| {
        let position = format!("{}:{}", error.line(), error.column());
        Error::invalid(vec![Violation::new(position, "fields", explain(&error))])
    })
}

/// The part of an error's message that cannot quote the body: the missing field, or what is
/// expected.
fn explain(error: &serde_json::Error) -> String {
    let message = error.to_string();
    let message = message
        .rsplit_once(" at line ")
        .map_or(&*message, |(text, _)| text);
    match message.rsplit_once(", expected ") {
        Some((_may_quote_the_body, expected)) => {
            format!("expected {}", catena_text::type_description(expected))
        }
        None if message.starts_with("missing field") => message.to_owned(),
        None => "the body has missing, unknown or invalid fields".to_owned(),
    }
}

/// The centre that records the sender of the request as the author of its changes.
pub(super) struct Publisher(pub(super) ConfigCenter);

impl FromRequestParts<Api> for Publisher {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self> {
        Ok(Self(
            api.center.acting_as(verified_author(&parts.extensions)),
        ))
    }
}

/// The application in the path.
pub(super) struct AppPath(pub(super) AppName);

impl<S: Send + Sync> FromRequestParts<S> for AppPath {
    type Rejection = catena_nacos::error::ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> catena_nacos::error::Result<Self> {
        let [ns, app] = parameters(parts, state).await?;
        Ok(Self(AppName::new(&ns, &app)?))
    }
}

/// The document in the path, and the segment after it: a rule or a version.
pub(super) struct DocumentPath {
    pub(super) name: DocumentName,
    pub(super) segment: String,
}

impl<S: Send + Sync> FromRequestParts<S> for DocumentPath {
    type Rejection = catena_nacos::error::ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> catena_nacos::error::Result<Self> {
        let [ns, app, doc, segment] = parameters(parts, state).await?;
        Ok(Self {
            name: DocumentName::new(&ns, &app, &doc)?,
            segment,
        })
    }
}

/// The parameters of the path; missing ones are empty.
async fn parameters<S: Send + Sync, const N: usize>(
    parts: &mut Parts,
    state: &S,
) -> Result<[String; N]> {
    let path = Path::<Vec<(String, String)>>::from_request_parts(parts, state).await;
    let Path(parameters) =
        path.map_err(|rejection| Error::of(&reasons::INVALID_PARAM).with_source(rejection))?;
    let mut parameters = parameters.into_iter().map(|(_, value)| value);
    Ok(std::array::from_fn(|_| {
        parameters.next().unwrap_or_default()
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Rollback {
        to: u64,
    }

    #[test]
    fn bodies_can_have_a_byte_order_mark() {
        let body = "\u{feff}{\"to\": 5}\r\n";
        assert_eq!(parse_body::<Rollback>(body.as_bytes()).unwrap().to, 5);
    }

    #[test]
    fn errors_name_what_is_expected_and_not_the_value() {
        for (body, message) in [
            ("{}", "missing field `to`"),
            (
                r#"{"to": "hunter2"}"#,
                "expected a whole number that is not negative",
            ),
            (r#"{"hunter2": 5}"#, "expected `to`"),
        ] {
            let error = parse_body::<Rollback>(body.as_bytes()).unwrap_err();
            assert_eq!(error.violations()[0].message, message, "{body}");
        }
    }
}
