//! [`Fleet`]: when instances have started and stopped, and how much CPU they use.
//!
//! For an instance that sends no reports, its registration takes their place.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use catena_exporter::Instance;

use crate::ProcessReport;
use crate::alerts::detect::clock::{Clock, LONG, SHORT};

/// The most instances that are remembered.
const MEMBERS_MAX: usize = 10_000;

/// How long an instance and its CPU time are remembered, and the buckets between two CPU times.
const KEPT: i64 = 2 * LONG;
const CPU_STEP: i64 = 10;

pub(crate) struct Member {
    pub(crate) instance: Instance,
    pub(crate) reported_ms: i64,
    pub(crate) is_silent: bool,
    /// When it has first reported, if its service has run before.
    pub(crate) deployed_ms: Option<i64>,
    /// Whether no earlier instance has had its version.
    pub(crate) is_new_version: bool,
    sends_reports: bool,
    first_ms: i64,
    cpu_seconds: VecDeque<(i64, f64)>,
}

impl Member {
    /// The cores that its process has used in a period.
    pub(crate) fn cores(&self, start_ms: i64, end_ms: i64) -> Option<f64> {
        let times = self.cpu_seconds.iter();
        let mut times = times.filter(|it| (start_ms..=end_ms).contains(&it.0));
        let (first, last) = (times.next()?, times.next_back()?);
        Some((last.1 - first.1) * 1000.0 / (last.0 - first.0) as f64)
    }
}

/// The instances by service and id.
#[derive(Default)]
pub(crate) struct Fleet(BTreeMap<(String, String), Member>);

impl Fleet {
    pub(crate) fn sample(
        &mut self,
        processes: &[Arc<ProcessReport>],
        registered: &[Instance],
        clock: Clock,
    ) {
        self.0.retain(|_, member| {
            member.is_silent = true;
            member.reported_ms > clock.ago(KEPT)
        });

        for process in processes {
            let mut metrics = process.metrics.iter();
            let cpu = metrics.find(|it| it.name == "process_cpu_seconds_total");
            for instance in &process.instances {
                let Some(member) = self.member(instance, clock) else {
                    continue;
                };
                (member.is_silent, member.reported_ms) = (false, process.received_ms);
                member.sends_reports = true;
                let times = &mut member.cpu_seconds;
                if times.back().is_none_or(|it| it.0 <= clock.ago(CPU_STEP)) {
                    times.retain(|it| it.0 > clock.ago(KEPT));
                    times.extend(cpu.map(|cpu| (clock.now_ms, cpu.value)));
                }
            }
        }

        for instance in registered {
            let known = self.get(&instance.service, &instance.id);
            if known.is_none_or(|it| !it.sends_reports)
                && let Some(member) = self.member(instance, clock)
            {
                (member.is_silent, member.reported_ms) = (false, clock.now_ms);
            }
        }
    }

    /// Finds an instance, or adds it if it has started.
    fn member(&mut self, instance: &Instance, clock: Clock) -> Option<&mut Member> {
        let key = (instance.service.clone(), instance.id.clone());
        let is_known = self.0.get(&key).is_some_and(|it| it.instance == *instance);
        if !is_known && self.0.len() < MEMBERS_MAX {
            let earlier = self.of(&instance.service);
            let earlier: Vec<_> = earlier
                .filter(|it| it.first_ms < clock.ago(SHORT))
                .collect();
            let member = Member {
                instance: instance.clone(),
                reported_ms: clock.now_ms,
                is_silent: false,
                deployed_ms: (!earlier.is_empty()).then_some(clock.now_ms),
                is_new_version: (earlier.iter()).all(|it| it.instance.version != instance.version),
                sends_reports: false,
                first_ms: clock.now_ms,
                cpu_seconds: VecDeque::new(),
            };
            self.0.insert(key.clone(), member);
        }
        self.0.get_mut(&key)
    }

    /// The instances of a service.
    pub(crate) fn of(&self, service: &str) -> impl Iterator<Item = &Member> {
        let from = self.0.range((service.to_owned(), String::new())..);
        let members = from.map(|(_, member)| member);
        members.take_while(move |it| it.instance.service == service)
    }

    pub(crate) fn get(&self, service: &str, id: &str) -> Option<&Member> {
        self.0.get(&(service.to_owned(), id.to_owned()))
    }

    /// The time of the last report of a service, if all its instances are silent.
    pub(crate) fn down_since(&self, service: &str) -> Option<i64> {
        let is_down = self.of(service).all(|it| it.is_silent);
        let times = self.of(service).map(|it| it.reported_ms);
        times.max().filter(|_| is_down)
    }

    pub(crate) fn services(&self) -> Vec<String> {
        let mut services: Vec<_> = self.0.keys().map(|key| key.0.clone()).collect();
        services.dedup();
        services
    }
}
