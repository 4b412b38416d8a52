//! The scaler as a part of the `catena` program.

use std::{net::IpAddr, time::Duration};

use catena_app::{
    Access, App, Registry, RunningService, Service, StartError,
    module::{Context, DocumentResult, Key, Module, ModuleSettings, Reader, clap},
};
use catena_observe::Client;
use catena_registry::RegistryOptions;
use tokio::sync::watch;

use crate::{
    Policies,
    controller::Controller,
    ctl,
    custom_metrics::CustomMetrics,
    launcher::{Launcher, read_commands},
    record::UTILIZATION,
};

/// The name in the registry.
pub const SCALER: &str = "catena-scaler";

#[rustfmt::skip]
const SETTINGS: [Key; 6] = [
    Key::new("commands", "FILE", "YAML file with the commands that start services other than the built-in ones"),
    Key::new("host", "IP", "Address of this machine on which the instances listen, each on a free port").default("127.0.0.1").parse(host),
    Key::duration("interval", "15s", "Time between two decisions. Rates are averages over twice this time").parse(interval),
    Key::duration("start-timeout", "2m", "Time after which an instance that is not up is replaced"),
    Key::duration("stop-timeout", "30s", "Time for an instance to finish its work after it is drained"),
    Key::boolean("kubernetes", "Start no processes, and serve the metrics for Kubernetes' autoscaler instead"),
];

/// The settings that concern only local processes.
const PROCESS_SETTINGS: [&str; 4] = ["commands", "host", "start-timeout", "stop-timeout"];

fn host(text: &str) -> Result<String, String> {
    let address = text
        .parse::<IpAddr>()
        .ok()
        .filter(|it| !it.is_unspecified());
    let expected = "expected an IP address at which callers reach this machine";
    address
        .map(|it| it.to_string())
        .ok_or_else(|| expected.to_owned())
}

fn interval(text: &str) -> Result<String, String> {
    let time = catena_text::duration(text).map_err(|error| error.to_string())?;
    match (Duration::from_secs(1)..=Duration::from_secs(600)).contains(&time) {
        true => Ok(text.to_owned()),
        false => Err("expected 1s to 10m".to_owned()),
    }
}

/// The scaler.
pub struct ScalerModule;

#[tonic::async_trait]
impl Module for ScalerModule {
    fn name(&self) -> &'static str {
        "scaler"
    }

    fn registered_name(&self) -> &'static str {
        SCALER
    }

    fn title(&self) -> &'static str {
        "Scaler"
    }

    fn serves(&self) -> &'static str {
        "/apis/custom.metrics.k8s.io/, /readyz, /metrics"
    }

    fn is_local(&self) -> bool {
        false
    }

    fn settings(&self) -> Vec<Key> {
        SETTINGS.to_vec()
    }

    fn check(&self, settings: &ModuleSettings) -> Result<(), String> {
        read_commands(settings.optional("commands")).map(drop)
    }

    fn tables(&self) -> &'static [&'static str] {
        &["policies"]
    }

    fn check_tables(&self, documents: &Reader<'_>) -> DocumentResult<()> {
        Policies::read(documents).map(drop)
    }

    async fn start(&self, context: &Context<'_>) -> Result<RunningService, StartError> {
        let (app, settings) = (context.app(), &context.settings);
        let is_given = |name: &&str| context.values().given(&format!("scaler.{name}")).is_some();
        if let Some(name) = PROCESS_SETTINGS.into_iter().find(is_given)
            && settings.boolean("kubernetes")
        {
            return Err(StartError::Setting(format!(
                "--scaler-{name} has no use with --scaler-kubernetes, which starts no processes"
            )));
        }
        let (documents, policies) = watch::channel(None);
        let metrics = CustomMetrics {
            collector: Client::new(app),
            policies: policies.clone(),
            period: 2 * settings.duration("interval"),
        };
        let service = Service::new(SCALER).http(metrics.routes());
        let (service, controller) = match settings.boolean("kubernetes") {
            // The API server has no token. It checks the rights of its own clients.
            true => (
                service
                    .without_traces()
                    .access("/apis/{*rest}", Access::Public),
                None,
            ),
            false => (service, Some(new_controller(context, policies)?)),
        };
        let served = context.serve_with_documents(service, Policies::read, move |_, it| {
            documents.send_replace(Some(it.tables.clone()));
        });
        let running = served.await?;
        if let Some(mut controller) = controller {
            running.id().clone_into(&mut controller.id);
            let task = tokio::spawn(controller.run());
            context.after_shutdown(async { drop(task.await) });
        }
        Ok(running)
    }

    fn commands(&self) -> Vec<clap::Command> {
        vec![ctl::command()]
    }

    async fn run_command(
        &self,
        app: &App,
        _command: &str,
        flags: &clap::ArgMatches,
    ) -> Result<String, StartError> {
        ctl::run(app, flags).await
    }
}

fn new_controller(
    context: &Context<'_>,
    policies: watch::Receiver<Option<Policies>>,
) -> Result<Controller, StartError> {
    let (app, settings, values) = (context.app(), &context.settings, context.values());
    if values.text("registry") == "embedded" {
        let problem = "the scaler passes --endpoints on to its instances, so it cannot run with --registry embedded";
        return Err(StartError::Setting(problem.to_owned()));
    }
    let unknown = |error| StartError::Setting(format!("cannot find this program's file: {error}"));
    let launcher = Launcher {
        program: std::env::current_exe().map_err(unknown)?,
        commands: read_commands(settings.optional("commands")).map_err(StartError::Setting)?,
        modules: context.modules(),
        values: values.clone(),
        host: settings.text("host").to_owned(),
        start_timeout: settings.duration("start-timeout"),
        stop_timeout: settings.duration("stop-timeout"),
    };
    let (metrics, mut options) = (app.metrics(), RegistryOptions::default());
    app.namespace().clone_into(&mut options.namespace);
    Ok(Controller {
        app: app.clone(),
        registry: Registry::new(app.kv(), options)?,
        collector: Client::new(app),
        id: String::new(),
        launcher,
        interval: settings.duration("interval"),
        policies,
        instances: metrics.gauges(
            "catena_scaling_instances",
            "Instances that the scaler wants, or has ready.",
            &["service", "state"],
        )?,
        utilization: metrics.gauges(
            UTILIZATION,
            "Average of a metric for each instance, in percent of its target.",
            &["service", "metric"],
        )?,
    })
}
