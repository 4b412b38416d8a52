//! [`Current`]: a configuration document as it is stored now.

use std::{borrow::Cow, collections::BTreeMap};

use catena_config::{self as config, DocumentName, DocumentVersion, Format, GrayRule};
use catena_middleware::Result;
use catena_util::{secrets::document::has_signing_keys, task::try_join_all};
use serde_json::Value;

use super::{protected::survives_text_area, store::document_error, values::Values};
use crate::secrets::{HIDDEN, hide, is_auth_document};

/// A document, if it exists, and its canaries.
pub(crate) struct Current {
    pub(crate) name: DocumentName,
    pub(crate) document: Option<DocumentVersion>,
    /// The revision of its key; 0 if it does not exist.
    pub(crate) revision: i64,
    pub(crate) rules: BTreeMap<String, GrayRule>,
}

impl Current {
    pub(crate) async fn read(values: Values<'_>, name: &DocumentName) -> Result<Self> {
        let store = values.store;
        // Read first: if the document changes in between, an edit is refused.
        let key = store.get(format!("/config/v1/{name}")).await?;
        let document = match store.documents.get(name).await {
            Err(config::Error::Absent { .. }) => None,
            read => Some(read.map_err(document_error)?.revision),
        };
        let rules = store.documents.gray_rules(name).await;
        Ok(Self {
            name: name.clone(),
            document,
            revision: key.map_or(0, |kv| kv.mod_revision),
            rules: rules.map_err(document_error)?,
        })
    }

    /// The documents of some applications and their profiles. In each, a later one is stronger.
    pub(crate) async fn read_all(values: Values<'_>, apps: &[&str]) -> Result<Vec<Self>> {
        let store = values.store;
        let mut names = store.document_names(store.namespace()).await?;
        names.retain(|name| apps.contains(&name.app().app().split('@').next().unwrap_or_default()));
        try_join_all(names.iter().map(|name| Self::read(values, name))).await
    }

    /// `None` if it does not exist.
    pub(crate) fn version(&self) -> Option<(u64, Format)> {
        let meta = &self.document.as_ref()?.meta;
        Some((meta.version, meta.format))
    }

    pub(crate) fn format(&self) -> Format {
        let stored = self.document.as_ref().map(|it| it.meta.format);
        stored
            .or(Format::of_file(self.name.doc()))
            .unwrap_or(Format::Text)
    }

    /// Its values; null if it cannot be read by path.
    pub(crate) fn tree(&self) -> Value {
        let tree = self.format().tree(self.name.doc(), self.content());
        tree.unwrap_or_default()
    }

    pub(crate) fn content(&self) -> &[u8] {
        self.document.as_ref().map_or(&[], |it| &it.content)
    }

    pub(crate) fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(self.content())
    }

    /// Whether it can have settings for authentication.
    pub(crate) fn is_hidden(&self) -> bool {
        is_hidden(&self.name, &self.text())
    }

    pub(crate) fn is_editable(&self) -> bool {
        !self.is_hidden() && str::from_utf8(self.content()).is_ok_and(survives_text_area)
    }
}

fn is_hidden(name: &DocumentName, text: &str) -> bool {
    is_auth_document(format!("/config/v1/{name}").as_bytes()) || has_signing_keys(text)
}

/// A version of a document without its secrets.
pub(crate) fn visible(name: &DocumentName, content: &[u8]) -> String {
    match is_hidden(name, "") {
        true => HIDDEN.to_owned(),
        false => hide(&String::from_utf8_lossy(content)),
    }
}
