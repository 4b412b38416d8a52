//! The rules, in virtual time.

use catena_app::module::global_store::Writer;
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::{
    Status, ctl,
    observer::{Observer, PROBE_INTERVAL},
    plan::Plan,
    replica::{Entry, Replica},
    snapshot::{Report, Snapshot},
    view::View,
};

const NAMES: [&str; 3] = ["a", "b", "c"];

fn document() -> Value {
    json!({
        "regions": [
            {"name": "a", "gateway": "http://10.0.0.1", "networks": ["10.1.0.0/16"], "fallback": ["c"]},
            {"name": "B", "gateway": "HTTPS://b.example.com/", "addresses": ["10.0.0.2", "fd00::2"], "networks": ["10.1.2.0/24", "fd02::/32"]},
            {"name": "c", "gateway": "http://10.0.0.3:8080"},
        ],
        "dns": {"name": "Shop.example.com.", "name-servers": ["ns1.example.com", "ns2.example.com"]},
    })
}

pub(crate) fn plan() -> Plan {
    serde_json::from_value::<Plan>(document())
        .unwrap()
        .check()
        .unwrap()
}

/// Three observers, and the global store.
struct World {
    observers: [Observer; 3],
    /// Observers that cannot report.
    silent: Vec<&'static str>,
    snapshot: Snapshot,
    now: Instant,
}

impl World {
    fn new() -> Self {
        let mut world = Self {
            observers: Default::default(),
            silent: Vec::new(),
            snapshot: Snapshot::default(),
            now: Instant::now(),
        };
        world.run(60, |_, _| true);
        world
    }

    /// `reaches` tells whether a probe of an observer reaches a region.
    fn run(&mut self, seconds: u64, mut reaches: impl FnMut(&str, &str) -> bool) {
        let plan = plan();
        for _ in 0..seconds / PROBE_INTERVAL.as_secs() {
            self.now += PROBE_INTERVAL;
            self.snapshot.reports.clear();

            for (name, observer) in NAMES.into_iter().zip(&mut self.observers) {
                for region in NAMES {
                    observer.record(
                        region,
                        reaches(name, region),
                        self.now,
                        plan.probe.recover_after(),
                    );
                }

                let report = Report {
                    votes: observer.votes(),
                    can_write: true,
                    ..Report::default()
                };
                if !self.silent.contains(&name) {
                    self.snapshot.reports.insert(name.to_owned(), report);
                }
            }

            self.snapshot.state = self.snapshot.next_state(&plan, 100_000);
            self.snapshot.writer = self.snapshot.next_writer().map(|it| Writer {
                region: it.name.clone(),
                gateway: String::new(),
            });
        }
    }

    /// The destinations of the clients of each region, and the writer.
    fn outcome(&self) -> String {
        let state = &self.snapshot.state;
        let destinations = state
            .plan
            .regions
            .iter()
            .map(|it| &*state.destination(it).unwrap().name);
        format!(
            "{} {}",
            String::from_iter(destinations),
            self.snapshot.writer.as_ref().unwrap().region
        )
    }
}

#[test]
fn region_is_down_after_three_misses_and_up_after_thirty_clean_seconds() {
    let mut world = World::new();
    world.run(4, |_, region| region != "a");
    assert_eq!(world.outcome(), "abc a");
    world.run(2, |_, region| region != "a");
    assert_eq!(world.outcome(), "cbc b");
    world.run(28, |_, _| true);
    world.run(2, |_, region| region != "a");
    world.run(30, |_, _| true);
    assert_eq!(world.outcome(), "cbc b");
    world.run(2, |_, _| true);
    assert_eq!(world.outcome(), "abc b", "the writer does not move back");
}

#[test]
fn added_region_gets_no_clients_before_it_is_up() {
    let mut world = World::new();
    world.snapshot.state.plan.regions.pop();
    world.observers = Default::default();
    world.run(30, |_, _| true);
    assert_eq!(world.outcome(), "aba a");
    world.run(2, |_, _| true);
    assert_eq!(world.outcome(), "abc a");
}

#[test]
fn next_writer_is_a_region_whose_mirror_keeps_up() {
    let mut snapshot = World::new().snapshot;
    snapshot.state.drained.insert("a".to_owned());
    assert_eq!(snapshot.next_writer().unwrap().name, "b");
    snapshot.reports.get_mut("b").unwrap().behind_since_ms = Some(1);
    assert_eq!(snapshot.next_writer().unwrap().name, "c");
}

#[test]
fn no_report_of_one_observer_among_others_moves_anything() {
    let mut rng = SmallRng::seed_from_u64(1);
    for silent in [vec![], vec!["b"]] {
        let mut world = World {
            silent,
            ..World::new()
        };
        for _ in 0..500 {
            world.run(2, |observer, _| observer != "c" || rng.random_bool(0.3));
            assert_eq!(world.outcome(), "abc a");
        }
    }
}

#[test]
fn clients_reach_a_living_region_after_every_combination_of_failures() {
    // Every set of regions, except all three.
    let subsets = (0..7).map(|bits| {
        let members = (0..3).filter(|index| bits & (1 << index) != 0);
        Vec::from_iter(members.map(|index| NAMES[index]))
    });
    for dead in subsets.clone() {
        for silent in subsets.clone() {
            let mut world = World {
                silent,
                ..World::new()
            };
            world.run(6, |_, region| !dead.contains(&region));
            let serving = world.snapshot.state.serving();
            assert_eq!(
                Vec::from_iter(serving.iter().map(|it| &*it.name)),
                Vec::from_iter(NAMES.into_iter().filter(|it| !dead.contains(it))),
                "dead: {dead:?}, silent: {:?}",
                world.silent
            );
        }
    }
}

#[test]
fn region_stays_down_when_its_observers_restart_or_fall_silent() {
    let mut world = World::new();
    world.run(6, |_, region| region != "a");
    (world.observers, world.silent) = (Default::default(), vec!["a", "c"]);
    for _ in 0..30 {
        world.run(2, |_, region| region != "a");
        assert_eq!(world.outcome(), "cbc b");
    }
}

#[test]
fn heavy_loss_takes_a_region_down_and_keeps_it_down() {
    for seed in 0..100 {
        let (mut world, mut rng) = (World::new(), SmallRng::seed_from_u64(seed));
        for round in 0..20 {
            world.run(20, |_, region| region != "a" || rng.random_bool(0.3));
            assert_eq!(world.outcome(), "cbc b", "seed {seed}, round {round}");
        }
    }
}

#[test]
fn all_regions_serve_if_all_are_down() {
    let mut world = World::new();
    world.run(20, |_, _| false);
    assert_eq!(world.snapshot.state.down.len(), 3);
    assert_eq!(world.outcome(), "abc a");
}

#[test]
fn drain_is_previewed_and_spares_the_last_region() {
    let mut world = World::new();
    let drained = ctl::with_drained(&world.snapshot, "a", true).unwrap();
    assert_eq!(
        ctl::preview(&world.snapshot, &drained),
        "the clients of a move from a to c\nb becomes the writer in about 20s; its mirror is in sync\n"
    );
    world.snapshot = ctl::with_drained(&drained, "b", true).unwrap();

    let refused = ctl::with_drained(&world.snapshot, "c", true).unwrap_err();
    assert!(
        refused.to_string().contains("no other region is up"),
        "{refused}"
    );
    world.run(2, |_, _| true);
    assert_eq!(world.outcome(), "ccc c");

    world.run(6, |_, region| region != "c");
    assert_eq!(
        world.outcome(),
        "aba a",
        "drained regions are better than none"
    );
}

#[test]
fn only_a_region_that_is_cut_off_acts_on_its_own_votes() {
    let mut world = World::new();
    world.run(6, |observer, region| {
        observer == region || (observer != "a" && region != "a")
    });
    let state = World::new().snapshot.state;
    let view = |index: usize, is_stale| {
        let view = View::new(NAMES[index], &state, is_stale, &world.observers[index]);
        (view.is_cut_off, view.state.serving().len())
    };
    assert_eq!(
        [view(0, true), view(0, false), view(1, true)],
        [(true, 1), (false, 3), (false, 3)]
    );
}

#[test]
fn lag_includes_that_of_the_source() {
    let mut world = World {
        silent: vec!["c"],
        ..World::new()
    };
    world.run(2, |_, _| true);

    let mut status = Status {
        snapshot: world.snapshot,
        ..Status::default()
    };
    "a".clone_into(&mut status.snapshot.head.source);

    let lags =
        |status: &Status| Vec::from_iter(status.rows_at(120_000).iter().map(|it| it.lag_seconds));
    assert_eq!(lags(&status), [0, 0, 30]);
    status
        .snapshot
        .reports
        .get_mut("a")
        .unwrap()
        .behind_since_ms = Some(113_000);
    assert_eq!(lags(&status), [7, 7, 30]);
}

#[test]
fn invalid_plans_are_refused_with_their_cause() {
    for (path, value, cause) in [
        (
            "/regions",
            json!([{"name": "a"}, {"name": "b"}]),
            "add a witness",
        ),
        (
            "/regions/2",
            json!({"name": "A"}),
            "the name a is listed twice",
        ),
        (
            "/regions/2",
            json!({"name": "c"}),
            "c is not a region with a gateway",
        ),
        ("/regions/2/name", json!("c/d"), "expected a name"),
        (
            "/regions/2/gateway",
            json!("http://10.0.0.3/v1"),
            "without a user or a path",
        ),
        (
            "/regions/2/gateway",
            json!("http://10.0.0.3:99999"),
            "without a user or a path",
        ),
        (
            "/regions/2/gateway",
            json!("http://c.example.com"),
            "expected 1 to 4 IP addresses",
        ),
        (
            "/regions/1/addresses/0",
            json!("b.example.com"),
            "not an IP address",
        ),
        (
            "/regions/1/networks/0",
            json!("10.1.9.9/16"),
            "10.1.0.0/16 is listed twice",
        ),
        (
            "/regions/1/networks/0",
            json!("10.1.0.0/33"),
            "not a network",
        ),
        ("/dns/name", json!("shop..com"), "not a domain name"),
        (
            "/dns/name-servers/0",
            json!("ns.shop.example.com"),
            "inside the zone",
        ),
        ("/dns/name-servers", json!([]), "as in the NS records"),
        ("/mirror", json!(["/re"]), "differ between regions"),
        ("/probe", json!({"path": "readyz"}), "expected a path"),
        ("/probe", json!({"recover-after": "soon"}), "recover-after"),
    ] {
        let mut document = document();
        (document["mirror"], document["probe"]) = (json!([]), json!({}));
        *document.pointer_mut(path).unwrap() = value;
        let error = serde_json::from_value::<Plan>(document)
            .unwrap()
            .check()
            .unwrap_err();
        assert!(format!("{error:#}").contains(cause), "{path}: {error:#}");
    }
    assert_eq!(plan().check().unwrap(), plan());
}

#[test]
fn batches_make_replicas_equal_and_fit_into_transactions() {
    let mut rng = SmallRng::seed_from_u64(1);
    let mut replica = || {
        let mut replica = Replica::default();
        // Each revision writes two keys.
        for revision in 0..400 {
            let value = vec![rng.random_range(0..2); [1, 1, 1, 1, 400_000][rng.random_range(0..5)]];
            let entry = Entry {
                value: value.into(),
                revision,
            };
            if rng.random_bool(0.7) {
                replica
                    .entries
                    .extend(["a", "b"].map(|it| (format!("{it}{revision}").into(), entry.clone())));
            }
        }
        replica
    };

    let (mut target, source) = (replica(), replica());
    for batch in target.batches_from(&source).0 {
        let entries = Vec::from_iter(batch.iter().filter_map(|(_, entry)| entry.as_ref()));
        assert!(entries.iter().map(|it| it.value.len()).sum::<usize>() < 1536 * 1024);
        assert!(
            entries
                .chunk_by(|a, b| a.revision == b.revision)
                .all(|it| it.len() == 2)
        );

        for (key, entry) in batch {
            match entry {
                Some(entry) => target.entries.insert(key, entry),
                None => target.entries.remove(&key),
            };
        }
    }
    assert!(target.entries == source.entries);
    assert!(target.batches_from(&source).0.is_empty());
}

fn replica_with(keys: &[(&'static str, i64)]) -> Replica {
    let entry = |&(key, revision): &(&'static str, i64)| {
        let value = "value".into();
        (key.into(), Entry { value, revision })
    };
    Replica {
        entries: keys.iter().map(entry).collect(),
        ..Replica::default()
    }
}

#[test]
fn refused_key_is_left_out_and_others_stay_together() {
    let source = replica_with(&[
        ("a", 1),
        ("b", 1),
        ("c", 1),
        ("large", 2),
        ("d", 3),
        ("e", 3),
    ]);

    let mut batches = Replica::default().batches_from(&source);
    let (mut written, mut problems) = (Vec::new(), Vec::new());
    while let Some(batch) = batches.0.pop_front() {
        let keys = String::from_iter(batch.iter().map(|(key, _)| String::from_utf8_lossy(key)));
        let error = catena_client::Error::Answer {
            code: tonic::Code::InvalidArgument,
            text: "too large".to_owned(),
        };
        match keys.contains("large") {
            true => problems.extend(batches.split(batch, error.into()).unwrap()),
            false => written.push(keys),
        }
    }
    assert_eq!(written, ["abc", "de"]);
    assert_eq!(problems, ["the key large is not mirrored: too large"]);

    let outage = batches.split(Vec::new(), catena_client::Error::Deadline.into());
    assert!(outage.is_err());
}

#[test]
fn keys_of_a_prefix_that_is_left_out_are_not_deleted() {
    let (target, mut source) = (
        replica_with(&[("/a/1", 1), ("/b/1", 2)]),
        Replica::default(),
    );
    source.left_out.insert("/a/".to_owned(), String::new());
    assert_eq!(target.batches_from(&source).0, [[("/b/1".into(), None)]]);
}
