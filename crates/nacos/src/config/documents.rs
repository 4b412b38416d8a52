//! Reading, publishing and deleting documents.

use axum::{
    Extension,
    extract::State,
    response::{IntoResponse, Response},
};
use catena_app::ForwardedResponse;
use catena_config::{
    Change, ConfigCenter, DocumentName, ExpectedVersion, Format, GrayRule,
    center::{Attributes, VerifiedAuthor},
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
    version::{NOT_FOUND, Version},
};

pub(super) async fn get(
    State(nacos): State<Nacos>,
    client: Client,
    mut params: Params,
) -> Result<Response> {
    let name = params.document(&nacos)?;
    let tag = params.take_optional("tag");
    let Some(found) = nacos.read(&name).await?.of(&client, tag.as_deref()) else {
        return Ok(match params.version {
            // Because of the extension, the text is not converted to the JSON that other errors have.
            Version::V1 => (
                StatusCode::NOT_FOUND,
                Extension(ForwardedResponse),
                "config data not exist",
            )
                .into_response(),
            Version::V2 => NOT_FOUND.response(StatusCode::NOT_FOUND),
            Version::V3 => NOT_FOUND.response(StatusCode::OK),
        });
    };

    let mut headers = headers::of(&found);
    let data = match params.version {
        Version::V1 => return Ok((headers, found.content).into_response()),
        Version::V2 => String::from_utf8_lossy(&found.content).into(),
        Version::V3 => json!({
            "resultCode": 200, "errorCode": 0, "success": true, "message": null, "requestId": null,
            "content": String::from_utf8_lossy(&found.content), "contentType": found.kind, "md5": found.md5,
            "lastModified": found.at_ms, "encryptedDataKey": "", "tag": tag, "beta": matches!(found.audience, Audience::Beta(_)),
        }),
    };

    headers.remove(http::header::CONTENT_TYPE);
    Ok((headers, params.version.reply(data)).into_response())
}

pub(super) async fn publish(State(nacos): State<Nacos>, mut params: Params) -> Result<Response> {
    let (name, version) = (params.document(&nacos)?, params.version);
    nacos.publish(&name, Publication::take(params)?).await?;
    Ok(version.reply(true.into()))
}

/// The descriptions among the parameters of a publication, and its type unless the format tells it.
pub(crate) fn attributes(
    kind: Option<&str>,
    take: &mut dyn FnMut(&str) -> Option<String>,
) -> Attributes {
    let kind = kind
        .map(str::to_ascii_lowercase)
        .map(|kind| match kind.as_str() {
            "text" | "xml" | "html" => kind,
            _ => String::new(),
        });
    let tags = take("config_tags").or_else(|| take("configTags"));
    let all = ["appName", "use", "effect", "schema"]
        .map(|name| (name, take(name)))
        .into_iter();
    let all = all.chain([("type", kind), ("configTags", tags)]);
    all.filter_map(|(name, value)| Some((name.to_owned(), value?)))
        .collect()
}

/// A request to publish a document.
pub(crate) struct Publication {
    pub(crate) audience: Audience,
    pub(crate) expected_md5: Option<String>,
    pub(crate) content: String,
    /// Nacos' name of the format.
    pub(crate) kind: Option<String>,
    pub(crate) attributes: Attributes,
    pub(crate) author: Option<String>,
    pub(crate) verified_author: Option<VerifiedAuthor>,
    pub(crate) comment: Option<String>,
}

impl Publication {
    fn take(mut params: Params) -> Result<Self> {
        let kind = params.take_optional("type");
        Ok(Self {
            audience: Audience::parse(&mut params)?,
            expected_md5: params.condition("casMd5")?,
            content: params.take_required("content")?,
            attributes: attributes(kind.as_deref(), &mut |name| params.form.take(name)),
            kind,
            author: params.take_any(&["src_user", "srcUser"]),
            comment: params.take_optional("desc"),
            verified_author: params.verified_author,
        })
    }
}

impl Nacos {
    pub(crate) async fn publish(&self, name: &DocumentName, request: Publication) -> Result<()> {
        let center = self
            .center
            .acting_as(request.verified_author)
            .for_other_programs(request.attributes);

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
            return publish_for_some(&center, name, &rule, &gray).await;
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
    center: &ConfigCenter,
    name: &DocumentName,
    rule: &str,
    gray: &GrayRule,
) -> Result<()> {
    match center.set_gray_rule(name, rule, gray).await {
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
    delete_document(&nacos, params, is_beta).await
}

pub(super) async fn delete_beta(State(nacos): State<Nacos>, params: Params) -> Result<Response> {
    delete_document(&nacos, params, true).await
}

/// Deletes a document, or only its version for a tag or for beta clients. Succeeds if it does not
/// exist.
async fn delete_document(nacos: &Nacos, mut params: Params, is_beta: bool) -> Result<Response> {
    let name = params.document(nacos)?;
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
    nacos.delete(&name, rule, params.verified_author).await?;
    Ok(match is_beta {
        true => params.version.report("stop beta ok", true.into()),
        false => params.version.reply(true.into()),
    })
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
