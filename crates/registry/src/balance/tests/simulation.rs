//! Simulations in virtual time. Calls arrive at random moments. Each server processes a few calls
//! at a time with a latency of its own, and queues the rest. The random generator is seeded, so
//! every run gives the same results.

use std::{
    cmp::Reverse,
    collections::{BinaryHeap, HashMap, VecDeque},
    fmt::{self, Display},
    sync::Arc,
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::SmallRng};

use super::reference::{Kind, Reference, Ticket};
use crate::{
    Instance, ServiceName,
    balance::{Algorithm, Balancer, Class, Context, Options, Outcome, Token},
};

const SEED: u64 = 0x5eed_ba1a;

/// An instance with default values. Its address contains its id.
pub(in crate::balance) fn instance(id: &str) -> Instance {
    let service = ServiceName::new("user").unwrap();
    let endpoint = format!("grpc://{id}:50051").parse().unwrap();
    Instance::new(service, id, vec![endpoint])
}

pub(super) fn fleet(count: usize) -> Vec<Arc<Instance>> {
    let ids = (0..count).map(|number| format!("i{number:04}"));
    ids.map(|id| Arc::new(instance(&id))).collect()
}

pub(super) fn secs(secs: f64) -> Duration {
    Duration::from_secs_f64(secs)
}

/// How a server processes calls.
#[derive(Clone, Copy)]
struct Behaviour {
    latency: f64,
    fails: bool,
}

const NORMAL: Behaviour = Behaviour {
    latency: 0.010,
    fails: false,
};

/// The number of calls that a server processes at the same time.
const WORKERS: usize = 16;

struct Call {
    at: Duration,
    ticket: CallToken,
}

/// The balancer under test.
#[derive(Clone, Copy, Debug)]
enum BalancerKind {
    Catena(Algorithm),
    Reference(Kind),
}

impl Display for BalancerKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Catena(algorithm) => algorithm.fmt(f),
            Self::Reference(kind) => write!(f, "{kind:?}'s"),
        }
    }
}

/// Other projects' balancers, whose results are printed for comparison.
const REFERENCES: [BalancerKind; 3] = [
    BalancerKind::Reference(Kind::Kratos),
    BalancerKind::Reference(Kind::GoZero),
    BalancerKind::Reference(Kind::Linkerd),
];

/// A balancer of either kind.
enum TestedBalancer {
    Catena(Box<Balancer>),
    Reference(Reference),
}

/// What the balancer needs back when a call ends.
enum CallToken {
    Catena(Token),
    Reference(Ticket),
}

impl TestedBalancer {
    fn new(kind: BalancerKind) -> Self {
        match kind {
            BalancerKind::Catena(algorithm) => Self::Catena(Box::new(Balancer::new(Options {
                algorithm,
                ..Options::default()
            }))),
            BalancerKind::Reference(kind) => Self::Reference(Reference::new(kind)),
        }
    }

    fn apply(&mut self, fleet: &[Arc<Instance>], now: Duration) {
        match self {
            Self::Catena(balancer) => balancer.apply(fleet, now),
            Self::Reference(reference) => {
                reference.apply(fleet.iter().map(|instance| instance.id.clone()));
            }
        }
    }

    fn pick(&mut self, now: Duration, rng: &mut SmallRng) -> (String, CallToken) {
        match self {
            Self::Catena(balancer) => {
                let pick = balancer.pick(&Context::default(), now, rng).unwrap();
                (pick.instance.id.clone(), CallToken::Catena(pick.token))
            }
            Self::Reference(reference) => {
                let (id, ticket) = reference.pick(now, rng);
                (id, CallToken::Reference(ticket))
            }
        }
    }

    fn done(&mut self, picked: CallToken, class: Class, now: Duration) {
        match (self, picked) {
            (Self::Catena(balancer), CallToken::Catena(token)) => {
                balancer.done(token, Outcome::from(class), now);
            }
            (Self::Reference(reference), CallToken::Reference(ticket)) => {
                reference.done(ticket, class == Class::Failure, now);
            }
            (Self::Catena(_), CallToken::Reference(_))
            | (Self::Reference(_), CallToken::Catena(_)) => {
                unreachable!("a call ends at the balancer that picked its instance")
            }
        }
    }

    fn in_flight(&self, id: &str) -> usize {
        match self {
            Self::Catena(balancer) => {
                let mut views = balancer.instances();
                let view = views.find(|view| view.instance.id == id);
                view.map_or(0, |view| view.in_flight as usize)
            }
            Self::Reference(reference) => reference.in_flight(id),
        }
    }
}

#[derive(Default)]
struct Server {
    working: usize,
    queue: VecDeque<Call>,
}

/// A completed call.
struct Record {
    at: Duration,
    id: String,
    latency: f64,
}

struct Simulation {
    balancer: TestedBalancer,
    rng: SmallRng,
    behaviour: HashMap<String, Behaviour>,
    servers: HashMap<String, Server>,
    /// When each running call ends: time, number of the call, server.
    ends: BinaryHeap<Reverse<(Duration, u64, String)>>,
    working: HashMap<u64, Call>,
    next: u64,
    now: Duration,
    records: Vec<Record>,
}

impl Simulation {
    fn new(kind: BalancerKind, count: usize) -> Self {
        let mut balancer = TestedBalancer::new(kind);
        balancer.apply(&fleet(count), Duration::ZERO);
        Self {
            balancer,
            rng: SmallRng::seed_from_u64(SEED),
            behaviour: HashMap::new(),
            servers: HashMap::new(),
            ends: BinaryHeap::new(),
            working: HashMap::new(),
            next: 0,
            now: Duration::ZERO,
            records: Vec::new(),
        }
    }

    /// Simulates `rate` calls per second for a number of seconds.
    fn run(&mut self, rate: f64, seconds: f64) {
        let end = self.now + secs(seconds);
        loop {
            let pause = -(1.0 - self.rng.random::<f64>()).ln() / rate;
            let arrival = self.now + secs(pause);
            self.advance(arrival.min(end));
            if arrival >= end {
                return;
            }
            self.arrive();
        }
    }

    fn advance(&mut self, until: Duration) {
        while let Some(Reverse((at, _, _))) = self.ends.peek()
            && *at <= until
        {
            let Some(Reverse((at, number, id))) = self.ends.pop() else {
                return;
            };
            self.now = at;
            self.finish(number, &id);
        }
        self.now = until;
    }

    fn arrive(&mut self) {
        let now = self.now;
        let (id, ticket) = self.balancer.pick(now, &mut self.rng);
        let call = Call { at: now, ticket };
        let server = self.servers.entry(id.clone()).or_default();
        if server.working < WORKERS {
            server.working += 1;
            self.start(call, id);
        } else {
            server.queue.push_back(call);
        }
    }

    fn start(&mut self, call: Call, id: String) {
        let latency = self.behaviour_of(&id).latency * self.rng.random_range(0.8..1.2);
        self.next += 1;
        self.ends
            .push(Reverse((self.now + secs(latency), self.next, id)));
        self.working.insert(self.next, call);
    }

    fn finish(&mut self, number: u64, id: &str) {
        let call = self.working.remove(&number).unwrap();
        let class = if self.behaviour_of(id).fails {
            Class::Failure
        } else {
            Class::Success
        };

        self.records.push(Record {
            at: call.at,
            id: id.to_owned(),
            latency: (self.now - call.at).as_secs_f64(),
        });
        self.balancer.done(call.ticket, class, self.now);

        let server = self.servers.get_mut(id).unwrap();
        match server.queue.pop_front() {
            Some(next) => self.start(next, id.to_owned()),
            None => server.working -= 1,
        }
    }

    fn behaviour_of(&self, id: &str) -> Behaviour {
        self.behaviour.get(id).copied().unwrap_or(NORMAL)
    }

    /// The 99th percentile of latency, over calls that started after `from`.
    fn p99(&self, from: f64, only: impl Fn(&Record) -> bool) -> f64 {
        let records = self.records.iter();
        let chosen = records.filter(|record| record.at >= secs(from) && only(record));
        let mut latencies: Vec<f64> = chosen.map(|record| record.latency).collect();
        latencies.sort_by(f64::total_cmp);
        latencies[latencies.len() * 99 / 100]
    }

    /// The fraction of the calls between two moments that went to `id`.
    fn share(&self, id: &str, from: f64, to: f64) -> f64 {
        let within = |record: &&Record| (secs(from)..secs(to)).contains(&record.at);
        let all = self.records.iter().filter(within).count();
        let records = self.records.iter().filter(within);
        records.filter(|record| record.id == id).count() as f64 / all as f64
    }
}

/// One of ten instances is ten times slower than the others. Returns the ratio of the p99 latency
/// of all calls to that of the calls to the other nine.
fn p99_with_slow_instance(kind: BalancerKind) -> f64 {
    let mut simulation = Simulation::new(kind, 10);
    let slow = Behaviour {
        latency: 0.100,
        ..NORMAL
    };
    simulation.behaviour.insert("i0003".to_owned(), slow);
    simulation.run(1000.0, 20.0);
    let ratio = simulation.p99(3.0, |_| true) / simulation.p99(3.0, |record| record.id != "i0003");
    println!("{kind}: p99 with a slow instance is {ratio:.2} times the fleet's");
    ratio
}

#[test]
fn slow_instance_does_not_affect_p99() {
    assert!(p99_with_slow_instance(BalancerKind::Catena(Algorithm::P2cEwma)) <= 2.0);
    assert!(p99_with_slow_instance(BalancerKind::Catena(Algorithm::Random)) >= 8.0);
    for kind in REFERENCES {
        p99_with_slow_instance(kind);
    }
}

/// One instance fails all calls immediately. Returns its fraction of all calls, after the first
/// three seconds.
fn share_of_failing_instance(kind: BalancerKind) -> f64 {
    let mut simulation = Simulation::new(kind, 10);
    let failing = Behaviour {
        latency: 0.0001,
        fails: true,
    };
    simulation.behaviour.insert("i0003".to_owned(), failing);
    simulation.run(1000.0, 20.0);
    let share = simulation.share("i0003", 3.0, 20.0);
    let percent = share * 100.0;
    println!("{kind}: a fast-failing instance gets {percent:.3} %");
    share
}

#[test]
fn fast_failing_instance_gets_few_calls() {
    for algorithm in Algorithm::ALL {
        let share = share_of_failing_instance(BalancerKind::Catena(algorithm));
        assert!(share <= 0.02, "{algorithm}: {share}");
    }
    for kind in REFERENCES {
        share_of_failing_instance(kind);
    }
}

/// One instance stops responding. Returns how many of 10,000 calls are waiting for it.
fn calls_stuck_at_hanging_instance(kind: BalancerKind) -> usize {
    let mut simulation = Simulation::new(kind, 10);
    simulation.run(1000.0, 5.0);
    let hanging = Behaviour {
        latency: 1000.0,
        ..NORMAL
    };
    simulation.behaviour.insert("i0003".to_owned(), hanging);
    simulation.run(1000.0, 10.0);
    let stuck = simulation.balancer.in_flight("i0003");
    println!("{kind}: a hanging instance holds {stuck} of 10,000 calls");
    stuck
}

#[test]
fn hanging_instance_is_detected_before_its_calls_end() {
    assert!(calls_stuck_at_hanging_instance(BalancerKind::Catena(Algorithm::P2cEwma)) < 5);
    for kind in REFERENCES {
        calls_stuck_at_hanging_instance(kind);
    }
}

/// The share of a new instance, relative to a fair share, in its first three seconds and after slow
/// start.
fn shares_of_new_instance(kind: BalancerKind) -> (f64, f64) {
    let mut simulation = Simulation::new(kind, 9);
    simulation.run(1000.0, 10.0);
    simulation.balancer.apply(&fleet(10), simulation.now);
    simulation.run(1000.0, 60.0);
    let first = simulation.share("i0009", 10.0, 13.0) * 10.0;
    let later = simulation.share("i0009", 40.0, 70.0) * 10.0;
    println!("{kind}: a new instance gets {first:.2}, then {later:.2} of its share");
    (first, later)
}

#[test]
fn new_instance_reaches_its_share() {
    for algorithm in [Algorithm::P2cEwma, Algorithm::Wrr, Algorithm::LeastRequest] {
        let (first, later) = shares_of_new_instance(BalancerKind::Catena(algorithm));
        assert!(first < 0.6, "{algorithm}: {first}");
        assert!((0.75..1.25).contains(&later), "{algorithm}: {later}");
    }
    for kind in REFERENCES {
        shares_of_new_instance(kind);
    }
}

#[test]
fn recovered_instance_returns_to_service() {
    let mut simulation = Simulation::new(BalancerKind::Catena(Algorithm::P2cEwma), 10);
    let failing = Behaviour {
        latency: 0.0001,
        fails: true,
    };
    simulation.behaviour.insert("i0003".to_owned(), failing);
    simulation.run(1000.0, 10.0);
    simulation.behaviour.clear();
    simulation.run(1000.0, 120.0);
    let share = simulation.share("i0003", 90.0, 130.0) * 10.0;
    assert!(share > 0.5, "{share} of its share");
}
