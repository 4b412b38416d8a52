//! [`Record`]: what the store remembers of a folder.
//!
//! Records are below the root of the history, so that backups, the mirror of regions and the roles of
//! publishers cover them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The start of the keys of a namespace's records. No name of an application contains `!`.
pub fn records_prefix(namespace: &str) -> String {
    format!("/config-history/v1/{namespace}/!folders/")
}

/// The value of a record's key, as JSON. Documents are named `{application}/{document}`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    /// The number of the last apply that has changed a document.
    pub(super) number: u64,
    /// The id of the folder's last transaction.
    pub(super) publication: String,
    /// The author of that transaction, for display.
    pub(super) author: String,
    /// The documents that the folder owns.
    pub(super) documents: BTreeSet<String>,
    /// Those of them whose schema the folder has applied.
    pub(super) schemas: BTreeSet<String>,
    /// `None` after an undo.
    pub(super) last: Option<LastApply>,
}

/// How to undo an apply.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct LastApply {
    pub(super) contents: BTreeMap<String, Step>,
    pub(super) schemas: BTreeMap<String, Step>,
    /// The earlier claim for each document whose claim has changed.
    pub(super) claims: BTreeMap<String, Option<Claim>>,
}

/// What an apply has done with a content or a schema.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Step {
    pub(super) before: Earlier,
    /// The SHA-256 digest afterwards; `None` for a deletion.
    pub(super) after: Option<String>,
}

/// Where the replaced bytes are.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Earlier {
    /// There were none.
    Absent,
    /// In this version of the history.
    Version(u64),
    /// At the document's `replaced_key`.
    Saved,
}

/// The ownership of a document.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Claim {
    pub(super) folder: String,
    pub(super) has_schema: bool,
}

/// The claims of all folders, by document.
pub(super) type Claims = BTreeMap<String, Claim>;

pub(super) fn claims_of(records: &BTreeMap<String, Record>) -> Claims {
    let mut claims = Claims::new();
    for (folder, record) in records {
        for document in &record.documents {
            let claim = Claim {
                folder: folder.clone(),
                has_schema: record.schemas.contains(document),
            };
            claims.insert(document.clone(), claim);
        }
    }
    claims
}

/// Gives each record the documents that it has in these claims.
pub(super) fn set_claims(records: &mut BTreeMap<String, Record>, claims: &Claims) {
    for record in records.values_mut() {
        record.documents.clear();
        record.schemas.clear();
    }
    for (document, claim) in claims {
        let record = records.entry(claim.folder.clone()).or_default();
        record.documents.insert(document.clone());
        if claim.has_schema {
            record.schemas.insert(document.clone());
        }
    }
}
