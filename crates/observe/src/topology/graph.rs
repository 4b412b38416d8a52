//! Builds the topology from the figures of a period.

use std::collections::BTreeMap;

use catena_data::QUEUE;
use catena_exporter::{Figures, Instance, Kind, SeriesKey};

use super::{Edge, Node, NodeKind, Summary, Topology};
use crate::history::Bucket;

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
    routes: BTreeMap<&'a str, Figures>,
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

    pub(super) fn finish(self, seconds: f64) -> Topology {
        let summaries = |figures: BTreeMap<&str, Figures>| {
            let figures = figures.into_iter();
            figures
                .map(|(name, it)| (name.to_owned(), Summary::of(&it, seconds)))
                .collect()
        };
        let nodes = self.nodes.into_iter().map(|(name, node)| Node {
            name: name.to_owned(),
            kind: node.kind,
            summary: match node.kind {
                NodeKind::Service => Summary::of(&node.own, seconds),
                _ => Summary::of(&node.of_callers, seconds),
            },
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
