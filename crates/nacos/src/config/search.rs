//! Finding documents, and describing them.

use axum::{
    Json,
    extract::State,
    response::{IntoResponse, Response},
};
use catena_config::{DocumentName, DocumentVersion, center::Attributes};
use catena_middleware::error::Error;
use http::StatusCode;
use serde_json::{Value, json};

use super::{
    Nacos,
    audience::{BETA_RULE, optional},
    config_type, md5,
};
use crate::{
    archive::BYTES_MAX,
    error::Result,
    groups::group,
    namespaces::PUBLIC,
    page::Page,
    params::{Params, refused, tenant_namespace},
    version::{NOT_FOUND, Version, with},
};

/// A version of a document.
pub(super) struct Found {
    pub(super) name: DocumentName,
    pub(super) version: DocumentVersion,
    pub(super) attributes: Attributes,
}

/// The documents that a request selects. Empty texts select all.
struct Query {
    tenant: String,
    doc: String,
    group: String,
    ids: String,
    application: String,
    tags: String,
    kinds: String,
    content: String,
}

impl Query {
    fn take(params: &mut Params) -> Self {
        let mut take = |names: &[&str]| params.take_any(names).unwrap_or_default();
        Self {
            tenant: take(&["tenant", "namespaceId"]),
            doc: take(&["dataId"]),
            group: take(&["group", "groupName"]),
            ids: take(&["ids"]),
            application: take(&["appName"]),
            tags: take(&["config_tags", "configTags"]),
            kinds: take(&["types", "type"]),
            content: take(&["config_detail", "configDetail"]),
        }
    }

    fn has_only_names(&self) -> bool {
        [&self.application, &self.tags, &self.kinds, &self.content]
            .iter()
            .all(|text| text.is_empty())
    }

    fn selects(&self, found: &Found) -> bool {
        is_like(found.attribute("appName"), &self.application)
            && found
                .attribute("configTags")
                .split(',')
                .any(|tag| is_in(tag.trim(), &self.tags))
            && is_in(found.kind(), &self.kinds)
            && is_like(
                &String::from_utf8_lossy(&found.version.content),
                &self.content,
            )
    }
}

fn is_in(text: &str, list: &str) -> bool {
    list.is_empty() || catena_text::list(list).any(|item| item == text)
}

/// In the pattern, `*` stands for any text.
fn is_like(text: &str, pattern: &str) -> bool {
    let mut parts = pattern.split('*');
    let rest = text.strip_prefix(parts.next().unwrap_or_default());
    let Some(last) = parts.next_back() else {
        return pattern.is_empty() || text == pattern;
    };
    let rest =
        rest.and_then(|rest| parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)));
    rest.is_some_and(|rest| rest.ends_with(last))
}

/// A number in place of the row id of Nacos. It is exact in JavaScript too.
fn id(name: &DocumentName) -> String {
    u64::from_str_radix(&md5(name.to_string().as_bytes())[..13], 16)
        .unwrap_or_default()
        .to_string()
}

impl Found {
    fn attribute(&self, name: &str) -> &str {
        self.attributes.get(name).map_or("", String::as_str)
    }

    /// Terraform expects `text` back, even if the extension has decided about the format.
    pub(super) fn kind(&self) -> &'static str {
        if self.attribute("type") == "text" {
            return "text";
        }
        config_type(self.name.doc(), self.version.meta.format, &self.attributes)
    }

    /// The fields of all descriptions that Nacos has for a document.
    pub(super) fn to_json(&self, nacos: &Nacos, version: Version) -> Value {
        let Self {
            name,
            version: DocumentVersion { meta, content },
            attributes,
        } = self;
        let tenant = Some(name.app().ns())
            .filter(|ns| **ns != *nacos.public)
            .unwrap_or(version.name("", PUBLIC));

        let given = |text| Some(text).filter(|text: &&String| !text.is_empty());
        json!({
            "id": id(name), "dataId": name.doc(),
            version.name("group", "groupName"): nacos.group(name),
            version.name("tenant", "namespaceId"): tenant,
            "content": String::from_utf8_lossy(content), "md5": md5(content), "type": self.kind(), "encryptedDataKey": "",
            "createTime": meta.at_ms, "modifyTime": meta.at_ms, "createUser": given(&meta.author), "createIp": "",
            "desc": given(&meta.comment), "appName": self.attribute("appName"), "configTags": attributes.get("configTags"),
            "use": attributes.get("use"), "effect": attributes.get("effect"), "schema": attributes.get("schema"),
        })
    }
}

impl Nacos {
    /// The documents of a namespace, without the settings of built-in services.
    pub(crate) async fn names(&self, namespace: &str) -> Result<Vec<DocumentName>> {
        let mut names = self.center.document_names(namespace).await?;
        names.retain(|name| group(name.app().app(), &self.modules).is_some());
        Ok(names)
    }

    async fn current(&self, name: &DocumentName) -> Result<Option<Found>> {
        let found = optional(self.center.get_with_attributes(name).await)?;
        Ok(found.map(|(current, attributes)| Found {
            name: name.clone(),
            version: current.revision,
            attributes,
        }))
    }

    /// The names of the documents that a request selects.
    pub(super) async fn select(&self, params: &mut Params) -> Result<Vec<DocumentName>> {
        let query = Query::take(params);
        let namespace = tenant_namespace(&self.public, &query.tenant)?;
        params.rights.check_documents(namespace)?;

        let mut names = Vec::new();
        for name in self.names(namespace).await? {
            if is_like(name.doc(), &query.doc)
                && is_like(self.group(&name), &query.group)
                && is_in(&id(&name), &query.ids)
                && (query.has_only_names()
                    || self
                        .current(&name)
                        .await?
                        .is_some_and(|found| query.selects(&found)))
            {
                names.push(name);
            }
        }
        Ok(names)
    }

    /// Reads the documents that still exist.
    pub(super) async fn read_all(&self, names: &[DocumentName]) -> Result<Vec<Found>> {
        let (mut all, mut bytes) = (Vec::new(), 0);
        for name in names {
            let found = self.current(name).await?;
            bytes += found
                .as_ref()
                .map_or(0, |found| found.version.content.len());
            if bytes > BYTES_MAX {
                let message =
                    format!("the documents have more than {BYTES_MAX} bytes: select fewer");
                return Err(Error::new(413, "CONFIG_TOO_LARGE", message).into());
            }
            all.extend(found);
        }
        Ok(all)
    }
}

/// No name has a `*`, so the two modes of Nacos need not differ.
pub(super) async fn search(
    State(nacos): State<Nacos>,
    mut params: Params,
    mode: Option<String>,
) -> Result<Response> {
    if mode.is_some_and(|mode| mode != "accurate" && mode != "blur") {
        return Err(refused("search", "must be accurate or blur"));
    }
    let (page, version) = (Page::take(&mut params)?, params.version);
    let names = nacos.select(&mut params).await?;
    let found = nacos.read_all(page.of(&names)).await?;
    let result = page.describe(
        names.len(),
        found.iter().map(|it| it.to_json(&nacos, version)).collect(),
    );
    Ok(match version {
        Version::V1 | Version::V2 => Json(result).into_response(),
        Version::V3 => version.reply(result),
    })
}

pub(super) async fn list(State(nacos): State<Nacos>, mut params: Params) -> Result<Response> {
    let found = nacos.read_all(&nacos.select(&mut params).await?).await?;
    let items = found.iter().map(|it| {
        with(
            it.to_json(&nacos, params.version),
            json!({"content": null, "lastModified": it.version.meta.at_ms}),
        )
    });
    Ok(params.version.reply(items.collect()))
}

pub(super) async fn describe(State(nacos): State<Nacos>, mut params: Params) -> Result<Response> {
    Ok(
        match (
            nacos.current(&params.document(&nacos)?).await?,
            params.version,
        ) {
            (Some(found), version) => version.reply(found.to_json(&nacos, version)),
            (None, Version::V1) => "".into_response(),
            (None, _) => NOT_FOUND.response(StatusCode::NOT_FOUND),
        },
    )
}

pub(super) async fn describe_beta(
    State(nacos): State<Nacos>,
    mut params: Params,
) -> Result<Response> {
    let (name, version) = (params.document(&nacos)?, params.version);
    let beta = nacos
        .current(&name)
        .await?
        .zip(nacos.center.gray_rule(&name, BETA_RULE).await?);
    let beta = beta.map(|(mut found, rule)| {
        found.version.content = rule.content.into();
        let addresses = rule.matches.ids.join(",");
        let rule =
            json!({"type": "beta", "version": "1.0.0", "expr": addresses, "priority": i32::MAX});
        with(
            found.to_json(&nacos, version),
            json!({"betaIps": addresses, "grayName": "beta", "grayRule": rule.to_string()}),
        )
    });

    Ok(match beta.is_some() || version == Version::V1 {
        true => version.report("query beta ok", beta.into()),
        false => NOT_FOUND.response(StatusCode::NOT_FOUND),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn star_stands_for_any_text() {
        for pattern in ["", "*", "shop.yaml", "sho*", "*.yaml", "s*p*l", "**"] {
            assert!(is_like("shop.yaml", pattern), "{pattern}");
        }
        for pattern in ["shop", "hop*", "*.yml", "shop.y*yaml", "*p*h*"] {
            assert!(!is_like("shop.yaml", pattern), "{pattern}");
        }
    }
}
