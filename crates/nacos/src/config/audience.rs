//! Publications for some clients only. Each is a gray rule of the document.
//!
//! | Nacos | gray rule |
//! |---|---|
//! | beta: header `betaIps` | `nacos:beta`, whose ids are the clients' addresses |
//! | parameter `tag` | `nacos:tag:{tag}` |

use std::collections::BTreeMap;

use catena_config::GrayMatch;

use super::client::parse_address;
use crate::{
    error::{ApiError, Result},
    params::{Params, refused},
};

/// The rule of beta publications.
pub(super) const BETA_RULE: &str = "nacos:beta";

/// The label in rules of tagged publications. Instances of services do not have it.
const TAG_LABEL: &str = "nacos-tag";

pub(super) fn tag_rule(tag: &str) -> String {
    format!("nacos:tag:{tag}")
}

/// The clients that a publication or a deletion is for.
#[derive(Debug, PartialEq)]
pub(crate) enum Audience {
    All,
    /// Clients with these addresses.
    Beta(Vec<String>),
    /// Clients that send this tag.
    Tag(String),
}

impl Audience {
    pub(super) fn parse(params: &mut Params) -> Result<Self> {
        Self::new(params.condition("betaIps")?, params.take_optional("tag"))
    }

    pub(crate) fn new(addresses: Option<String>, tag: Option<String>) -> Result<Self> {
        match (addresses, tag) {
            (None, None) => Ok(Self::All),
            (None, Some(tag)) => Ok(Self::Tag(tag)),
            (Some(addresses), None) => Ok(Self::Beta(parse_addresses(&addresses)?)),
            (Some(_), Some(_)) => Err(refused("tag", "cannot be combined with betaIps")),
        }
    }

    /// The name and the instances of the gray rule; `None` for the document of all clients.
    pub(crate) fn into_rule(self) -> Option<(String, GrayMatch)> {
        let mut matches = GrayMatch::default();
        let rule = match self {
            Self::All => return None,
            Self::Beta(addresses) => {
                matches.ids = addresses;
                BETA_RULE.to_owned()
            }
            Self::Tag(tag) => {
                let rule = tag_rule(&tag);
                matches.labels = BTreeMap::from([(TAG_LABEL.to_owned(), tag)]);
                rule
            }
        };
        Some((rule, matches))
    }
}

/// Parses addresses that are separated by commas.
fn parse_addresses(list: &str) -> Result<Vec<String>> {
    let addresses = list.split(',').filter(|address| !address.trim().is_empty());
    let addresses: Option<Vec<_>> = addresses
        .map(|address| Some(parse_address(address)?.to_string()))
        .collect();
    addresses
        .filter(|addresses| !addresses.is_empty())
        .ok_or_else(|| refused("betaIps", "must be IP addresses, separated by commas"))
}

/// Converts the error that something does not exist to `None`.
pub(super) fn optional<T>(
    result: std::result::Result<T, catena_config::Error>,
) -> Result<Option<T>> {
    match result {
        Ok(found) => Ok(Some(found)),
        Err(catena_config::Error::Absent { .. }) => Ok(None),
        Err(error) => Err(ApiError::from(error)),
    }
}
