//! Puts the spans of a trace into tree order, with their log lines.

use std::collections::HashMap;

use super::{Row, Trace, clocks, logs::StoredLine, receive::shared_id};

/// A span whose row has no depth, offset and self time yet.
pub(super) struct Placed {
    pub(super) id: i64,
    pub(super) parent: Option<i64>,
    pub(super) start_us: i64,
    pub(super) resource: i64,
    pub(super) row: Row,
}

/// Each span appears once. Of the spans with one id, the earliest has the children. A cycle is
/// broken at its earliest span. `received_ms` is the arrival of the first span.
pub(super) fn arrange(mut spans: Vec<Placed>, lines: Vec<StoredLine>, received_ms: i64) -> Trace {
    spans.sort_by_key(|span| span.start_us);
    let indexes = HashMap::from_iter(spans.iter().map(|span| span.id).zip(0..spans.len()).rev());
    let (mut roots, mut children) = tree(&spans, &indexes);
    // An orphan says nothing about the clock of its process.
    roots.sort_by_key(|root| spans[*root].parent.is_some());
    clocks::correct(&mut spans, &order(&roots, &children), received_ms * 1000);
    roots.sort_by_key(|root| (spans[*root].start_us, *root));

    for children in &mut children {
        children.sort_by_key(|child| spans[*child].start_us);
    }

    let start_us = spans.iter().map(|span| span.start_us).min().unwrap_or(0);
    let end_us = spans.iter().map(Placed::end_us).max().unwrap_or(0);
    let mut logs = Vec::new();
    for (id, mut line) in lines {
        let shared = indexes
            .get(&shared_id(id))
            .filter(|it| spans[**it].row.service == line.service);
        let row = shared
            .or(indexes.get(&id))
            .map(|index| &mut spans[*index].row);
        line.offset_us += row.as_ref().map_or(0, |row| row.clock_us) - start_us;
        row.map_or(&mut logs, |row| &mut row.logs).push(line);
    }

    let (mut rows, mut depths) = (Vec::with_capacity(spans.len()), vec![0; spans.len()]);
    for (index, parent) in order(&roots, &children) {
        let span = &spans[index];
        depths[index] = parent.map_or(0, |parent| depths[parent] + 1);
        rows.push(Row {
            depth: depths[index],
            offset_us: span.start_us - start_us,
            self_us: self_time(span, &children[index], &spans),
            is_orphan: parent.is_none() && span.parent.is_some(),
            ..span.row.clone()
        });
    }

    Trace {
        start_us,
        duration_us: end_us - start_us,
        rows,
        logs,
        ..Trace::default()
    }
}

impl Placed {
    pub(super) fn end_us(&self) -> i64 {
        self.start_us + self.row.duration_us
    }
}

/// The indexes of the spans without a parent among them, and of the children of each span.
fn tree(spans: &[Placed], indexes: &HashMap<i64, usize>) -> (Vec<usize>, Vec<Vec<usize>>) {
    let (mut roots, mut children) = (Vec::new(), vec![Vec::new(); spans.len()]);
    for (index, span) in spans.iter().enumerate() {
        let find = |id| {
            let is_own = |other: &Placed| other.resource == span.resource && other.id != span.id;
            let shared = indexes
                .get(&shared_id(id))
                .filter(|it| is_own(&spans[**it]));
            shared.or(indexes.get(&id))
        };
        match span.parent.and_then(find) {
            Some(&parent) if parent != index => children[parent].push(index),
            Some(_) | None => roots.push(index),
        }
    }
    (roots, children)
}

/// The index of each span and of its parent, in tree order.
fn order(roots: &[usize], children: &[Vec<usize>]) -> Vec<(usize, Option<usize>)> {
    let (mut order, mut is_shown) = (
        Vec::with_capacity(children.len()),
        vec![false; children.len()],
    );

    // Spans that no root reaches are in a cycle, or below one.
    for root in roots.iter().copied().chain(0..children.len()) {
        let mut stack = vec![(root, None)];
        while let Some((index, parent)) = stack.pop() {
            if !std::mem::replace(&mut is_shown[index], true) {
                order.push((index, parent));
                stack.extend(
                    children[index]
                        .iter()
                        .rev()
                        .map(|child| (*child, Some(index))),
                );
            }
        }
    }
    order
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
                resource: 0,
                row: Row {
                    id: id.to_string(),
                    duration_us,
                    ..Row::default()
                },
            });

        let rows = arrange(spans.collect(), Vec::new(), 0).rows.into_iter();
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
