//! Gray releases: a document for some instances, which is then promoted to all or withdrawn.

use std::collections::BTreeMap;

use bytes::Bytes;
use catena_client::{
    pb::{KeyValue, TxnRequest},
    request::{self, Operation},
};

use super::{
    Attributes, Change, ConfigCenter, ExpectedVersion,
    conditions::Conditions,
    config_center::{CurrentDocument, StoredState, not_found, parse_by_name, retry_compacted},
    edit::NewContent,
    parsers::{NewVersion, Proposal},
    publish::{ATTEMPTS_MAX, PUBLISHED_BYTES_MAX, TxnPart, conflict, expects, unchanged},
};
use crate::{DocumentName, Error, GrayRule, Meta, Result, documents::KeyKind, error::check_limit};

/// The most gray rules of one document. Each process keeps all of them in memory.
const RULES_MAX: usize = 16;

impl ConfigCenter {
    /// Sets a gray rule, which gives its document to the instances that match. Replaces a rule of
    /// the same name.
    ///
    /// The document must exist, and the rule's content must satisfy the same checks as a
    /// publication.
    pub async fn set_gray_rule(
        &self,
        name: &DocumentName,
        rule: &str,
        gray: &GrayRule,
    ) -> Result<()> {
        gray.check(rule)?;
        self.check_writable(name.app().ns()).await?;
        let key = name.gray_key(rule)?;

        // Cannot fail: a rule has only strings and numbers.
        let value = serde_json::to_vec(gray).map_err(|_never| Error::Closed)?;
        check_limit("bytes in a gray rule", value.len(), PUBLISHED_BYTES_MAX)?;

        for _ in 0..ATTEMPTS_MAX {
            let (stored, _) = self.read(name).await?;
            self.check_gray_content(name, gray, &stored).await?;
            let rules = self.gray_rules(name).await?;
            let others = rules.keys().filter(|other| *other != rule).count();
            check_limit("gray rules of a document", others + 1, RULES_MAX)?;

            let txn = TxnRequest {
                compare: vec![
                    // Without its document, the rule would apply to a later document of this name.
                    unchanged(name, KeyKind::Document, &stored.content),
                    unchanged(name, KeyKind::Schema, &stored.schema),
                ],
                success: vec![request::put(key.clone(), value.clone()).op()],
                failure: Vec::new(),
            };

            if self.kv.txn(txn).await?.succeeded {
                return Ok(());
            }
        }

        let (stored, _) = self.read(name).await?;
        Err(conflict(name, &stored))
    }

    /// The gray rules of a document, by name.
    pub async fn gray_rules(&self, name: &DocumentName) -> Result<BTreeMap<String, GrayRule>> {
        let prefix = name.prefix(KeyKind::Gray);
        let response = self.kv.range(request::get_prefix(prefix.clone())).await?;
        Ok(parse_by_name(&response, prefix.len(), |value| {
            serde_json::from_slice(value).ok()
        }))
    }

    /// A document with its attributes and its gray rules, all as of one revision.
    #[doc(hidden)]
    pub async fn get_with_gray_rules(
        &self,
        name: &DocumentName,
    ) -> Result<(CurrentDocument, Attributes, BTreeMap<String, GrayRule>)> {
        retry_compacted(|| async {
            let (current, attributes) = self.try_get(name).await?;
            let range = request::get_prefix(name.prefix(KeyKind::Gray));
            let prefix_length = range.key.len();
            let response = self.range_at(range, current.read_at).await?;
            let rules = parse_by_name(&response, prefix_length, |value| {
                serde_json::from_slice(value).ok()
            });
            Ok((current, attributes, rules))
        })
        .await
    }

    /// The names of the gray rules that were set before a revision, as far as they can be read.
    pub(super) async fn gray_rules_before(
        &self,
        name: &DocumentName,
        revision: i64,
    ) -> Vec<String> {
        let prefix = name.prefix(KeyKind::Gray);
        let Ok(mut response) = self.kv.range(request::get_prefix(prefix.clone())).await else {
            return Vec::new();
        };
        response.kvs.retain(|kv| kv.view().mod_revision < revision);
        parse_by_name(&response, prefix.len(), |_| Some(()))
            .into_keys()
            .collect()
    }

    /// A gray rule of a document; `None` if it does not exist.
    pub async fn gray_rule(&self, name: &DocumentName, rule: &str) -> Result<Option<GrayRule>> {
        let response = self.kv.range(request::get(name.gray_key(rule)?)).await?;
        let found = response.kvs.first().map(KeyValue::view);
        Ok(found.and_then(|kv| serde_json::from_slice(&kv.value).ok()))
    }

    /// Publishes a rule's document to all instances, and deletes the rule in the same transaction.
    pub async fn promote(
        &self,
        name: &DocumentName,
        rule: &str,
        author: &str,
        expected: ExpectedVersion,
    ) -> Result<Meta> {
        let key = name.gray_key(rule)?;
        let response = self.kv.range(request::get(key.clone())).await?;
        let kv = response.kvs.first().map(KeyValue::view);
        let kv = kv.ok_or_else(|| rule_not_found(name, rule))?;
        let gray: GrayRule = serde_json::from_slice(&kv.value)
            .map_err(|_may_quote_content| rule_not_found(name, rule))?;

        if expected == ExpectedVersion::Any && self.has_parser(name) {
            let (stored, _) = self.read(name).await?;
            if stored
                .content
                .is_some_and(|it| it.mod_revision > kv.mod_revision)
            {
                let message = format!(
                    "has changed since the rule {rule} was set, and the promotion would undo that: set the rule again"
                );
                return Err(Error::explained("", message));
            }
        }

        let change = Change {
            author: author.to_owned(),
            comment: format!("promote {rule}"),
            ..gray.into()
        };

        let delete_rule = TxnPart {
            was_published: true,
            compare: vec![request::modified_at(key.clone(), kv.mod_revision)],
            operations: vec![request::delete(key).op()],
        };
        self.publish_with(name, change, &expects(expected), delete_rule)
            .await
    }

    /// Deletes a gray rule. Its instances return to the document that all other instances use.
    pub async fn remove_gray_rule(&self, name: &DocumentName, rule: &str) -> Result<()> {
        self.check_writable(name.app().ns()).await?;
        let deleted = self
            .kv
            .delete_range(request::delete(name.gray_key(rule)?))
            .await?;
        match deleted.deleted {
            0 => Err(rule_not_found(name, rule)),
            _ => Ok(()),
        }
    }

    /// Checks the content of a rule like a publication of the document.
    async fn check_gray_content(
        &self,
        name: &DocumentName,
        gray: &GrayRule,
        stored: &StoredState,
    ) -> Result<()> {
        let current = stored.content.as_ref().ok_or_else(|| not_found(name))?;
        let format = gray
            .format
            .unwrap_or_else(|| stored.meta_or_default(name, &current.value).format);
        let new = NewContent {
            bytes: Bytes::from(gray.content.clone()),
            format: Some(format),
            was_published: false,
        };
        self.check_document(name, stored, stored.schema_bytes(), format, &new)?;

        let proposal = Proposal::of(NewVersion::gray(name, format, &new.bytes));
        self.check_together(&proposal, &mut Conditions::default())
            .await?;
        Ok(())
    }
}

impl From<GrayRule> for Change {
    fn from(gray: GrayRule) -> Self {
        Self {
            content: gray.content.into(),
            format: gray.format,
            ..Self::default()
        }
    }
}

fn rule_not_found(name: &DocumentName, rule: &str) -> Error {
    Error::Absent {
        what: "gray rule",
        name: format!("{name} {rule}"),
    }
}
