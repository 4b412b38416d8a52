//! [`Split`]: how a document divides the calls to a service. `docs/services/canary.md` describes the settings.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use catena_config::SHARED;
use catena_middleware::Result;
use catena_registry::{Instance, ServiceName};
use serde_json::Value;

use super::{
    document::Current,
    routes::{Entry, GATEWAY, ROUTES, Rule, list, lists_in, pointer_step},
    values::Values,
};
use crate::language::t;

/// The registered instances, by service.
pub(crate) type Instances = BTreeMap<String, Arc<[Arc<Instance>]>>;

/// The list `split` in `upstreams`, or `services` of a route.
pub(crate) struct Split<'a> {
    pub(crate) document: &'a Current,
    /// A JSON pointer to the list.
    pub(crate) pointer: String,
    /// The route and its conditions, if it is that of a route.
    pub(crate) route: Option<String>,
    /// An empty list cancels the split of a weaker place.
    pub(crate) entries: Vec<Entry>,
}

/// The JSON pointer to the split of a service in `upstreams`.
pub(crate) fn upstreams_pointer(service: &str) -> String {
    format!("/upstreams/{}/split", pointer_step(service))
}

impl<'a> Split<'a> {
    /// The splits of a service, without those that a stronger document of the same callers replaces.
    pub(crate) fn all(documents: &'a [Current], service: &str) -> Vec<Self> {
        let (mut splits, mut seen) = (Vec::new(), BTreeSet::new());
        for document in documents.iter().rev() {
            let (tree, app) = (document.tree(), document.name.app().app());
            let own = upstreams_pointer(service);
            let mut places = vec![(app, own.clone())];
            if app == SHARED || app.split('@').next() == Some(GATEWAY) {
                let gateways = if app == SHARED { GATEWAY } else { app };
                places.push((gateways, format!("/{GATEWAY}{own}")));
                places.extend(
                    lists_in(&tree, ROUTES)
                        .into_iter()
                        .map(|routes| (gateways, routes)),
                );
            }

            for (callers, pointer) in places {
                if tree.pointer(&pointer).is_none() || !seen.insert((callers, pointer.clone())) {
                    continue;
                }
                match pointer.ends_with("/routes") {
                    true => splits.extend(Self::of_routes(document, &tree, &pointer, service)),
                    false => splits.push(Self::of_upstreams(document, &tree, pointer, service)),
                }
            }
        }
        splits.sort_by_key(|it| (it.route.is_some(), it.document.name.app().app() != SHARED));
        splits
    }

    pub(crate) fn of_upstreams(
        document: &'a Current,
        tree: &Value,
        pointer: String,
        service: &str,
    ) -> Self {
        let entries = list(tree, &pointer).iter();
        Self {
            document,
            entries: entries.map(|it| Entry::of(it, service)).collect(),
            pointer,
            route: None,
        }
    }

    fn of_routes(document: &'a Current, tree: &Value, pointer: &str, service: &str) -> Vec<Self> {
        let routes = Rule::all(tree, pointer).into_iter().enumerate();
        let splits = routes.map(|(index, route)| Self {
            document,
            pointer: format!("{pointer}/{index}/services"),
            route: Some([vec![route.name()], route.conditions()].concat().join(", ")),
            entries: route.services(),
        });
        let divides = |it: &Self| it.entries.iter().any(|entry| it.is_adjustable(entry));
        let has_service = |it: &Self| it.entries.iter().any(|entry| entry.service == service);
        splits.filter(|it| divides(it) && has_service(it)).collect()
    }

    /// Whether it is the split for all callers.
    pub(crate) fn is_shared(&self) -> bool {
        self.document.name.app().app() == SHARED && self.pointer.starts_with("/upstreams/")
    }

    /// Whether an entry can be a canary, rather than the rest of the only service.
    pub(crate) fn is_adjustable(&self, entry: &Entry) -> bool {
        entry.selects() || self.entries.iter().any(|it| it.service != entry.service)
    }

    /// The weights; `None` if one is a placeholder.
    pub(crate) fn weights(&self) -> Option<Vec<u64>> {
        self.entries.iter().map(|it| it.weight).collect()
    }

    pub(crate) fn title(&self, entry: &Entry) -> String {
        let has_others = self
            .entries
            .iter()
            .any(|it| it.service == entry.service && it.selects());
        match has_others && !entry.selects() {
            true => entry.title() + t(", all others", "，其余实例"),
            false => entry.title(),
        }
    }

    /// How many instances of an entry take calls.
    pub(crate) fn callable(&self, entry: &Entry, instances: &Instances) -> usize {
        let members = self.members(entry, instances);
        members.iter().filter(|it| it.is_callable()).count()
    }

    /// The instances that get the calls of an entry.
    pub(crate) fn members<'b>(&self, entry: &Entry, instances: &'b Instances) -> Vec<&'b Instance> {
        let is_taken = |instance: &Instance| {
            let mut others = self.entries.iter().filter(|it| it.service == entry.service);
            others.any(|it| it.selects() && it.selector.matches(instance))
        };
        let is_member = |it: &&Instance| match entry.selects() {
            true => entry.selector.matches(it),
            false => !is_taken(it),
        };
        let all = instances
            .get(&entry.service)
            .into_iter()
            .flat_map(|it| it.iter());
        all.map(|it| &**it).filter(is_member).collect()
    }
}

impl Values<'_> {
    /// The instances of a service, and of the other services in its splits.
    pub(crate) async fn instances_in(
        self,
        service: &str,
        splits: &[Split<'_>],
    ) -> Result<Instances> {
        let mut names = BTreeSet::from([service]);
        for split in splits {
            names.extend(split.entries.iter().map(|it| &*it.service));
        }
        let mut instances = Instances::new();
        // A name can be a placeholder.
        for name in names {
            if ServiceName::lenient(name).is_ok() {
                instances.insert(name.to_owned(), self.store.stored_instances(name).await?);
            }
        }
        Ok(instances)
    }
}
