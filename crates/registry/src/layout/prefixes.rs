//! [`Prefixes`]: further places of registrations, which an operator has named.
//!
//! With the prefix `/shop/`, the keys `/shop/stock/ID` and `/shop/stock/v2/ID` are instances of the
//! service `stock`. The list is in the store, so that all processes agree on the names.

use std::collections::BTreeSet;

use catena_client::{
    Kv,
    pb::TxnRequest,
    request::{self, Operation},
};
use serde::{Deserialize, Serialize};
use tonic::Code;

use crate::{Error, Result};

/// Each prefix takes one more watch for each followed service.
const PREFIXES_MAX: usize = 8;

const PREFIX_BYTES_MAX: usize = 256;

/// A change fails only if another change has succeeded in the meantime.
const ATTEMPTS_MAX: usize = 8;

/// The prefixes of a namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Prefixes {
    /// Each ends in a slash.
    pub(crate) prefixes: BTreeSet<String>,
    /// The revision of the last change; 0 if there was none.
    #[serde(skip)]
    pub(crate) revision: i64,
}

impl Prefixes {
    /// The key of the list: the folder of the services' settings, which every role may read.
    pub(crate) fn key(namespace: &str) -> String {
        format!("/registry-service/v1/{namespace}/")
    }

    /// A list that is invalid, or that the user may not read, counts as empty.
    pub(crate) async fn read(kv: &dyn Kv, namespace: &str) -> catena_client::Result<Self> {
        let found = match kv.range(request::get(Self::key(namespace))).await {
            Err(error) if error.code() == Code::PermissionDenied => return Ok(Self::default()),
            found => found?,
        };
        let stored = found.kvs.first().map(|kv| kv.view()).unwrap_or_default();

        let list: Self = serde_json::from_slice(&stored.value).unwrap_or_default();
        Ok(Self {
            prefixes: list.prefixes.into_iter().take(PREFIXES_MAX).collect(),
            revision: stored.mod_revision,
        })
    }

    /// Adds or removes a prefix in the store. Returns whether the list has changed.
    pub(crate) async fn set(
        kv: &dyn Kv,
        namespace: &str,
        prefix: &str,
        is_listed: bool,
    ) -> Result<bool> {
        let prefix = normalise(prefix)?;
        for _ in 0..ATTEMPTS_MAX {
            let mut list = Self::read(kv, namespace).await?;
            let has_changed = if is_listed {
                list.prefixes.insert(prefix.clone())
            } else {
                list.prefixes.remove(&prefix)
            };
            if !has_changed {
                return Ok(false);
            }
            if list.prefixes.len() > PREFIXES_MAX {
                return Err(bad_prefix(&prefix));
            }

            let value = serde_json::to_string(&list).expect("a list of strings is valid JSON");
            let write = TxnRequest {
                compare: vec![request::modified_at(Self::key(namespace), list.revision)],
                success: vec![request::put(Self::key(namespace), value).op()],
                failure: Vec::new(),
            };
            if kv.txn(write).await?.succeeded {
                return Ok(true);
            }
        }

        Err(Error::Store(catena_client::Error::Answer {
            code: Code::Aborted,
            text: "others keep changing the prefixes: try again".to_owned(),
        }))
    }

    /// The service of the keys in a folder, if the folder is below a prefix. The longest prefix counts.
    pub(crate) fn service_in<'a>(&self, folder: &'a str) -> Option<&'a str> {
        self.prefixes.iter().rev().find_map(|prefix| {
            let below = folder.strip_prefix(prefix)?;
            let (service, subfolder) = below.split_once('/').unwrap_or((below, ""));
            is_part_of_service(subfolder).then_some(service)
        })
    }
}

/// Whether a folder within that of a service has instances of the same service. Any other folder
/// belongs to a service with a longer name.
pub(super) fn is_part_of_service(subfolder: &str) -> bool {
    is_version(subfolder) || ["", "latest", "providers"].contains(&subfolder)
}

fn is_version(folder: &str) -> bool {
    let number = folder.trim_start_matches(['v', 'V']);
    number.starts_with(|c: char| c.is_ascii_digit()) && !number.contains('/')
}

/// If the name of a service contains its version, says how a route can reach the next version too.
#[doc(hidden)]
pub fn version_advice(service: &str) -> Option<String> {
    if !service.split(['/', ':']).skip(1).any(is_version) {
        return None;
    }

    let joinable = service
        .rsplit_once('/')
        .filter(|(_, last)| is_version(last));
    Some(
        match joinable.and_then(|(folder, _)| folder.rsplit_once('/')) {
            Some((prefix, name)) => format!(
                "to join all versions, run `catena ctl svc prefix add {prefix}/`, and route to the service {name}"
            ),
            None => "add the next version to `services` before you release it".to_owned(),
        },
    )
}

/// What [`Error::BadName`] calls a prefix.
pub(crate) const PREFIX: &str = "prefix";

fn normalise(text: &str) -> Result<String> {
    let prefix = format!("{}/", text.strip_suffix('/').unwrap_or(text));
    let is_built_in = [
        "/services/",
        "/microservices/",
        "/registry/v1/",
        "/registry-",
    ]
    .iter()
    .any(|own| prefix.starts_with(own));
    let has_bad_character = text.contains(|c: char| c.is_control() || c == '*');

    if text.is_empty() || is_built_in || has_bad_character || prefix.len() > PREFIX_BYTES_MAX {
        return Err(bad_prefix(text));
    }
    Ok(prefix)
}

fn bad_prefix(text: &str) -> Error {
    Error::BadName {
        what: PREFIX,
        name: text.chars().take(PREFIX_BYTES_MAX).collect(),
    }
}
