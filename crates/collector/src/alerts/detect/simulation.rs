//! [`Simulation`]: a small system that reports to a detector in virtual time.
//!
//! ```text
//!   gateway ──► shop (2 instances) ──► database, cache, bank
//!                 └── topic "mail" ──► mailer
//! ```

use std::time::Duration;

use catena_exporter::{Figures, Instance, Kind, Metric, Report, SeriesKey};
use catena_telemetry::trace::latency_bucket;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{detector::Detector, objectives::Objectives};
use crate::{
    alerts::{Incident, diagnose::causes::Publication},
    health::Check,
    history::History,
};

const BUCKET_MS: i64 = 10_000;

pub(super) struct Simulation {
    /// Requests in each bucket.
    pub(super) load: usize,
    /// Where a fault is, its delay in milliseconds, and its share of failures.
    pub(super) fault: (&'static str, f64, f64),
    /// The instances of `shop`.
    pub(super) shops: [Instance; 2],
    /// The service that neither reports nor answers.
    pub(super) dead: &'static str,
    /// The most messages that `mailer` takes in a bucket.
    pub(super) capacity: usize,
    /// How long the first message of each bucket stalls `mailer`, in milliseconds.
    pub(super) stall_ms: f64,
    /// How long all messages wait because `mailer` is paused, or because the queue is the `fault`.
    pub(super) wait_ms: f64,
    /// The gauges of `gateway`.
    pub(super) gauges: Vec<Metric>,
    /// Whether the reports of `gateway` say that it shuts down.
    pub(super) is_stopping: bool,
    pub(super) checks: Vec<Check>,
    pub(super) publications: Vec<Publication>,
    pub(super) incidents: Vec<Incident>,
    pub(super) now_ms: i64,
    pub(super) rng: StdRng,
    lag: usize,
    series: Vec<(SeriesKey, Figures)>,
    history: History,
    pub(super) detector: Detector,
}

/// The latency of an operation in milliseconds, and whether it has failed.
type Outcome = (f64, bool);

pub(super) fn instance(service: &str, id: &str) -> Instance {
    Instance {
        service: service.to_owned(),
        id: id.to_owned(),
        ..Instance::default()
    }
}

pub(super) fn gauge(name: &str, labels: &[(&str, &str)], value: f64) -> Metric {
    let labels = labels.iter().map(|it| (it.0.to_owned(), it.1.to_owned()));
    Metric {
        name: name.to_owned(),
        labels: labels.collect(),
        value,
    }
}

impl Simulation {
    pub(super) fn new(seed: u64) -> Self {
        let (history, now_ms) = (History::new(Duration::from_secs(10)), 1_800_000_000_000);
        Self {
            load: 10,
            fault: ("", 0.0, 0.0),
            shops: ["1", "2"].map(|id| instance("shop", id)),
            dead: "",
            capacity: 100,
            stall_ms: 0.0,
            wait_ms: 0.0,
            gauges: Vec::new(),
            is_stopping: false,
            checks: Vec::new(),
            publications: Vec::new(),
            incidents: Vec::new(),
            now_ms,
            rng: StdRng::seed_from_u64(seed),
            lag: 0,
            series: Vec::new(),
            detector: Detector::new(history.clone(), now_ms),
            history,
        }
    }

    /// Replaces the collector by one that knows only the incidents.
    pub(super) fn fail_over(&mut self) {
        self.history = History::new(self.history.resolution());
        self.detector = Detector::new(self.history.clone(), self.now_ms);
    }

    pub(super) fn run(&mut self, buckets: usize) {
        (0..buckets).for_each(|_| self.step());
    }

    pub(super) fn step(&mut self) {
        (0..self.load).for_each(|number| self.request(number % 2));
        let taken = self.lag.min(self.capacity) * usize::from(self.dead != "mailer");

        // The messages of a bucket arrive at once, and each waits for those before it.
        let (names, mut wait_ms) = (["mailer", "1", "shop", "mail"], self.wait_ms);
        for number in 0..taken {
            let stall = (self.stall_ms * f64::from(number == 0), false);
            let outcome = both(self.work("mailer", 3.0), stall);
            self.count(names, Kind::Wait, (wait_ms, false));
            self.count(names, Kind::Consume, outcome);
            wait_ms += outcome.0;
        }
        self.lag -= taken;

        let labels = [("group", "mailer"), ("topic", "mail")];
        let lag = gauge("catena_queue_lag", &labels, self.lag as f64);
        let processes = [
            (instance("gateway", "1"), self.gauges.clone()),
            (instance("mailer", "1"), vec![lag]),
            (self.shops[0].clone(), Vec::new()),
            (self.shops[1].clone(), Vec::new()),
        ];

        self.now_ms += BUCKET_MS;
        for (instance, metrics) in processes {
            if instance.service != self.dead {
                let report = Report {
                    is_last: self.is_stopping && instance.service == "gateway",
                    machine: "a".to_owned(),
                    instances: vec![instance],
                    series: std::mem::take(&mut self.series),
                    metrics,
                };
                self.history.add(report, self.now_ms - 1);
            }
        }

        self.detector
            .observe(&Objectives::default(), self.checks.clone(), self.now_ms);
        (self.detector).update(&mut self.incidents, &self.publications);
    }

    fn request(&mut self, shop: usize) {
        let id = &self.shops[shop].id.clone();
        let mut outcome = (1.0, true);
        if self.dead != "shop" {
            outcome = both(
                self.work("shop", 2.0),
                self.work(&format!("shop {id}"), 1.0),
            );

            let peers = [
                ("database", Kind::Database),
                ("cache", Kind::Cache),
                ("bank", Kind::Call),
            ];
            for (peer, kind) in peers {
                let call = self.work(peer, 5.0);
                self.count(["shop", id, peer, ""], kind, call);
                outcome = both(outcome, call);
            }
            self.count(["shop", id, "", "POST /"], Kind::Request, outcome);

            let publication = self.work("queue", 1.0);
            self.count(["shop", id, "queue", "mail"], Kind::Publish, publication);
            self.lag += 1;
            outcome = both(outcome, self.work(&format!("way to {id}"), 1.0));
            self.count(["gateway", "1", "shop", id], Kind::Call, outcome);
        }

        let outcome = both(outcome, self.work("gateway", 1.0));
        self.count(["gateway", "1", "", "POST /"], Kind::Request, outcome);
    }

    /// Healthy work varies, is slower under load, and rarely stalls or fails.
    fn work(&mut self, place: &str, mean_ms: f64) -> Outcome {
        let is_faulty = f64::from(self.fault.0 == place);
        let usual_ms = mean_ms * self.rng.random_range(0.5..1.5) * (1.0 + self.load as f64 / 50.0);
        let stall_ms = 400.0 * f64::from(self.rng.random_bool(0.0005));
        let has_failed = self
            .rng
            .random_bool(0.0001_f64.max(is_faulty * self.fault.2));
        (usual_ms + stall_ms + is_faulty * self.fault.1, has_failed)
    }

    fn count(&mut self, names: [&str; 4], kind: Kind, (latency_ms, has_failed): Outcome) {
        let [service, instance, peer, detail] = names.map(str::to_owned);
        let key = SeriesKey {
            service,
            instance,
            kind,
            peer,
            detail,
        };

        let bucket = latency_bucket(Duration::from_secs_f64(latency_ms / 1000.0));
        let figures = Figures {
            count: 1,
            errors: has_failed.into(),
            latencies: vec![(bucket.try_into().unwrap(), 1)],
        };
        match self.series.iter_mut().find(|it| it.0 == key) {
            Some((_, sum)) => sum.add(&figures),
            None => self.series.push((key, figures)),
        }
    }
}

fn both(first: Outcome, second: Outcome) -> Outcome {
    (first.0 + second.0, first.1 || second.1)
}
