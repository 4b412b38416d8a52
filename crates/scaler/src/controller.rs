//! [`Controller`]: keeps the local processes at the number that the policies ask for.
//!
//! | role | does |
//! |---|---|
//! | leader | decides, and runs the instances; a new leader begins with the last recorded count |
//! | unknown, as without the store | keeps its instances running, and decides nothing |
//! | standby | drains the instances that it has from an earlier term |

use std::{collections::BTreeMap, time::Duration};

use catena_app::{
    App, Discovery, Registry, ServiceName,
    module::election::{Candidate, Role},
};
use catena_client::pb::Compare;
use catena_collector::Client;
use catena_telemetry::metrics::prometheus::IntGaugeVec;
use catena_util::task::{join_all, spawn_blocking};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use crate::{
    Decider, Metric, Policies, Record, cpu::CpuTimes, launcher::Launcher, load::Load, pool::Pool,
    record::election_name,
};

/// How often processes are checked.
const TICK: Duration = Duration::from_millis(500);

/// The time limit of a query to the store or the collector.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a leader that stops waits until its successor's instances are ready.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Default)]
struct Scaled {
    pool: Pool,
    decider: Decider,
    record: Record,
    /// The record as it is in the store.
    written: Record,
    /// Whether the last decision has found no policy. One more is awaited, because a new leader can
    /// be elected before its documents arrive.
    lacks_policy: bool,
    /// The first metric that had no samples at the last decision.
    missing: Option<Metric>,
}

pub(crate) struct Controller {
    pub(crate) app: App,
    /// Unlike the registry of `app`, it stays open during shutdown.
    pub(crate) registry: Registry,
    pub(crate) collector: Client,
    pub(crate) id: String,
    pub(crate) launcher: Launcher,
    pub(crate) interval: Duration,
    /// `None` until the documents have been read.
    pub(crate) policies: watch::Receiver<Option<Policies>>,
    pub(crate) instances: IntGaugeVec,
    pub(crate) utilization: IntGaugeVec,
}

type Services = BTreeMap<String, Scaled>;

impl Controller {
    /// Runs until the process stops, and then drains all instances.
    pub(crate) async fn run(self) {
        let candidate = Candidate::new(self.app.kv(), election_name(&self.app));
        let mut services = Services::new();
        tokio::select! {
            () = candidate.run(&self.id) => {}
            () = self.control(&candidate, &mut services) => {}
            () = self.app.closing().cancelled_owned() => {}
        }
        if timeout(QUERY_TIMEOUT, candidate.resign()).await == Ok(true) {
            let _too_late = timeout(HANDOVER_TIMEOUT, self.wait_for_successor(&mut services)).await;
        }
        join_all(services.into_values().map(|it| it.pool.close())).await;
        let _store_is_down = timeout(QUERY_TIMEOUT, self.registry.close()).await;
    }

    async fn control(&self, candidate: &Candidate, services: &mut Services) {
        let (mut term, mut next_decision) = (None, Instant::now());
        loop {
            self.discover(services).await;
            let (role, policies) = (candidate.role(), self.policies.borrow().clone());
            match (&role, policies) {
                (Role::Leader(leads), Some(policies)) => {
                    if term.as_ref() != Some(leads) && self.take_over(services).await {
                        term = Some(leads.clone());
                    }
                    if term.as_ref() == Some(leads)
                        && Instant::now() >= next_decision
                        && self.registry.is_store_up()
                    {
                        next_decision = Instant::now() + self.interval;
                        self.decide(&policies, services).await;
                    }
                }
                (Role::Standby, _) => services.values_mut().for_each(|it| it.record.desired = 0),
                _ => {}
            }

            let leads = match role {
                Role::Leader(leads) if term.as_ref() == Some(&leads) => Some(leads),
                _ => None,
            };
            self.apply(services, leads).await;
            sleep(TICK).await;
        }
    }

    /// Reads which instances are up. Without an answer, the last ones still count.
    async fn discover(&self, services: &mut Services) {
        let reads = services.iter_mut().map(async |(name, scaled)| {
            let name = ServiceName::lenient(name).ok()?;
            let found = timeout(QUERY_TIMEOUT, self.registry.instances(&name))
                .await
                .ok()?
                .ok()?;
            let callable = found.instances.iter().filter(|it| it.is_callable());
            scaled.pool.callable = callable.map(|it| it.id.clone()).collect();
            Some(())
        });
        join_all(reads).await;
    }

    /// Continues with the records of the last leader. Returns whether it could read them.
    async fn take_over(&self, services: &mut Services) -> bool {
        let Ok(Ok(records)) = timeout(QUERY_TIMEOUT, Record::latest(&self.app)).await else {
            return false;
        };
        services
            .values_mut()
            .for_each(|it| it.written = Record::default());
        for record in records {
            let scaled = services.entry(record.service.clone()).or_default();
            (scaled.written, scaled.record, scaled.decider) =
                (record.clone(), record, Decider::default());
        }
        true
    }

    async fn decide(&self, policies: &Policies, services: &mut Services) {
        let uses = |wanted: &[Metric]| {
            policies
                .0
                .iter()
                .flat_map(|it| it.targets())
                .any(|it| wanted.contains(&it.0))
        };

        let mut load = Load::default();
        if uses(&[Metric::RequestsPerSecond, Metric::QueueLag]) {
            match timeout(
                QUERY_TIMEOUT,
                Load::read(&self.collector, 2 * self.interval),
            )
            .await
            {
                Ok(Ok(read)) => load = read,
                Ok(Err(error)) => tracing::warn!(%error, "cannot read the load"),
                Err(_elapsed) => {
                    tracing::warn!("cannot read the load: the collector does not answer")
                }
            }
        }

        let times = match uses(&[Metric::Cpu]) {
            true => spawn_blocking(CpuTimes::read).await.ok(),
            false => None,
        };

        for (service, scaled) in services.iter_mut() {
            let lacks_policy = policies.of(service).is_none();
            if std::mem::replace(&mut scaled.lacks_policy, lacks_policy) && lacks_policy {
                scaled.record.desired = 0;
            }
        }
        self.utilization.reset();

        for policy in &policies.0 {
            let service = &policy.service;
            let Scaled {
                pool,
                decider,
                record,
                missing,
                ..
            } = services.entry(service.clone()).or_default();

            let cores = times.as_ref().map(|it| pool.cores(it)).unwrap_or_default();
            let samples = |metric| match policy.targets().find(|it| it.0 == metric) {
                Some((Metric::Cpu, _)) => cores.clone(),
                Some((Metric::QueueLag, target)) => pool.shares(load.lag(service, target)),
                _ => pool.shares(load.rate(service)),
            };

            let decision = decider.decide(policy, catena_util::now_ms(), record.desired, &samples);
            for (input, average) in decision
                .inputs
                .iter()
                .filter_map(|it| Some((it, it.average?)))
            {
                let gauge = self
                    .utilization
                    .with_label_values(&[service, input.metric.name()]);
                gauge.set((100.0 * average / input.target).round() as i64);
            }

            if decision.from != decision.to {
                tracing::info!(
                    service,
                    from = decision.from,
                    to = decision.to,
                    reason = decision.reason.text(),
                    "scaling"
                );
            }

            (record.service, record.min, record.max) = (service.clone(), policy.min, policy.max);
            *missing = decision
                .inputs
                .iter()
                .find(|it| it.recommended.is_none())
                .map(|it| it.metric);
            record.add(decision);
        }
    }

    /// Starts and drains processes. A leader also records the result.
    async fn apply(&self, services: &mut Services, leads: Option<Compare>) {
        self.instances.reset();
        for (
            service,
            Scaled {
                pool,
                record,
                lacks_policy,
                missing,
                ..
            },
        ) in services.iter_mut()
        {
            pool.stop_unready(self.launcher.start_timeout, self.registry.is_store_up());
            let most = if *lacks_policy {
                pool.running()
            } else {
                usize::MAX
            };
            pool.resize(service, most.min(record.desired as usize), &self.launcher);
            record.scaler.clone_from(&self.id);
            record.ready = pool.ready() as u32;

            pool.problem(record.desired as usize)
                .clone_into(&mut record.problem);
            if let (Some(metric), "", 1..) = (missing, &*record.problem, record.ready) {
                record.problem = format!(
                    "{} has no samples, so the count does not fall",
                    metric.name()
                );
            }

            for (state, count) in [("desired", record.desired), ("ready", record.ready)] {
                self.instances
                    .with_label_values(&[service, state])
                    .set(count.into());
            }
        }

        for scaled in services.values_mut().filter(|it| it.record != it.written) {
            if let Some(leads) = &leads {
                match timeout(QUERY_TIMEOUT, scaled.record.write(&self.app, leads.clone())).await {
                    Ok(Ok(())) => {}
                    _repeated_at_the_next_tick => break,
                }
            }
            scaled.written = scaled.record.clone();
        }

        services
            .retain(|_, it| it.written.desired > 0 || it.record.desired > 0 || !it.pool.is_empty());
    }

    async fn wait_for_successor(&self, services: &mut Services) {
        let is_replaced = |it: &Scaled| it.pool.callable.len() >= 2 * it.pool.ready();
        while !services.values().all(is_replaced) {
            sleep(TICK).await;
            self.discover(services).await;
        }
    }
}
