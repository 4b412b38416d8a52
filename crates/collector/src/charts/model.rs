//! Charts as the collector returns them. Times are in milliseconds since 1970.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::topology::Summary;

/// What a chart shows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Selection {
    /// The name of the service.
    pub service: String,
    /// A route or topic, or a pattern as in objectives. Empty for all.
    pub route: String,
    /// A version of the service. Empty for all.
    pub version: String,
    /// The beginning of the time range.
    pub since_ms: i64,
    /// Its end.
    pub until_ms: i64,
}

/// The figures of a service in a time range.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Chart {
    /// The oldest first, without overlaps. Times in which no collector ran have no point.
    pub points: Vec<Point>,
    /// All routes and topics of the service in the time range.
    pub routes: BTreeSet<String>,
    /// Those that the selected route or pattern covers. Empty if none is selected.
    pub selected_routes: BTreeSet<String>,
    /// The figures of each version for the selected route, from its callers if it has none of its
    /// own. The empty name stands for instances without a known version.
    pub versions: BTreeMap<String, Summary>,
    /// The oldest first.
    pub new_versions: Vec<NewVersion>,
}

impl Chart {
    /// Adds the periods of another collector. Where both have figures, it keeps those with more operations.
    pub(super) fn with(mut self, other: Self) -> Self {
        let count = |it: &Point| it.own.count + it.of_callers.count;
        for point in other.points {
            let start = self
                .points
                .partition_point(|it| it.end_ms <= point.start_ms);
            let end = self
                .points
                .partition_point(|it| it.start_ms < point.end_ms)
                .max(start);
            if start == end || count(&point) > self.points[start..end].iter().map(count).sum() {
                self.points.splice(start..end, [point]);
            }
        }

        for (version, summary) in other.versions {
            let known = self.versions.entry(version).or_default();
            if summary.count > known.count {
                *known = summary;
            }
        }

        self.routes.extend(other.routes);
        self.selected_routes.extend(other.selected_routes);

        let is_new =
            |new: &NewVersion| self.new_versions.iter().all(|it| it.version != new.version);
        let new_versions = Vec::from_iter(other.new_versions.into_iter().filter(is_new));
        self.new_versions.extend(new_versions);
        self.new_versions.sort_by_key(|it| it.at_ms);
        self
    }
}

/// The figures of a period. Recent periods can be shorter than older ones.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Point {
    /// The beginning of the period.
    pub start_ms: i64,
    /// Its end.
    pub end_ms: i64,
    /// The requests and messages, as the service measures them.
    pub own: Summary,
    /// The calls, as its callers measure them. None are counted if a route is selected.
    pub of_callers: Summary,
    /// The caller with the most failed calls, or else with the most calls.
    pub caller: String,
}

/// A version that has begun to run, or runs again after a rollback.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewVersion {
    /// When the collector has first seen it.
    pub at_ms: i64,
    /// Its name.
    pub version: String,
}
