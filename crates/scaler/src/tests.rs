//! Decisions in virtual time.

use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};

use super::{Decider, Decision, Metric, Policies, Policy, Reason, Record};

/// Monday, 2027-01-04, 00:00 UTC.
const MONDAY_MS: i64 = 1_799_020_800_000;
const HOUR_MS: i64 = 3_600_000;

fn parse(mut entry: Value) -> Result<Policy, String> {
    for (key, value) in [("min", json!(2)), ("max", json!(20))] {
        entry.as_object_mut().unwrap().entry(key).or_insert(value);
    }
    let policy = serde_json::from_value(entry).map_err(|error| error.to_string())?;
    Ok(Policies::new([("shop".to_owned(), policy)].into())?
        .0
        .remove(0))
}

/// Decides every 15 s for these totals of requests per second.
fn run(policy: &Policy, totals: impl IntoIterator<Item = Option<f64>>) -> Record {
    let (mut decider, mut record) = (Decider::default(), Record::default());
    for (step, total) in (0..).zip(totals) {
        let count = record.desired;
        let samples = |_| vec![total.map(|it| it / f64::from(count)); count as usize];
        record.add(decider.decide(policy, MONDAY_MS + step * 15_000, count, &samples));
    }
    record.decisions.reverse();
    record
}

/// The seconds and the new counts of all changes.
fn changes(record: &Record) -> Vec<(i64, u32)> {
    let changes = record.decisions.iter().filter(|it| it.from != it.to);
    changes
        .map(|it| ((it.time_ms - MONDAY_MS) / 1000, it.to))
        .collect()
}

fn once(entry: Value, samples: &dyn Fn(Metric) -> Vec<Option<f64>>) -> Decision {
    Decider::default().decide(&parse(entry).unwrap(), MONDAY_MS, 4, samples)
}

#[test]
fn samples_give_the_recommendation_of_kubernetes() {
    let policy = json!({"cpu": 0.1, "scale-down-after": "0s", "min": 1});
    for (samples, expected) in [
        ([Some(0.15); 4], 6),
        ([Some(0.11); 4], 4),
        ([Some(0.091); 4], 4),
        ([Some(0.075); 4], 3),
        ([Some(0.0); 4], 1),
        // Missing samples count as 0 on the way up, and as the target on the way down.
        ([Some(0.3), Some(0.3), None, None], 6),
        ([Some(0.15), Some(0.15), None, None], 4),
        ([Some(0.01), Some(0.01), None, None], 3),
        ([None; 4], 4),
    ] {
        assert_eq!(
            once(policy.clone(), &|_| samples.to_vec()).to,
            expected,
            "{samples:?}"
        );
    }
}

#[test]
fn highest_metric_wins_and_a_missing_one_prevents_only_scaling_down() {
    let policy = json!({"cpu": 1, "queue-lag": 1, "scale-down-after": "0s"});
    for (cpu, lag, expected) in [
        (0.5, Some(1.5), (6, Reason::Load)),
        (0.5, Some(0.75), (3, Reason::Load)),
        (0.5, None, (4, Reason::MissingMetric)),
        (1.5, None, (6, Reason::Load)),
    ] {
        let decision = once(policy.clone(), &|it| {
            vec![if it == Metric::Cpu { Some(cpu) } else { lag }; 4]
        });
        assert_eq!((decision.to, decision.reason), expected);
    }
}

#[test]
fn growth_is_limited_and_scaling_down_waits_for_the_window() {
    let totals = [vec![Some(5000.0); 5], vec![Some(250.0); 30]].concat();
    let record = run(&parse(json!({"requests-per-second": 100})).unwrap(), totals);
    assert_eq!(
        changes(&record),
        [(0, 2), (15, 6), (30, 12), (45, 20), (360, 3)]
    );
    let reasons = Vec::from_iter(record.decisions.iter().map(|it| it.reason));
    use Reason::{Growth, Load, Maximum, Minimum, Stabilization};
    assert_eq!(
        reasons,
        [Minimum, Growth, Growth, Maximum, Stabilization, Load]
    );
}

#[test]
fn outage_of_the_metrics_holds_the_count_for_a_further_window() {
    let totals = [vec![Some(500.0); 2], vec![None; 40], vec![Some(0.0); 30]].concat();
    let record = run(&parse(json!({"requests-per-second": 100})).unwrap(), totals);
    assert_eq!(changes(&record), [(0, 2), (15, 5), (915, 2)]);
}

#[test]
fn noisy_ramp_goes_up_and_down_once() {
    let policy = parse(json!({"requests-per-second": 100, "max": 6})).unwrap();
    for seed in 0..100 {
        let mut rng = StdRng::seed_from_u64(seed);
        let level = |step: i32| 100.0 + 2.5 * f64::from(200 - (step - 200).abs()).max(0.0);
        let totals = (0..450).map(|step| Some(level(step) * rng.random_range(0.9..1.1)));
        let counts = Vec::from_iter(changes(&run(&policy, totals)).iter().map(|it| it.1));
        assert_eq!(counts, [2, 3, 4, 5, 6, 5, 4, 3, 2], "seed {seed}");
    }
}

#[test]
fn schedule_raises_the_minimum_in_its_periods() {
    let policy = parse(json!({"schedule": [
        {"from": "22:00+08:00", "until": "02:00+08:00", "days": ["Monday"], "min": 5},
        {"from": "12:00Z", "until": "15:00Z", "min": 3},
        {"from": "2027-01-06T00:00:00Z", "until": "2027-01-06T02:00:00+01:00", "min": 9},
    ]}));

    let policy = policy.unwrap();
    for (hour, expected) in [
        (11, 0),
        (12, 3),
        (14, 5),
        (17, 5),
        (18, 0),
        (38, 3),
        (39, 0),
        (48, 9),
        (49, 0),
    ] {
        assert_eq!(
            policy.scheduled(MONDAY_MS + hour * HOUR_MS),
            expected,
            "hour {hour}"
        );
    }

    let record = run(&policy, vec![None; 13 * 240]);
    assert_eq!(changes(&record), [(0, 2), (12 * 3600, 3)]);
}

#[test]
fn schedule_follows_the_daylight_saving_time_of_a_named_zone() {
    let policy = parse(json!({"schedule": [
        {"from": "9:00", "until": "24:00", "time-zone": "europe/berlin", "days": ["mon-fri"], "min": 3},
        {"from": "2027-01-09 Asia/Tokyo", "until": "2027-01-09 24:00 Asia/Tokyo", "min": 4},
    ]}));
    let (policy, summer) = (policy.unwrap(), 26 * 7 * 24);
    for (hour, expected) in [
        (7, 0),
        (8, 3),
        (22, 3),
        (23, 0),
        (4 * 24 + 14, 3),
        (4 * 24 + 15, 4),
        (5 * 24 + 14, 4),
        (5 * 24 + 15, 0),
        (summer + 7, 3),
        (summer + 22, 0),
    ] {
        let scheduled = policy.scheduled(MONDAY_MS + hour * HOUR_MS);
        assert_eq!(scheduled, expected, "hour {hour}");
    }
}

#[test]
fn targets_can_have_units() {
    let entry =
        json!({"cpu": "500m", "requests-per-second": "300/min", "scale-down-after": "10min"});
    let policy = parse(entry).unwrap();
    assert_eq!(Vec::from_iter(policy.targets().map(|it| it.1)), [0.5, 5.0]);
    assert_eq!(policy.scale_down_after.as_secs(), 600);
}

#[test]
fn invalid_policies_are_refused() {
    let period = |from, until| json!({"schedule": [{"from": from, "until": until, "min": 3}]});
    for (entry, problem) in [
        (json!({}), "expected cpu"),
        (json!({"cpu": 1, "min": 0}), "1 <= min <= max"),
        (json!({"cpu": 1, "max": 1}), "1 <= min <= max"),
        (json!({"cpu": 0}), "cpu: expected a number"),
        (json!({"rps": 5}), "unknown field `rps`"),
        (json!({"cpu": 1, "scale-down-after": "2h"}), "at most 1h"),
        (period("09:00", "10:00"), "`time-zone`"),
        (period("09:00+01:00", "10:00Z"), "one time zone"),
        (period("09:00 Europe/Berln", "10:00"), "Europe/Berlin?"),
        (period("24:01Z", "10:00Z"), "times of day"),
        (
            period("2027-01-02T00:00:00Z", "2027-01-01T00:00:00Z"),
            "must be after",
        ),
    ] {
        let error = parse(entry).unwrap_err();
        assert!(error.contains(problem), "{error}");
    }
}
