//! Charts of reports in virtual time.

use std::time::Duration;

use catena_exporter::{Figures, Instance, Kind, Report, Series, SeriesKey};

use super::{Chart, Selection, build::build};
use crate::history::{History, Source};

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;

fn instance(version: &str) -> Instance {
    Instance {
        service: "shop".to_owned(),
        id: "1".to_owned(),
        version: version.to_owned(),
        started_ms: 0,
    }
}

fn series([service, peer, detail]: [&str; 3], count: u64, errors: u64) -> Series {
    let key = SeriesKey {
        service: service.to_owned(),
        instance: "1".to_owned(),
        kind: if peer.is_empty() {
            Kind::Request
        } else {
            Kind::Call
        },
        peer: peer.to_owned(),
        detail: detail.to_owned(),
    };

    let latencies = vec![(40, count)];
    (
        key,
        Figures {
            count,
            errors,
            latencies,
        },
    )
}

fn chart(history: &History, [route, version]: [&str; 2], since_ms: i64, now_ms: i64) -> Chart {
    let selection = Selection {
        service: "shop".to_owned(),
        route: route.to_owned(),
        version: version.to_owned(),
        since_ms,
        until_ms: now_ms,
    };
    build(history, &selection, now_ms)
}

/// The instance keeps its id. It runs a failing version for a few minutes, 20 hours before the end.
#[test]
fn day_has_steady_rates_and_blames_the_right_version() {
    let (history, end_ms) = (History::new(Duration::from_secs(10)), 26 * HOUR_MS);
    let bad = 6 * HOUR_MS + MINUTE_MS..6 * HOUR_MS + 12 * MINUTE_MS;
    for now_ms in (0..end_ms).step_by(10_000) {
        let is_bad = bad.contains(&now_ms);
        let report = Report {
            instances: vec![instance(if is_bad { "2" } else { "1" })],
            series: vec![
                series(["shop", "", "GET /items/{id}"], 20, 20 * u64::from(is_bad)),
                series(["shop", "", "GET /items"], 10, 0),
            ],
            ..Report::default()
        };
        history.add(report, now_ms);
    }

    for (minutes, points) in [(15, 90), (60, 120), (120, 72), (24 * 60, 144)] {
        let found = chart(&history, ["", ""], end_ms - minutes * MINUTE_MS, end_ms).points;
        assert_eq!(found.len(), points, "{minutes}");
        assert!(found.iter().all(|it| it.own.rate == 3.0), "{minutes}");
        assert!(found.windows(2).all(|it| it[0].end_ms == it[1].start_ms));
    }

    let day = |names| chart(&history, names, end_ms - 24 * HOUR_MS, end_ms);
    for (names, count) in [
        (["GET /items", ""], 86_400),
        (["get /items/:name", ""], 172_800),
        (["GET /items/{id}", "2"], 66 * 20),
        (["GET /other", ""], 0),
    ] {
        let found: u64 = day(names).points.iter().map(|it| it.own.count).sum();
        assert_eq!(found, count, "{names:?}");
    }

    let day = day(["GET /items/{id}", ""]);
    assert_eq!(
        ["1", "2"].map(|it| day.versions[it].error_ratio),
        [0.0, 1.0]
    );

    let marks = Vec::from_iter(day.new_versions.iter().map(|it| (&*it.version, it.at_ms)));
    assert_eq!(marks, [("2", bad.start), ("1", bad.end)]);
    assert!(chart(&history, ["", ""], 0, end_ms).points[0].start_ms > HOUR_MS);
}

#[test]
fn callers_measure_a_registered_version_and_gaps_have_no_points() {
    let history = History::new(Duration::from_secs(10));
    for now_ms in [0, 10_000, 600_000] {
        history.add_versions(&[instance("registered")], Source::Registry, now_ms);
        history.add_versions(&[instance("of the jar")], Source::Spans, now_ms);
        let report = Report {
            series: vec![
                series(["web", "shop", "1"], 30, 0),
                series(["cron", "shop", "1"], 10, 10),
            ],
            ..Report::default()
        };
        history.add(report, now_ms);
    }

    let found = chart(&history, ["", "registered"], 0, 610_000);
    assert_eq!((found.points.len(), found.new_versions.len()), (3, 0));

    for point in &found.points {
        let calls = point.of_callers;
        assert_eq!(
            (
                point.own.count,
                calls.rate,
                calls.error_ratio,
                &*point.caller
            ),
            (0, 4.0, 0.25, "cron")
        );
    }
    assert_eq!(found.versions["registered"].rate, 4.0);

    let selection = Selection {
        since_ms: i64::MIN,
        until_ms: i64::MAX,
        ..Selection::default()
    };
    assert!(build(&history, &selection, 610_000).versions.is_empty());
}

#[test]
fn another_collector_fills_the_gaps() {
    let chart = |points: &[(i64, u64)]| {
        let point = |&(start_ms, count)| {
            let mut point = super::Point {
                start_ms,
                end_ms: start_ms + 10,
                ..Default::default()
            };
            point.own.count = count;
            point
        };

        super::Chart {
            points: points.iter().map(point).collect(),
            ..Default::default()
        }
    };

    let both = chart(&[(0, 5), (10, 1), (30, 5)]).with(chart(&[(10, 4), (20, 5), (30, 2)]));
    let points = Vec::from_iter(both.points.iter().map(|it| (it.start_ms, it.own.count)));
    assert_eq!(points, [(0, 5), (10, 4), (20, 5), (30, 5)]);
}
