//! Puts the spans of a trace into tree order.

use std::collections::HashMap;

use super::{Row, Trace};

/// A span whose row has no depth, offset and self time yet.
pub(super) struct Placed {
    pub(super) id: i64,
    pub(super) parent: Option<i64>,
    pub(super) start_us: i64,
    pub(super) row: Row,
}

/// Each span appears once. Of the spans with one id, the earliest has the children. A cycle is
/// broken at its earliest span. A child may begin before its parent, if their clocks differ.
pub(super) fn arrange(mut spans: Vec<Placed>) -> Trace {
    spans.sort_by_key(|span| span.start_us);
    let start_us = spans.first().map_or(0, |span| span.start_us);
    let end_us = spans.iter().map(Placed::end_us).max().unwrap_or(0);
    let (roots, children) = tree(&spans);
    let mut rows = Vec::with_capacity(spans.len());
    let mut is_shown = vec![false; spans.len()];
    // Spans that no root reaches are in a cycle, or below one.
    for root in roots.into_iter().chain(0..spans.len()) {
        let mut stack = vec![(root, 0)];
        while let Some((index, depth)) = stack.pop() {
            if std::mem::replace(&mut is_shown[index], true) {
                continue;
            }
            let span = &spans[index];
            rows.push(Row {
                depth,
                offset_us: span.start_us - start_us,
                self_us: self_time(span, &children[index], &spans),
                is_orphan: depth == 0 && span.parent.is_some(),
                ..span.row.clone()
            });
            for child in children[index].iter().rev() {
                stack.push((*child, depth + 1));
            }
        }
    }
    Trace {
        start_us,
        duration_us: end_us - start_us,
        rows,
        ..Trace::default()
    }
}

impl Placed {
    fn end_us(&self) -> i64 {
        self.start_us + self.row.duration_us
    }
}

/// The indexes of the spans without a parent among them, and of the children of each span.
fn tree(spans: &[Placed]) -> (Vec<usize>, Vec<Vec<usize>>) {
    let mut indexes = HashMap::with_capacity(spans.len());
    for (index, span) in spans.iter().enumerate().rev() {
        indexes.insert(span.id, index);
    }
    let (mut roots, mut children) = (Vec::new(), vec![Vec::new(); spans.len()]);
    for (index, span) in spans.iter().enumerate() {
        match span.parent.and_then(|parent| indexes.get(&parent)) {
            Some(&parent) if parent != index => children[parent].push(index),
            Some(_) | None => roots.push(index),
        }
    }
    (roots, children)
}

/// `children` are sorted by their start.
fn self_time(span: &Placed, children: &[usize], spans: &[Placed]) -> i64 {
    let (mut rest, mut covered_until) = (span.row.duration_us, span.start_us);
    for child in children {
        let start_us = spans[*child].start_us.max(covered_until);
        let end_us = spans[*child].end_us().min(span.end_us());
        if end_us > start_us {
            rest -= end_us - start_us;
            covered_until = end_us;
        }
    }
    rest
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From id, parent, start and duration to id, depth and self time. `?` marks an orphan.
    fn arranged(spans: &[(i64, i64, i64, i64)]) -> Vec<String> {
        let spans = spans
            .iter()
            .map(|&(id, parent, start_us, duration_us)| Placed {
                id,
                parent: (parent != 0).then_some(parent),
                start_us,
                row: Row {
                    id: id.to_string(),
                    duration_us,
                    ..Row::default()
                },
            });
        let rows = arrange(spans.collect()).rows.into_iter();
        let mark = |row: &Row| if row.is_orphan { "?" } else { "" };
        rows.map(|row| format!("{}{} {} {}", row.id, mark(&row), row.depth, row.self_us))
            .collect()
    }

    #[test]
    fn overlapping_early_and_late_children_count_once_within_their_parent() {
        let spans = [
            (4, 1, 190, 50),
            (1, 0, 100, 100),
            (2, 1, 90, 30),
            (3, 1, 110, 20),
            (5, 2, 95, 5),
        ];
        assert_eq!(
            arranged(&spans),
            ["1 0 60", "2 1 25", "5 2 5", "3 1 20", "4 1 50"]
        );
    }

    #[test]
    fn orphans_cycles_and_duplicates_appear_once() {
        let spans = [
            (1, 9, 1, 0),
            (2, 3, 2, 0),
            (3, 2, 3, 0),
            (4, 4, 4, 0),
            (1, 0, 5, 0),
            (5, 1, 6, 0),
        ];
        assert_eq!(
            arranged(&spans),
            ["1? 0 0", "5 1 0", "4? 0 0", "1 0 0", "2? 0 0", "3 1 0"]
        );
    }

    #[test]
    fn a_deep_trace_needs_no_deep_stack() {
        let spans = Vec::from_iter((1..=50_000).map(|id| (id, id - 1, id, 0)));
        assert_eq!(arranged(&spans)[49_999], "50000 49999 0");
    }
}
