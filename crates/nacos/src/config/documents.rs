//! Reading, publishing and deleting documents.

use axum::{
    Extension, Json,
    extract::State,
    response::{IntoResponse, Response},
};
use catena_app::ForwardedResponse;
use catena_config::{
    Change, DocumentName, ExpectedVersion, Format, GrayRule, center::VerifiedAuthor,
};
use catena_middleware::error::Error;
use http::StatusCode;
use serde_json::json;

use super::{
    audience::{Audience, BETA_RULE, optional},
    client::Client,
    headers::{self, md5},
    router::Nacos,
};
use crate::{
    error::Result,
    params::{Params, refused},
};

pub(super) async fn get(
    State(nacos): State<Nacos>,
    client: Client,
    mut params: Params,
) -> Result<Response> {
    let name = params.document(&nacos, "tenant")?;
    let tag = params.take_optional("tag");
    let version = nacos.read(&name).await?.of(&client, tag.as_deref());
    Ok(match version {
        Some(version) => (headers::of(&name, &version), version.content).into_response(),
        // The text that Nacos sends. Because of the extension, it is not converted to the JSON that
        // other errors have.
        None => {
            let text = (Extension(ForwardedResponse), "config data not exist");
            (StatusCode::NOT_FOUND, text).into_response()
        }
    })
}

pub(super) async fn get_json(
    State(nacos): State<Nacos>,
    client: Client,
    mut params: Params,
) -> Result<Response> {
    let name = params.document(&nacos, "namespaceId")?;
    let tag = params.take_optional("tag");
    let version = nacos.read(&name).await?.of(&client, tag.as_deref());
    Ok(match version {
        Some(version) => {
            let body = success(String::from_utf8_lossy(&version.content).into());
            let mut headers = headers::of(&name, &version);
            headers.remove(http::header::CONTENT_TYPE);
            (headers, body).into_response()
        }
        None => {
            // Nacos' error code for a missing document.
            let body = json!({"code": 20004, "message": "resource not found", "data": null});
            (StatusCode::NOT_FOUND, Json(body)).into_response()
        }
    })
}

pub(super) async fn publish(State(nacos): State<Nacos>, mut params: Params) -> Result<Response> {
    let name = params.document(&nacos, "tenant")?;
    nacos.publish(&name, Publication::take(params)?).await?;
    Ok("true".into_response())
}

pub(super) async fn publish_json(
    State(nacos): State<Nacos>,
    mut params: Params,
) -> Result<Response> {
    let name = params.document(&nacos, "namespaceId")?;
    nacos.publish(&name, Publication::take(params)?).await?;
    Ok(success(true.into()))
}

/// A request to publish a document.
pub(crate) struct Publication {
    pub(crate) audience: Audience,
    pub(crate) expected_md5: Option<String>,
    pub(crate) content: String,
    /// Nacos' name of the format.
    pub(crate) kind: Option<String>,
    pub(crate) author: Option<String>,
    pub(crate) verified_author: Option<VerifiedAuthor>,
    pub(crate) comment: Option<String>,
}

impl Publication {
    fn take(mut params: Params) -> Result<Self> {
        let author = params.take_optional("src_user");
        Ok(Self {
            audience: Audience::parse(&mut params)?,
            expected_md5: params.condition("casMd5")?,
            content: params.take_required("content")?,
            kind: params.take_optional("type"),
            author: author.or_else(|| params.take_optional("srcUser")),
            comment: params.take_optional("desc"),
            verified_author: params.verified_author,
        })
    }
}

impl Nacos {
    pub(crate) async fn publish(&self, name: &DocumentName, request: Publication) -> Result<()> {
        let format = request
            .kind
            .and_then(|kind| format_of_type(&kind, name.doc()));
        if let Some((rule, matches)) = request.audience.into_rule() {
            if request.expected_md5.is_some() {
                return Err(refused("casMd5", "cannot be combined with betaIps or tag"));
            }
            let gray = GrayRule {
                priority: 0,
                matches,
                format,
                content: request.content,
            };
            return publish_for_some(self, name, &rule, &gray).await;
        }
        let change = Change {
            content: request.content.into(),
            format,
            author: request.author.unwrap_or_default(),
            comment: request.comment.unwrap_or_default(),
        };
        // As in Nacos, a missing document meets every condition. Dubbo creates its documents so.
        let is_expected = |content: Option<&[u8]>| match (content, &request.expected_md5) {
            (Some(content), Some(expected)) => md5(content).eq_ignore_ascii_case(expected),
            (None, _) | (_, None) => true,
        };
        let center = self.center.acting_as(request.verified_author);
        center.publish_if(name, change, is_expected).await?;
        Ok(())
    }

    /// Deletes a document, or only one of its gray rules. Succeeds if it does not exist.
    pub(crate) async fn delete(
        &self,
        name: &DocumentName,
        rule: Option<String>,
        author: Option<VerifiedAuthor>,
    ) -> Result<()> {
        let deleted = match rule {
            Some(rule) => self.center.remove_gray_rule(name, &rule).await,
            None => {
                self.center
                    .acting_as(author)
                    .delete(name, ExpectedVersion::Any)
                    .await
            }
        };
        optional(deleted).map(drop)
    }
}

/// The format for a type of Nacos. Types that Catena does not have are plain text.
///
/// The client for Java sends `text` unless the program sets a type, even for `order.yaml`. So with
/// `text`, the extension of the data id decides. `None` is the same as a request without a type.
pub(crate) fn format_of_type(kind: &str, doc: &str) -> Option<Format> {
    match kind.to_ascii_lowercase().as_str() {
        "text" => Format::of_file(doc),
        "yml" => Some(Format::Yaml),
        kind => Some(Format::from_name(kind).unwrap_or(Format::Text)),
    }
}

async fn publish_for_some(
    nacos: &Nacos,
    name: &DocumentName,
    rule: &str,
    gray: &GrayRule,
) -> Result<()> {
    match nacos.center.set_gray_rule(name, rule, gray).await {
        // The status is not 404, which some clients take for a success.
        Err(error @ catena_config::Error::Absent { .. }) => {
            let message = format!(
                "{name} does not exist: publish it for all clients before you publish it for some"
            );
            Err(Error::new(412, error.reason(), message).into())
        }
        set => Ok(set?),
    }
}

pub(super) async fn delete(State(nacos): State<Nacos>, mut params: Params) -> Result<Response> {
    // Taken first, because `Params::document` refuses it in all other requests.
    let is_beta = params.take_flag("beta")?;
    delete_document(&nacos, params, "tenant", is_beta).await?;
    Ok(match is_beta {
        true => Json(json!({"code": 200, "message": "stop beta ok", "data": true})).into_response(),
        false => "true".into_response(),
    })
}

pub(super) async fn delete_json(
    State(nacos): State<Nacos>,
    mut params: Params,
) -> Result<Response> {
    let is_beta = params.take_flag("beta")?;
    delete_document(&nacos, params, "namespaceId", is_beta).await?;
    Ok(success(true.into()))
}

/// Deletes a document, or only its version for a tag or for beta clients. Succeeds if it does not
/// exist.
async fn delete_document(
    nacos: &Nacos,
    mut params: Params,
    tenant: &str,
    is_beta: bool,
) -> Result<()> {
    let name = params.document(nacos, tenant)?;
    for condition in ["betaIps", "casMd5"] {
        if params.condition(condition)?.is_some() {
            return Err(refused(condition, "is not supported for deletions"));
        }
    }
    let rule = match Audience::parse(&mut params)?.into_rule() {
        Some(_) if is_beta => return Err(refused("tag", "cannot be combined with beta")),
        Some((rule, _)) => Some(rule),
        None => is_beta.then(|| BETA_RULE.to_owned()),
    };
    nacos.delete(&name, rule, params.verified_author).await
}

fn success(data: serde_json::Value) -> Response {
    Json(json!({"code": 0, "message": "success", "data": data})).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_type_of_a_client_does_not_make_a_document_plain_text() {
        for (kind, doc, expected) in [
            ("text", "order.yaml", Some(Format::Yaml)),
            ("TEXT", "order.properties", Some(Format::Properties)),
            ("text", "motd.txt", Some(Format::Text)),
            ("text", "com.example:order", None),
            ("yml", "order", Some(Format::Yaml)),
            ("JSON", "order.yaml", Some(Format::Json)),
            ("xml", "order", Some(Format::Text)),
        ] {
            assert_eq!(format_of_type(kind, doc), expected, "{kind} {doc}");
        }
    }
}
