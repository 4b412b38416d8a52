//! The services of a namespace, with the names that their clients have written. Built-in services are left
//! out: Spring Cloud Gateway opens a route to each listed service.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use catena_app::module::built_in;
use catena_client::request;
use catena_registry::Discovery;
use serde::Deserialize;
use serde_json::Value;

use super::{
    names::{Api, NAME_LABEL, SEPARATOR, group_prefix, or_default_group},
    router::Naming,
    store::namespace_prefix,
};
use crate::{error::Result, groups::RESERVED_PREFIX, page::Page, params::refused};

#[derive(Deserialize)]
struct StoredInstance {
    service: String,
    #[serde(default)]
    metadata: BTreeMap<String, String>,
}

/// The instances of a service in the native layout, by who has registered them.
#[derive(Clone, Copy, Default)]
struct Counts {
    nacos: usize,
    built_in: usize,
    other: usize,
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
        let all = self.service_names(namespace).await?;
        let names = all
            .iter()
            .filter_map(|name| match name.split_once(SEPARATOR) {
                Some((group, name)) => is_group(group).then_some(name),
                None => name.strip_prefix(&prefix),
            });
        let names = Vec::from_iter(BTreeSet::from_iter(names.map(str::to_owned)));
        Ok((names.len(), page.of(&names).to_vec()))
    }

    /// `GROUP@@NAME` for the services of Nacos' clients, and the name in the registry for the others.
    pub(super) async fn service_names(&self, namespace: &str) -> Result<BTreeSet<String>> {
        let mut names = BTreeSet::from_iter(self.defined_names(namespace).await?);
        let services = self.registry(namespace)?.services().await?;
        let mut counts = HashMap::<String, Counts>::new();
        for pair in self
            .app
            .kv()
            .range(request::get_prefix(namespace_prefix(namespace)))
            .await?
            .kvs
        {
            if let Ok(StoredInstance {
                service,
                mut metadata,
            }) = serde_json::from_slice(&pair.value())
            {
                let counts = counts.entry(service).or_default();
                match metadata.remove(NAME_LABEL) {
                    Some(name) => {
                        counts.nacos += 1;
                        names.insert(name);
                    }
                    None if metadata.contains_key(built_in::LABEL) => counts.built_in += 1,
                    None => counts.other += 1,
                }
            }
        }

        for service in services
            .iter()
            .filter(|it| !it.name.as_str().starts_with(RESERVED_PREFIX))
        {
            let own = counts
                .get(service.name.as_str())
                .copied()
                .unwrap_or_default();
            // `keys` also counts the other layouts, in which built-in services have copies.
            if own.other > 0 || (own.built_in == 0 && service.keys > own.nacos) {
                names.insert(service.name.to_string());
            }
        }
        Ok(names)
    }
}
