//! Builds the topology from the figures of a period.

use std::collections::BTreeMap;

use catena_data::QUEUE;
use catena_exporter::{Figures, Instance, Kind, SeriesKey};

use super::{Edge, Node, NodeKind, Summary, Topology};
use crate::{directory::Directory, history::Bucket};

/// Adds up series by node and by edge.
#[derive(Default)]
pub(super) struct Graph<'a> {
    nodes: BTreeMap<&'a str, NodeFigures<'a>>,
    /// By their ends, and whether they are asynchronous.
    edges: BTreeMap<(&'a str, &'a str, bool), Figures>,
}

#[derive(Default)]
struct NodeFigures<'a> {
    kind: NodeKind,
    own: Figures,
    of_callers: Figures,
    instances: BTreeMap<&'a str, Figures>,
    /// The instances as their callers measure them.
    called: BTreeMap<&'a str, Figures>,
    routes: BTreeMap<&'a str, Figures>,
}

impl NodeFigures<'_> {
    /// Takes the figures of the callers for the instances that have none of their own.
    fn complete(&mut self) {
        let is_known =
            |(id, own): (&&str, &Figures)| own.count == 0 || self.called.contains_key(*id);
        // Otherwise, the node's own figures may have the same requests under another id.
        let are_ids_known = self.instances.iter().all(is_known);
        let has_own = self.own.count > 0;

        for (id, figures) in &self.called {
            let own = self.instances.entry(id).or_default();
            if own.count == 0 {
                own.add(figures);
                if are_ids_known {
                    self.own.add(figures);
                }
            }
            add_missed_failures(own, figures);
        }

        if !has_own {
            self.own = self.of_callers.clone();
        }
        add_missed_failures(&mut self.own, &self.of_callers);
    }
}

/// A service misses failures that it does not sample, or that end it before it reports. Its callers count all.
fn add_missed_failures(own: &mut Figures, of_callers: &Figures) {
    if of_callers.errors > own.errors {
        own.errors = of_callers.errors;
        own.count = own.count.max(of_callers.count);
    }
}

impl<'a> Graph<'a> {
    /// Adds an instance that runs, even if it has no requests.
    pub(super) fn add_instance(&mut self, instance: &'a Instance) {
        let node = self.service(&instance.service);
        node.instances.entry(&instance.id).or_default();
    }

    /// Adds the edges of a series, without figures.
    pub(super) fn add_idle(&mut self, key: &'a SeriesKey) {
        self.add_edges(key, &Figures::default());
    }

    pub(super) fn add_bucket(&mut self, bucket: &'a Bucket) {
        for (key, figures) in &bucket.series {
            self.add_edges(key, figures);
            if matches!(key.kind, Kind::Request | Kind::Consume) {
                let node = self.service(&key.service);
                node.own.add(figures);
                node.instances
                    .entry(&key.instance)
                    .or_default()
                    .add(figures);
                node.routes.entry(&key.detail).or_default().add(figures);
            }
        }
    }

    fn add_edges(&mut self, key: &'a SeriesKey, figures: &Figures) {
        let (service, peer) = (&*key.service, &*key.peer);
        self.service(service);

        let kind = match key.kind {
            Kind::Request => return,
            Kind::Consume => {
                self.nodes.entry(QUEUE).or_default().kind = NodeKind::Queue;
                return self.edge((QUEUE, service, false), figures);
            }
            Kind::Wait if peer.is_empty() => return,
            Kind::Wait => {
                self.service(peer);
                return self.edge((peer, service, true), figures);
            }
            Kind::Call => NodeKind::External,
            Kind::Database => NodeKind::Database,
            Kind::Cache => NodeKind::Cache,
            Kind::Publish => NodeKind::Queue,
        };

        let node = self.nodes.entry(peer).or_default();
        if node.kind == NodeKind::External {
            node.kind = kind;
        }
        node.of_callers.add(figures);
        if key.kind == Kind::Call && !key.detail.is_empty() && figures.count > 0 {
            node.called.entry(&key.detail).or_default().add(figures);
        }
        self.edge((service, peer, false), figures);
    }

    fn service(&mut self, name: &'a str) -> &mut NodeFigures<'a> {
        let node = self.nodes.entry(name).or_default();
        node.kind = NodeKind::Service;
        node
    }

    fn edge(&mut self, ends: (&'a str, &'a str, bool), figures: &Figures) {
        self.edges.entry(ends).or_default().add(figures);
    }

    pub(super) fn finish(mut self, seconds: f64, directory: &Directory) -> Topology {
        for (name, node) in &mut self.nodes {
            if node.kind == NodeKind::External && directory.has_service(name) {
                node.kind = NodeKind::Service;
            }
            node.complete();
        }

        let summaries = |figures: BTreeMap<&str, Figures>| {
            let figures = figures.into_iter();
            figures
                .map(|(name, it)| (name.to_owned(), Summary::of(&it, seconds)))
                .collect()
        };

        let nodes = self.nodes.into_iter().map(|(name, node)| Node {
            name: name.to_owned(),
            kind: node.kind,
            summary: Summary::of(&node.own, seconds),
            instances: summaries(node.instances),
            routes: summaries(node.routes),
        });

        let edges = self
            .edges
            .into_iter()
            .map(|((from, to, is_async), figures)| Edge {
                from: from.to_owned(),
                to: to.to_owned(),
                is_async,
                summary: Summary::of(&figures, seconds),
            });

        Topology {
            seconds,
            nodes: nodes.collect(),
            edges: edges.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::Registered;

    #[test]
    fn service_has_the_failures_that_only_its_callers_see() {
        let figures = |count, errors| Figures {
            count,
            errors,
            ..Figures::default()
        };
        let mut node = NodeFigures {
            own: figures(10, 0),
            of_callers: figures(40, 10),
            ..NodeFigures::default()
        };
        node.complete();
        assert_eq!(node.own.error_ratio(), 0.25);
    }

    #[test]
    fn callers_give_the_figures_of_instances_that_have_none() {
        let mut bucket = Bucket::default();
        for (names, kind, count) in [
            (["gateway", "1", "shop", "1"], Kind::Call, 10),
            (["gateway", "1", "shop", "2"], Kind::Call, 20),
            (["shop", "2", "", "GET /"], Kind::Request, 21),
            (["gateway", "1", "stock", "1"], Kind::Call, 5),
            (["gateway", "1", "stock", ""], Kind::Call, 2),
        ] {
            let [service, instance, peer, detail] = names.map(str::to_owned);
            let key = SeriesKey {
                service,
                instance,
                kind,
                peer,
                detail,
            };

            bucket.add(
                &key.into(),
                &Figures {
                    count,
                    ..Figures::default()
                },
            );
        }

        let (mut graph, directory) = (Graph::default(), Directory::default());
        directory.update([Registered::at("stock", "1", "a:1")].into_iter(), 0);
        graph.add_bucket(&bucket);

        let counts = graph.finish(1.0, &directory).nodes.into_iter().map(|node| {
            assert_eq!(node.kind, NodeKind::Service);
            let instances = node.instances.values().map(|it| it.count);
            (node.summary.count, Vec::from_iter(instances))
        });
        assert_eq!(
            Vec::from_iter(counts),
            [(0, vec![]), (31, vec![10, 21]), (7, vec![5])]
        );
    }
}
