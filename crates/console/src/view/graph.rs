//! The topology as SVG.
//!
//! A database or cache of a single service is a small label below that service. Edges of one kind in
//! both directions share a line.

use std::collections::BTreeMap;

use catena_collector::topology::{Edge, Node, NodeKind, Summary, Topology};
use maud::{Html, html};

use super::{is_failing, layers::Layers, millis, notice, percent, rate, shorten};
use crate::{language::t, params::link_to};

/// Larger graphs show their busiest nodes. The table has all edges.
const NODES_MAX: usize = 60;
const LINES_MAX: usize = 200;

const WIDTH: f64 = 200.0;
const HEIGHT: f64 = 54.0;
const LABEL_HEIGHT: f64 = 22.0;
const COLUMN_STEP: f64 = 340.0;

/// The space for the figures of the line that has the focus.
const TOP: f64 = 26.0;
const MARGIN: f64 = 8.0;

struct Tile<'a> {
    node: &'a Node,
    /// The edges to its own databases and caches.
    labels: Vec<&'a Edge>,
}

/// The edges of one kind between two tiles.
struct Line<'a> {
    ends: (usize, usize),
    edges: Vec<&'a Edge>,
}

pub(crate) fn graph(topology: &Topology) -> Html {
    let mut tiles = tiles(topology);
    let is_cut = tiles.len() > NODES_MAX;
    if is_cut {
        tiles.sort_by_key(|tile| std::cmp::Reverse(tile.node.summary.count));
        tiles.truncate(NODES_MAX);
    }

    let lines = lines(topology, &tiles);
    let heights = tiles
        .iter()
        .map(|tile| HEIGHT + LABEL_HEIGHT * tile.labels.len() as f64);
    let ends = Vec::from_iter(lines.iter().map(|line| line.ends));
    let layers = Layers::new(&Vec::from_iter(heights), &ends);
    let width = (left(layers.columns.saturating_sub(1)) + WIDTH + MARGIN).max(900.0);

    let height = (TOP + layers.height).ceil();
    html! {
        @if is_cut || lines.len() == LINES_MAX { (notice(t("The graph shows only a part. The table has all edges.", "图中只显示了一部分，表格包含所有连线。"))) }
        svg.graph viewBox={ "0 0 " (width) " " (height) } width=(width) height=(height) role="group" aria-label=(t("Topology", "拓扑")) {
            defs {
                marker #arrow viewBox="0 0 8 8" refX="8" refY="4" markerWidth="8" markerHeight="8" markerUnits="userSpaceOnUse" orient="auto-start-reverse" {
                    path d="M0 0.5L8 4L0 7.5z" {}
                }
            }
            @for (index, line) in lines.iter().enumerate() { (draw_line(line, index, &tiles, &layers)) }
            @for (tile, place) in tiles.iter().zip(&layers.places) { (draw_tile(tile, left(place.column), (TOP + place.top).round())) }
        }
    }
}

fn left(column: usize) -> f64 {
    MARGIN + COLUMN_STEP * column as f64
}

/// Services without any edge or request are left out; the page "Services" has them.
fn tiles(topology: &Topology) -> Vec<Tile<'_>> {
    let mut edges = BTreeMap::<&str, Vec<&Edge>>::new();
    for edge in &topology.edges {
        edges.entry(&edge.from).or_default().push(edge);
        edges.entry(&edge.to).or_default().push(edge);
    }

    let (mut tiles, mut labels) = (Vec::new(), BTreeMap::<&str, Vec<&Edge>>::new());
    for node in &topology.nodes {
        match (node.kind, edges.get(&*node.name).map(Vec::as_slice)) {
            (NodeKind::Database | NodeKind::Cache, Some([only])) => {
                labels.entry(&only.from).or_default().push(only)
            }
            (_, None) if node.summary.count == 0 && !edges.is_empty() => {}
            _ => tiles.push(node),
        }
    }

    let tile = |node| Tile {
        node,
        labels: Vec::new(),
    };
    let mut tiles = Vec::from_iter(tiles.into_iter().map(tile));
    for tile in &mut tiles {
        tile.labels = labels.remove(&*tile.node.name).unwrap_or_default();
    }
    tiles
}

fn lines<'a>(topology: &'a Topology, tiles: &[Tile<'_>]) -> Vec<Line<'a>> {
    let index = |name: &str| tiles.iter().position(|tile| tile.node.name == name);
    let mut lines: Vec<Line<'_>> = Vec::new();
    for edge in &topology.edges {
        let Some((from, to)) = index(&edge.from)
            .zip(index(&edge.to))
            .filter(|(from, to)| from != to)
        else {
            continue;
        };

        // The queue stands behind all its users.
        let ends = if tiles[from].node.kind == NodeKind::Queue {
            (to, from)
        } else {
            (from, to)
        };

        let is_twin = |line: &Line<'_>| {
            [(from, to), (to, from)].contains(&line.ends) && line.edges[0].is_async == edge.is_async
        };
        match lines.iter().position(is_twin) {
            Some(twin) => lines[twin].edges.push(edge),
            None if lines.len() < LINES_MAX => lines.push(Line {
                ends,
                edges: vec![edge],
            }),
            None => {}
        }
    }

    // Calls decide the direction. Of two services that exchange messages, the one with more peers comes first.
    let peers = |at: usize| {
        topology
            .edges
            .iter()
            .filter(|it| it.is_async && it.from == tiles[at].node.name)
            .count()
    };

    for line in lines
        .iter_mut()
        .filter(|line| line.edges[0].is_async && line.edges.len() > 1)
    {
        if peers(line.ends.1) > peers(line.ends.0) {
            line.ends = (line.ends.1, line.ends.0);
        }
    }

    lines.sort_by_key(|line| line.edges[0].is_async);
    lines
}

/// The height at which a line meets a tile. The lines of a side are sorted by where they lead.
fn port(layers: &Layers, line: usize, is_start: bool) -> f64 {
    let end = |path: &[usize]| match is_start {
        true => (path[0], path[1]),
        false => (path[path.len() - 1], path[path.len() - 2]),
    };
    let (tile, next) = end(&layers.paths[line]);
    let ends = layers.paths.iter().map(|path| end(path)).enumerate();
    let siblings = Vec::from_iter(ends.filter(|(_, (other, _))| *other == tile));
    let own = (layers.places[next].top, line);
    let above = siblings
        .iter()
        .filter(|(index, (_, next))| (layers.places[*next].top, *index) < own);
    TOP + layers.places[tile].top
        + HEIGHT * (above.count() + 1) as f64 / (siblings.len() + 1) as f64
}

fn curve(layers: &Layers, line: usize) -> String {
    let path = &layers.paths[line];
    let (mut x, mut y) = (
        left(layers.places[path[0]].column) + WIDTH,
        port(layers, line, true),
    );
    let mut text = format!("M{x:.0} {y:.0}");
    for (step, place) in path.iter().map(|at| layers.places[*at]).enumerate().skip(1) {
        let is_last = step == path.len() - 1;
        let to_y = if is_last {
            port(layers, line, false)
        } else {
            TOP + place.top
        };
        let (to_x, middle) = (left(place.column), f64::midpoint(x, left(place.column)));
        text += &format!("C{middle:.0} {y:.0} {middle:.0} {to_y:.0} {to_x:.0} {to_y:.0}");
        (x, y) = (to_x + WIDTH, to_y);
        if !is_last {
            text += &format!("H{x:.0}");
        }
    }
    text
}

fn figures(summary: &Summary) -> String {
    match summary.p95_ms.filter(|_| summary.count > 0) {
        Some(p95) => format!(
            "{} · {} · {}",
            rate(summary.rate),
            percent(summary.error_ratio),
            millis(p95)
        ),
        None if summary.count > 0 => {
            format!("{} · {}", rate(summary.rate), percent(summary.error_ratio))
        }
        None => t("idle", "空闲").to_owned(),
    }
}

fn caption(edge: &Edge) -> String {
    format!("{} → {}: {}", edge.from, edge.to, figures(&edge.summary))
}

fn draw_line(line: &Line<'_>, index: usize, tiles: &[Tile<'_>], layers: &Layers) -> Html {
    let first = &tiles[layers.paths[index][0]].node.name;
    let arrow = |at_start| {
        line.edges
            .iter()
            .any(|edge| (edge.to == *first) == at_start)
            .then_some("url(#arrow)")
    };

    let text = Vec::from_iter(line.edges.iter().map(|edge| caption(edge))).join("  |  ");
    let (curve, edge) = (curve(layers, index), line.edges[0]);
    let has_failing_edge = line.edges.iter().any(|edge| is_failing(&edge.summary));

    let is_queue = tiles[line.ends.1].node.kind == NodeKind::Queue;
    html! {
        g.line.message[edge.is_async].failing[has_failing_edge].faint[is_queue] id={ "line " (edge.from) " " (edge.to) " " (edge.is_async) }
            tabindex="0" role="img" aria-label=(text) {
            path.target d=(curve) {}
            path.stroke d=(curve) marker-start=[arrow(true)] marker-end=[arrow(false)] {}
            text.caption x=(MARGIN) y="16" { (text) }
        }
    }
}

fn draw_tile(tile: &Tile<'_>, x: f64, y: f64) -> Html {
    let Node {
        name,
        kind,
        summary,
        instances,
        ..
    } = tile.node;
    let link = match kind {
        NodeKind::Service => link_to("service", "name", name),
        NodeKind::Queue => "orders".to_owned(),
        _ => "#edges".to_owned(),
    };

    let radius = if *kind == NodeKind::Service {
        8.0
    } else {
        HEIGHT / 2.5
    };

    html! {
        a.tile.failing[is_failing(summary)].passive[*kind != NodeKind::Service] id={ "tile " (name) } href=(link) {
            rect x=(x) y=(y) width=(WIDTH) height=(HEIGHT) rx=(radius) {}
            text.name x=(x + 14.0) y=(y + 23.0) { (shorten(name, 20)) }
            @if instances.len() > 1 { text.figures x=(x + WIDTH - 8.0) y=(y + 15.0) text-anchor="end" { "×" (instances.len()) } }
            text.figures x=(x + 14.0) y=(y + 42.0) { (figures(summary)) }
        }
        @for (index, edge) in tile.labels.iter().enumerate() {
            @let top = y + HEIGHT + LABEL_HEIGHT * index as f64;
            g.label.failing[is_failing(&edge.summary)] id={ "label " (edge.to) } tabindex="0" role="img" aria-label=(caption(edge)) {
                path d={ "M" (x + 10.0) " " (top - if index == 0 { 0.0 } else { 9.0 }) "V" (top + 13.0) "h8" } {}
                rect x=(x + 18.0) y=(top + 4.0) width=(WIDTH - 30.0) height="18" rx="9" {}
                text x=(x + 27.0) y=(top + 17.0) { (shorten(&edge.to, 25)) }
                text.caption x=(MARGIN) y="16" { (caption(edge)) }
            }
        }
    }
}
