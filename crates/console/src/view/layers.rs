//! Places a directed graph in columns, after Sugiyama's method.
//!
//! 1. Edges that close a cycle are ignored, and each node goes one column behind its last caller.
//! 2. An edge that passes a column gets a waypoint there, so that it crosses no node.
//! 3. Each column is sorted by the mean height of its neighbours, which avoids most crossings.

/// The height that a waypoint takes, and the gap between the entries of a column.
const WAYPOINT_HEIGHT: f64 = 0.0;
const GAP: f64 = 18.0;

const SWEEPS: usize = 6;

/// A node or a waypoint.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    pub(super) column: usize,
    pub(super) top: f64,
    height: f64,
}

pub(super) struct Layers {
    /// The nodes, and then the waypoints.
    pub(super) places: Vec<Place>,
    /// The places of each edge, from left to right.
    pub(super) paths: Vec<Vec<usize>>,
    pub(super) columns: usize,
    pub(super) height: f64,
}

impl Layers {
    /// Earlier edges are more important for the direction. No edge may connect a node with itself.
    pub(super) fn new(heights: &[f64], edges: &[(usize, usize)]) -> Self {
        let columns = columns(heights.len(), edges);
        let place = |column, height| Place {
            column,
            top: 0.0,
            height,
        };
        let mut places = Vec::from_iter(
            columns
                .iter()
                .zip(heights)
                .map(|(at, height)| place(*at, *height)),
        );

        let mut paths = Vec::new();
        for &(from, to) in edges {
            let (left, right) = if columns[from] < columns[to] {
                (from, to)
            } else {
                (to, from)
            };

            let first = places.len();
            places.extend((columns[left] + 1..columns[right]).map(|at| place(at, WAYPOINT_HEIGHT)));
            paths.push(
                [left]
                    .into_iter()
                    .chain(first..places.len())
                    .chain([right])
                    .collect(),
            );
        }

        let mut layers = Self {
            places,
            paths,
            columns: columns.iter().max().map_or(0, |last| last + 1),
            height: 0.0,
        };
        layers.arrange();
        layers
    }

    fn arrange(&mut self) {
        let mut neighbours = vec![Vec::new(); self.places.len()];
        for pair in self.paths.iter().flat_map(|path| path.windows(2)) {
            neighbours[pair[0]].push(pair[1]);
            neighbours[pair[1]].push(pair[0]);
        }

        let mut members = vec![Vec::new(); self.columns];
        for (index, place) in self.places.iter().enumerate() {
            members[place.column].push(index);
        }
        self.height = members.iter().map(|it| self.extent(it)).fold(0.0, f64::max);
        members.iter().for_each(|column| self.stack(column));

        for _ in 0..SWEEPS {
            for column in members.iter_mut().rev() {
                let wish = |index: &usize| self.mean_middle(&neighbours[*index]);
                column.sort_by(|a, b| wish(a).total_cmp(&wish(b)));
                self.stack(column);
            }
        }
    }

    /// Nodes without edges come last.
    fn mean_middle(&self, indexes: &[usize]) -> f64 {
        let middles = indexes
            .iter()
            .map(|at| self.places[*at].top + self.places[*at].height / 2.0);
        match indexes.len() {
            0 => f64::MAX,
            count => middles.sum::<f64>() / count as f64,
        }
    }

    fn extent(&self, column: &[usize]) -> f64 {
        column.iter().map(|at| self.places[*at].height + GAP).sum()
    }

    /// Spreads the entries of a column over the whole height.
    fn stack(&mut self, column: &[usize]) {
        let gap = GAP + (self.height - self.extent(column)) / column.len() as f64;
        let mut top = gap / 2.0;
        for &index in column {
            self.places[index].top = top;
            top += self.places[index].height + gap;
        }
    }
}

/// The column of each node.
fn columns(count: usize, edges: &[(usize, usize)]) -> Vec<usize> {
    let mut callees = vec![Vec::new(); count];
    for &(from, to) in edges {
        if !callees[from].contains(&to) && !reaches(&callees, to, from) {
            callees[from].push(to);
        }
    }

    let mut columns = vec![0; count];
    for _ in 0..count {
        for (from, callees) in callees.iter().enumerate() {
            for &to in callees {
                columns[to] = columns[to].max(columns[from] + 1);
            }
        }
    }
    columns
}

fn reaches(callees: &[Vec<usize>], from: usize, to: usize) -> bool {
    let (mut seen, mut open) = (vec![false; callees.len()], vec![from]);
    while let Some(node) = open.pop() {
        if !std::mem::replace(&mut seen[node], true) {
            open.extend(&callees[node]);
        }
    }
    seen[to]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cycles_are_broken_and_nothing_overlaps() {
        let layers = Layers::new(&[50.0; 5], &[(0, 1), (1, 2), (2, 0), (0, 2), (0, 3)]);
        let columns = Vec::from_iter(layers.places.iter().map(|place| place.column));
        assert_eq!(columns, [0, 1, 2, 1, 0, 1, 1]);
        assert_eq!(layers.paths[2], [0, 5, 2]);

        for (index, a) in layers.places.iter().enumerate() {
            assert!(a.top >= 0.0 && a.top + a.height <= layers.height);
            for b in layers.places[..index]
                .iter()
                .filter(|b| b.column == a.column)
            {
                assert!(
                    a.top + a.height < b.top || b.top + b.height < a.top,
                    "{a:?} {b:?}"
                );
            }
        }
    }
}
