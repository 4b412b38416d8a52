//! [`Exporter`]: the tasks that take spans and figures from the recorder.

use std::{sync::Arc, time::Duration};

use catena_client::{Kv, cadence};
use catena_registry::{Registry, channel::ChannelOptions};
use catena_telemetry::{
    metrics::{self, prometheus::IntCounterVec},
    trace::{Attribute, LogLine, Recorder, attribute},
};
use catena_util::task::spawn;
use parking_lot::Mutex;
use tokio::{sync::watch, task::JoinSet, time::timeout};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::{
    CollectorClient, Instance, REPORTS_ATTRIBUTE, Report, TraceSettings,
    collector::Collector,
    destination::{Destination, Queue},
    ingest_key_name,
    otlp::{Otlp, Resources},
    report,
    skywalking::SkyWalking,
};

/// How often spans are taken. A process that is killed loses the spans of this time.
const SPAN_INTERVAL: Duration = Duration::from_millis(250);

/// The time between two reports, until the collector asks for another one within these limits.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const REPORT_INTERVAL_MS: (u64, u64) = (100, 60_000);

/// How long a process that stops waits for its last export.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// What the exporter needs from its process.
pub struct Process {
    /// The source of spans and figures.
    pub recorder: Arc<Recorder>,
    /// The registry, in which the collector is found.
    pub registry: Registry,
    /// The options of calls to the collector.
    pub channel_options: ChannelOptions,
    /// The store, which has the collector's key.
    pub kv: Arc<dyn Kv>,
    /// The namespace in the store.
    pub namespace: String,
    /// The version of the program, or empty.
    pub version: String,
    /// The address or the name of the machine, or empty.
    pub machine: String,
    /// The metrics of the process.
    pub metrics: Arc<metrics::Registry>,
    /// Whether the process only passes on the calls of another program. Its reports then have only the
    /// figures of those calls, because its CPU time and its version are not the program's.
    pub is_proxy: bool,
}

/// Exports until it is stopped or dropped.
pub struct Exporter {
    stopping: CancellationToken,
    task: AbortOnDropHandle<()>,
}

impl Exporter {
    /// Starts the tasks. Spans are recorded at once, so that a process that resumes work after a crash
    /// misses none. Recording stops if the registry has no collector and there is no other destination.
    pub fn start(settings: &TraceSettings, process: Process) -> Result<Self, String> {
        for problem in &settings.problems {
            tracing::warn!("{problem}");
        }

        let counters = |name, help| {
            let counters = process.metrics.counters(name, help, &["destination"]);
            counters.map_err(|error| error.to_string())
        };
        let mut export = Export {
            counters: [
                counters(
                    "catena_spans_exported_total",
                    "Spans that a destination has accepted.",
                )?,
                counters(
                    "catena_spans_dropped_total",
                    "Spans that were dropped, because a destination was slow, full or absent.",
                )?,
            ],
            log_counters: [
                counters(
                    "catena_log_lines_exported_total",
                    "Log lines of recorded traces that the collector has accepted.",
                )?,
                counters(
                    "catena_log_lines_dropped_total",
                    "Log lines of recorded traces that have not reached the collector.",
                )?,
            ],
            settings: settings.clone(),
            process: Arc::new(process),
            queues: Vec::new(),
            logs: None,
            senders: JoinSet::new(),
        };

        let stopping = CancellationToken::new();
        if settings.is_off {
            let task = AbortOnDropHandle::new(spawn(async {}));
            return Ok(Self { stopping, task });
        }

        export.add_outside_destinations()?;
        export.process.recorder.start_spans();
        let task = AbortOnDropHandle::new(spawn(export.run(stopping.clone())));
        Ok(Self { stopping, task })
    }

    /// Sends the last spans.
    pub async fn stop(self) {
        self.stopping.cancel();
        let _dropped_otherwise = timeout(STOP_TIMEOUT, self.task).await;
    }
}

struct Export {
    settings: TraceSettings,
    process: Arc<Process>,
    /// Of exported and of dropped spans.
    counters: [IntCounterVec; 2],
    log_counters: [IntCounterVec; 2],
    queues: Vec<Queue>,
    logs: Option<Queue<LogLine>>,
    senders: JoinSet<()>,
}

impl Export {
    fn add_outside_destinations(&mut self) -> Result<(), String> {
        if let Some(otlp) = self.settings.otlp.clone() {
            let resources = Resources {
                service_name: self
                    .settings
                    .service_name
                    .clone()
                    .zip(Some(self.process.recorder.clone())),
                ..self.resources()
            };
            self.add("otlp", Arc::new(Otlp::new(otlp, resources)?));
        }

        if !self.settings.skywalking.is_empty() {
            self.add(
                "skywalking",
                Arc::new(SkyWalking::new(&self.settings.skywalking)?),
            );
            self.process.recorder.start_sw8();
        }
        Ok(())
    }

    fn add(&mut self, name: &'static str, destination: Arc<dyn Destination>) {
        let counters = self
            .counters
            .each_ref()
            .map(|it| it.with_label_values(&[name]));
        let queue = Queue::start((name, "spans"), destination, counters, &mut self.senders);
        self.queues.push(queue);
        self.process.recorder.start_spans();
    }

    fn add_collector(&mut self, collector: Arc<Collector>) {
        let name = "collector";
        self.add(name, collector.clone());
        let counters = self.log_counters.each_ref();
        let counters = counters.map(|it| it.with_label_values(&[name]));
        let queue =
            Queue::<LogLine>::start((name, "log lines"), collector, counters, &mut self.senders);
        self.logs = Some(queue);
        self.process.recorder.start_collecting();
    }

    fn resources(&self) -> Resources {
        let own = [
            ("telemetry.sdk.name", "catena"),
            ("telemetry.sdk.language", "rust"),
            ("service.version", &self.process.version),
        ];
        let own = own.into_iter().filter(|(_, text)| !text.is_empty());
        let given = self
            .settings
            .resource
            .iter()
            .map(|(key, text)| (&**key, &**text));

        Resources {
            service_name: None,
            attributes: own
                .chain(given)
                .map(|(key, text)| attribute(key, text.into()))
                .collect(),
        }
    }

    /// The collector, and whether it is registered. The receiver changes once that is known.
    fn collector(&self) -> (Arc<Collector>, watch::Receiver<bool>) {
        let (process, (sender, is_registered)) = (&self.process, watch::channel(false));
        let (registry, options) = (process.registry.clone(), process.channel_options.clone());
        let client = CollectorClient::new(registry, options, move |change| {
            if change.synced || !change.all.is_empty() {
                sender.send_replace(!change.all.is_empty());
            }
        });

        let mut resources = self.resources();
        resources
            .attributes
            .push(attribute(REPORTS_ATTRIBUTE, Attribute::Boolean(true)));

        let collector = Collector {
            client,
            resources,
            kv: process.kv.clone(),
            key_name: ingest_key_name(&process.namespace),
            key: Mutex::default(),
        };
        (Arc::new(collector), is_registered)
    }

    async fn run(mut self, stopping: CancellationToken) {
        let (collector, mut is_registered) = self.collector();
        let started = catena_util::since_1970();
        let mut reports = None;
        while !stopping.is_cancelled() {
            tokio::select! {
                Ok(()) = is_registered.changed(), if reports.is_none() => {
                    if !*is_registered.borrow_and_update() {
                        if self.queues.is_empty() {
                            self.process.recorder.stop_spans();
                        }
                        continue;
                    }
                    self.add_collector(collector.clone());
                    self.process.recorder.start_figures();
                    let task = send_reports(self.process.clone(), collector.clone(), started);
                    reports = Some(AbortOnDropHandle::new(spawn(task)));
                }
                () = cadence::pause(SPAN_INTERVAL), if !self.queues.is_empty() => self.take_spans(),
                () = stopping.cancelled() => {}
            }
        }

        self.take_spans();
        self.queues.clear();
        self.logs = None;
        if reports.take().is_some() {
            let last = Report {
                is_last: true,
                ..next_report(&self.process, started)
            };
            let _not_repeated = collector.report(&last).await;
        }

        while self.senders.join_next().await.is_some() {}
    }

    fn take_spans(&self) {
        let (spans, dropped) = self.process.recorder.take_spans();
        let spans = Vec::from_iter(spans.into_iter().map(Arc::new));
        for queue in &self.queues {
            queue.push(&spans, dropped);
        }
        if let Some(queue) = &self.logs {
            let (lines, dropped) = self.process.recorder.take_logs();
            queue.push(&Vec::from_iter(lines.into_iter().map(Arc::new)), dropped);
        }
    }
}

/// A report that fails is not repeated: late figures would look like a peak of load.
async fn send_reports(process: Arc<Process>, collector: Arc<Collector>, started: Duration) {
    let mut interval = REPORT_INTERVAL;
    loop {
        cadence::pause(interval).await;
        match collector.report(&next_report(&process, started)).await {
            Ok(receipt) => {
                let (min, max) = REPORT_INTERVAL_MS;
                interval = Duration::from_millis(receipt.interval_ms.clamp(min, max));
            }
            Err(failure) => tracing::debug!(
                cause = failure.cause,
                "cannot send a report to the collector"
            ),
        }
    }
}

fn next_report(process: &Process, started: Duration) -> Report {
    let of_operations = Report {
        series: report::series(process.recorder.take_figures()),
        machine: process.machine.clone(),
        ..Report::default()
    };
    if process.is_proxy {
        return of_operations;
    }

    let instances = process
        .recorder
        .origins()
        .into_iter()
        .map(|origin| Instance {
            service: origin.service().to_owned(),
            id: origin.instance().to_owned(),
            version: process.version.clone(),
            started_ms: started.as_millis() as i64,
        });

    Report {
        instances: instances.filter(|it| !it.id.is_empty()).collect(),
        metrics: report::metrics(
            &process
                .metrics
                .render_some(report::is_reported)
                .unwrap_or_default(),
        ),
        ..of_operations
    }
}
