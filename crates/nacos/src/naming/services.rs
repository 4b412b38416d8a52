//! The services of a group, with the names that their clients have written.

use std::collections::{BTreeSet, HashMap};

use catena_client::request;
use catena_registry::Discovery;
use serde::Deserialize;
use serde_json::Value;

use super::{
    names::{Api, SEPARATOR, group_prefix, or_default_group},
    router::Naming,
    store::namespace_prefix,
};
use crate::{error::Result, params::refused};

/// A part of a list.
#[derive(Clone, Copy)]
pub(crate) struct Page {
    /// The first page is 1.
    pub(crate) number: Option<usize>,
    pub(crate) size: Option<usize>,
}

/// The part of a stored instance that has the name of its service.
#[derive(Deserialize)]
struct StoredInstance {
    service: String,
    metadata: Labels,
}

#[derive(Deserialize)]
struct Labels {
    #[serde(rename = "nacos.service")]
    grouped_name: String,
}

/// Fails if a request has a selector that selects something.
pub(crate) fn check_selector(selector: Option<&str>) -> Result<()> {
    let selects_all = |text| serde_json::from_str(text).is_ok_and(|it: Value| it["type"] == "none");
    match selector.is_none_or(selects_all) {
        true => Ok(()),
        false => Err(refused("selector", "is not supported here")),
    }
}

impl Naming {
    /// The number of services in a group, and the names on a page.
    pub(crate) async fn services(
        &self,
        namespace: &str,
        group: &str,
        api: Api,
        page: Page,
    ) -> Result<(usize, Vec<String>)> {
        let (group, prefix) = (or_default_group(group), group_prefix(group));
        let is_group = |other: &str| match api {
            Api::Http => other.eq_ignore_ascii_case(group),
            Api::Grpc => other == group,
        };
        let services = self.registry(namespace)?.services().await?;
        let spellings = self.spellings(namespace).await?;
        let mut names = BTreeSet::new();
        for service in services.iter().filter(|service| service.keys > 0) {
            let written = spellings.get(service.name.as_str());
            let written = written.map_or(&[][..], Vec::as_slice);
            let in_group = written.iter().filter_map(|grouped_name| {
                let (group, name) = grouped_name.split_once(SEPARATOR)?;
                is_group(group).then_some(name)
            });
            let in_group: Vec<_> = in_group.collect();
            // Over HTTP, a client finds any instance under its name in the registry.
            if service.keys > written.len() || (api == Api::Http && in_group.is_empty()) {
                names.extend(service.name.as_str().strip_prefix(&prefix));
            }
            names.extend(in_group);
        }
        let size = page.size.unwrap_or(usize::MAX);
        let earlier = page
            .number
            .unwrap_or(1)
            .saturating_sub(1)
            .saturating_mul(size);
        let page = names.iter().skip(earlier).take(size);
        Ok((names.len(), page.map(|name| (*name).to_owned()).collect()))
    }

    /// `GROUP@@NAME` of each instance that a client of Nacos has registered, by service.
    async fn spellings(&self, namespace: &str) -> Result<HashMap<String, Vec<String>>> {
        let keys = request::get_prefix(namespace_prefix(namespace));
        let mut spellings: HashMap<_, Vec<_>> = HashMap::new();
        for kv in self.app.kv().range(keys).await?.kvs {
            if let Ok(StoredInstance { service, metadata }) =
                serde_json::from_slice(&kv.view().value)
            {
                spellings
                    .entry(service)
                    .or_default()
                    .push(metadata.grouped_name);
            }
        }
        Ok(spellings)
    }
}
