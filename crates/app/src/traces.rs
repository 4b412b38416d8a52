//! The tracers of a process's services, and the start of their exporter.

use catena_exporter::{Exporter, Process};
use catena_registry::channel::ChannelOptions;
use catena_telemetry::trace::Tracer;
use catena_util::platform::host_name;

use crate::{App, StartError};

impl App {
    /// The tracer of a service of this process.
    #[doc(hidden)]
    pub fn tracer(&self, service: &str) -> Tracer {
        self.inner.recorder.tracer(service)
    }

    /// The options of calls to other services, with the certificates in the settings.
    #[doc(hidden)]
    pub fn channel_options(&self) -> ChannelOptions {
        self.inner.settings.tls.channel_options()
    }

    /// The tracer for the calls that this process passes on for an instance of another program.
    #[doc(hidden)]
    pub fn trace_calls_of(&self, service: &str, id: &str) -> Result<Tracer, StartError> {
        let tracer = self.tracer(service);
        tracer.set_instance(id);
        self.start_exporter_as(true)?;
        Ok(tracer)
    }

    /// Starts the exporter with the first service or queue. A program with neither has no spans.
    pub(crate) fn start_exporter(&self) -> Result<(), StartError> {
        self.start_exporter_as(false)
    }

    fn start_exporter_as(&self, is_proxy: bool) -> Result<(), StartError> {
        let (inner, mut running) = (&self.inner, self.inner.running.lock());
        if running.exporter.is_none() && !inner.draining.is_cancelled() {
            let process = Process {
                recorder: inner.recorder.clone(),
                registry: self.registry(),
                channel_options: self.channel_options(),
                kv: self.kv(),
                namespace: self.namespace().to_owned(),
                version: inner
                    .settings
                    .attributes
                    .version
                    .clone()
                    .unwrap_or_default(),
                machine: inner.settings.host.clone().unwrap_or_else(host_name),
                metrics: self.metrics(),
                is_proxy,
            };

            let exporter = Exporter::start(&inner.settings.traces, process);
            running.exporter = Some(exporter.map_err(StartError::Setting)?);
        }
        Ok(())
    }
}
