//! Builds a [`Chart`] from buckets.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use catena_data::millis;
use catena_exporter::Figures;

use super::{Chart, NewVersion, Point, Selection};
use crate::{
    alerts::route_pattern,
    history::{Bucket, History, LineKey},
    topology::Summary,
};

/// The lengths of points, in fine buckets. Each divides a coarse bucket, or is a multiple of it.
const STEPS: [i64; 5] = [1, 3, 6, 15, 30];
const STEP_MAX: i64 = 60;

/// A chart gets the shortest step that makes at most this many points.
const POINTS_MAX: i64 = 150;

/// A version is new if its service has run without it for this many fine buckets. After the start
/// of a collector, it takes a moment until all instances are known.
const ABSENCE: i64 = 2;

pub(super) fn build(history: &History, selection: &Selection, now_ms: i64) -> Chart {
    let (service, length) = (&*selection.service, millis(history.resolution()));
    let (since_ms, until_ms) = (selection.since_ms, selection.until_ms);
    let mut buckets = history.until(now_ms);
    buckets.sort_by_key(|it| it.start_ms);
    let mut new_versions = new_versions(&buckets, service, ABSENCE * length);
    new_versions.retain(|it| (since_ms..until_ms).contains(&it.at_ms));
    buckets.retain(|it| it.end_ms > since_ms && it.start_ms < until_ms);

    let lines = buckets.iter().flat_map(|it| it.lines.figures.of(service));
    let mut routes = BTreeSet::from_iter(lines.map(|(key, _)| &*key.route));
    routes.remove("");
    let selected = select_routes(&routes, &selection.route);
    let has_route = |key: &LineKey| selected.as_ref().is_none_or(|it| it.contains(&*key.route));
    let is_shown =
        |key: &LineKey| has_route(key) && ["", &key.version].contains(&&*selection.version);
    let range_ms = until_ms.saturating_sub(since_ms);
    let mut steps = STEPS.into_iter();
    let step = steps.find(|step| range_ms / (step * length) <= POINTS_MAX);
    let periods = periods(&buckets, step.unwrap_or(STEP_MAX) * length);
    Chart {
        points: periods.map(|it| point(it, service, is_shown)).collect(),
        routes: routes.iter().copied().map(str::to_owned).collect(),
        selected_routes: selected
            .iter()
            .flatten()
            .copied()
            .map(str::to_owned)
            .collect(),
        versions: versions(&buckets, service, has_route),
        new_versions,
    }
}

/// `None` stands for all routes. A name is a pattern only if no route has it.
fn select_routes<'a>(routes: &BTreeSet<&'a str>, name: &str) -> Option<BTreeSet<&'a str>> {
    let matches = route_pattern(name);
    match routes.get(name) {
        _ if name.is_empty() => None,
        Some(route) => Some([*route].into()),
        None => Some(routes.iter().copied().filter(|it| matches(it)).collect()),
    }
}

/// Groups buckets by steps. A bucket that is longer than a step joins all that it overlaps.
fn periods(mut buckets: &[Arc<Bucket>], step_ms: i64) -> impl Iterator<Item = &[Arc<Bucket>]> {
    std::iter::from_fn(move || {
        let (mut end_ms, mut count) = (buckets.first()?.start_ms + 1, 0);
        while let Some(bucket) = buckets.get(count).filter(|it| it.start_ms < end_ms) {
            end_ms = end_ms.max((bucket.end_ms + step_ms - 1) / step_ms * step_ms);
            count += 1;
        }
        buckets.split_off(..count)
    })
}

fn point(buckets: &[Arc<Bucket>], service: &str, is_shown: impl Fn(&LineKey) -> bool) -> Point {
    let mut by_caller = BTreeMap::<&str, Figures>::new();
    let lines = buckets.iter().flat_map(|it| it.lines.figures.of(service));
    for (key, figures) in lines.filter(|(key, _)| is_shown(key)) {
        by_caller.entry(&key.caller).or_default().add(figures);
    }

    let (own, mut of_callers) = (by_caller.remove("").unwrap_or_default(), Figures::default());
    by_caller.values().for_each(|it| of_callers.add(it));
    let caller = by_caller.iter().max_by_key(|(_, it)| (it.errors, it.count));
    Point {
        start_ms: buckets.first().map_or(0, |it| it.start_ms),
        end_ms: buckets.iter().map(|it| it.end_ms).max().unwrap_or(0),
        own: Summary::of(&own, Bucket::covered_seconds(buckets)),
        of_callers: Summary::of(&of_callers, Bucket::covered_seconds(buckets)),
        caller: caller.map_or("", |(name, _)| name).to_owned(),
    }
}

fn versions(
    buckets: &[Arc<Bucket>],
    service: &str,
    has_route: impl Fn(&LineKey) -> bool,
) -> BTreeMap<String, Summary> {
    let mut versions = BTreeMap::<&str, [Figures; 2]>::new();
    for lines in buckets.iter().map(|it| &it.lines) {
        for (key, _) in lines.versions.of(service) {
            versions.entry(&key.version).or_default();
        }
        for (key, figures) in lines.figures.of(service).filter(|(key, _)| has_route(key)) {
            versions.entry(&key.version).or_default()[usize::from(!key.caller.is_empty())]
                .add(figures);
        }
    }

    let summary = |(name, [own, of_callers]): (&str, [Figures; 2])| {
        let figures = if own.count > 0 { own } else { of_callers };
        (
            name.to_owned(),
            Summary::of(&figures, Bucket::covered_seconds(buckets)),
        )
    };
    versions.into_iter().map(summary).collect()
}

fn new_versions(buckets: &[Arc<Bucket>], service: &str, absence_ms: i64) -> Vec<NewVersion> {
    // Times count only buckets that know versions of the service, so a restart is no new version.
    let (mut observed_ms, mut last_seen, mut found) = (0, HashMap::new(), Vec::new());
    for bucket in buckets {
        let running = || bucket.lines.versions.of(service);
        let Some(first_ms) = running().map(|(_, at_ms)| *at_ms).min() else {
            continue;
        };

        let before_ms = observed_ms;
        observed_ms += bucket.end_ms - first_ms;
        for (key, &at_ms) in running() {
            let last_ms = last_seen.insert(&key.version, observed_ms).unwrap_or(0);
            let absent_ms = before_ms + (at_ms - first_ms) - last_ms;
            if absent_ms >= absence_ms && !key.version.is_empty() {
                let version = key.version.clone();
                found.push(NewVersion { at_ms, version });
            }
        }
    }

    found.sort_by_key(|it| it.at_ms);
    found
}
