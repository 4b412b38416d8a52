//! Publications for some clients only. Each is a gray rule of the document.
//!
//! | Nacos | gray rule |
//! |---|---|
//! | beta: header `betaIps` | `nacos:beta`, whose ids are the clients' addresses |
//! | parameter `tag` | `nacos:tag:{tag}` |

use std::collections::BTreeMap;

use bytes::Bytes;
use catena_config::{DocumentName, DocumentVersion, Format, GrayMatch, GrayRule};

use super::{
    client::{Client, parse_address},
    router::Nacos,
};
use crate::{
    error::{ApiError, Result},
    params::{Params, refused},
};

/// The rule of beta publications.
pub(super) const BETA_RULE: &str = "nacos:beta";

/// The label in rules of tagged publications. Instances of services do not have it.
const TAG_LABEL: &str = "nacos-tag";

fn tag_rule(tag: &str) -> String {
    format!("nacos:tag:{tag}")
}

/// The clients that a publication or a deletion is for.
#[derive(Debug, PartialEq)]
pub(super) enum Audience {
    All,
    /// Clients with these addresses.
    Beta(Vec<String>),
    /// Clients that send this tag.
    Tag(String),
}

impl Audience {
    pub(super) fn parse(params: &mut Params) -> Result<Self> {
        match (params.condition("betaIps")?, params.take_optional("tag")) {
            (None, None) => Ok(Self::All),
            (None, Some(tag)) => Ok(Self::Tag(tag)),
            (Some(addresses), None) => Ok(Self::Beta(parse_addresses(&addresses)?)),
            (Some(_), Some(_)) => Err(refused("tag", "cannot be combined with betaIps")),
        }
    }

    /// The name and the instances of the gray rule; `None` for the document of all clients.
    pub(super) fn into_rule(self) -> Option<(String, GrayMatch)> {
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

/// The version of a document that a client gets.
pub(super) struct ClientVersion {
    pub(super) content: Bytes,
    pub(super) format: Format,
    /// Time of publication, in milliseconds since 1970; 0 if unknown.
    pub(super) at_ms: u64,
    /// The clients that get this version.
    pub(super) audience: Audience,
}

impl Nacos {
    /// The version of a document for a client; `None` if there is none.
    ///
    /// If `tag` is given, only the version for this tag is read. Otherwise it is the version for
    /// the client's own tag or, if there is none, the version for all clients. As in Nacos, beta
    /// publications take precedence.
    pub(super) async fn read(
        &self,
        name: &DocumentName,
        client: &Client,
        tag: Option<&str>,
    ) -> Result<Option<ClientVersion>> {
        // The rule is read first. If it is promoted before the document is read, the client gets the
        // same content either way.
        let gray = self.gray_version(name, client, tag).await?;
        let Some(current) = optional(self.center.get(name).await)? else {
            return Ok(None);
        };
        let DocumentVersion { meta, content } = current.revision;
        Ok(match gray {
            Some((audience, gray)) => Some(ClientVersion {
                content: gray.content.into(),
                format: gray.format.unwrap_or(meta.format),
                at_ms: 0,
                audience,
            }),
            None if tag.is_some() => None,
            None => Some(ClientVersion {
                content,
                format: meta.format,
                at_ms: meta.at_ms,
                audience: Audience::All,
            }),
        })
    }

    /// The gray rule that applies to a client.
    async fn gray_version(
        &self,
        name: &DocumentName,
        client: &Client,
        tag: Option<&str>,
    ) -> Result<Option<(Audience, GrayRule)>> {
        if let Some(address) = client.address {
            let address = address.to_string();
            let beta = self.center.gray_rule(name, BETA_RULE).await?;
            if let Some(beta) = beta.filter(|beta| beta.matches.ids.contains(&address)) {
                return Ok(Some((Audience::Beta(vec![address]), beta)));
            }
        }
        let Some(tag) = tag.or(client.tag.as_deref()) else {
            return Ok(None);
        };
        let tagged = match self.center.gray_rule(name, &tag_rule(tag)).await {
            // No version can have such a tag. As in Nacos, it is the same as an unknown one.
            Err(catena_config::Error::BadName { .. }) => None,
            tagged => tagged?,
        };
        Ok(tagged.map(|tagged| (Audience::Tag(tag.to_owned()), tagged)))
    }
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
