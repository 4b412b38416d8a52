//! The scaler as a part of the `catena` program.

use std::{net::IpAddr, time::Duration};

use catena_app::{
    Access, App, Registry, RunningService, Service, StartError,
    module::{
        Context, DocumentResult, Key, Module, ModuleSettings, Names, Reader, TypedKey, clap, parse,
    },
};
use catena_collector::Client;
use catena_registry::RegistryOptions;
use catena_util::task::spawn;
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

const COMMANDS: TypedKey<Option<String>> = Key::new(
    "commands",
    "FILE",
    "YAML file with the commands that start services other than the built-in ones",
)
.typed();

const HOST: TypedKey<String> = Key::new(
    "host",
    "IP",
    "Address of this machine on which the instances listen, each on a free port",
)
.default("127.0.0.1")
.parse(host)
.typed();

const INTERVAL: TypedKey<Duration> = Key::duration(
    "interval",
    "15s",
    "Time between two decisions. Rates are averages over twice this time",
)
.parse(|text| parse::duration_between(text, "1s", "10m"))
.typed();

const START_TIMEOUT: TypedKey<Duration> = Key::duration(
    "start-timeout",
    "2m",
    "Time after which an instance that is not up is replaced",
)
.typed();

const STOP_TIMEOUT: TypedKey<Duration> = Key::duration(
    "stop-timeout",
    "30s",
    "Time for an instance to finish its work after it is drained",
)
.typed();

const KUBERNETES: TypedKey<bool> = Key::boolean(
    "kubernetes",
    "Start no processes, and serve the metrics for Kubernetes' autoscaler instead",
)
.typed();

const KUBERNETES_NAMESPACE: TypedKey<Option<String>> = Key::new(
    "kubernetes-namespace",
    "NAME",
    "Serve metrics only for this Kubernetes namespace; without it, for all namespaces",
)
.typed();

/// The settings that concern only local processes.
const PROCESS_SETTINGS: [Key; 4] = [COMMANDS.key, HOST.key, START_TIMEOUT.key, STOP_TIMEOUT.key];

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
        vec![
            COMMANDS.key,
            HOST.key,
            INTERVAL.key,
            START_TIMEOUT.key,
            STOP_TIMEOUT.key,
            KUBERNETES.key,
            KUBERNETES_NAMESPACE.key,
        ]
    }

    fn check(&self, settings: &ModuleSettings) -> Result<(), String> {
        if settings.get(&KUBERNETES_NAMESPACE).is_some() && !settings.get(&KUBERNETES) {
            return Err("--scaler-kubernetes-namespace needs --scaler-kubernetes".to_owned());
        }
        read_commands(settings.get(&COMMANDS)).map(drop)
    }

    fn tables(&self) -> &'static [&'static str] {
        &["policies"]
    }

    fn check_tables(&self, documents: &Reader<'_>) -> DocumentResult<()> {
        Policies::read(documents).map(drop)
    }

    fn names(&self) -> Names {
        Names {
            services: &["policies.KEY"],
            routes: &[],
            is_critical: true,
        }
    }

    async fn start(&self, context: &Context<'_>) -> Result<RunningService, StartError> {
        let (app, settings) = (context.app(), &context.settings);
        let is_given = |name: &&str| context.values().given(&format!("scaler.{name}")).is_some();
        if let Some(name) = PROCESS_SETTINGS.iter().map(|key| key.name).find(is_given)
            && settings.get(&KUBERNETES)
        {
            return Err(StartError::Setting(format!(
                "--scaler-{name} has no use with --scaler-kubernetes, which starts no processes"
            )));
        }

        let (documents, policies) = watch::channel(None);
        let metrics = CustomMetrics {
            collector: Client::new(app),
            policies: policies.clone(),
            namespace: settings.get(&KUBERNETES_NAMESPACE),
            period: 2 * settings.get(&INTERVAL),
        };

        let service = Service::new(SCALER).http(metrics.routes());
        let (service, controller) = match settings.get(&KUBERNETES) {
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
            let task = spawn(controller.run());
            context.after_shutdown(async { drop(task.await) });
        }
        Ok(running)
    }

    fn commands(&self) -> Vec<clap::Command> {
        vec![ctl::command()]
    }

    fn read_only_commands(&self) -> Vec<&'static str> {
        ctl::READ_ONLY.to_vec()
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
        let problem = "the scaler passes --endpoints on to its instances, so it cannot run with \
            --registry embedded";
        return Err(StartError::Setting(problem.to_owned()));
    }

    let unknown = |error| StartError::Setting(format!("cannot find this program's file: {error}"));
    let launcher = Launcher {
        program: std::env::current_exe().map_err(unknown)?,
        commands: read_commands(settings.get(&COMMANDS)).map_err(StartError::Setting)?,
        modules: context.modules(),
        values: values.clone(),
        host: settings.get(&HOST),
        start_timeout: settings.get(&START_TIMEOUT),
        stop_timeout: settings.get(&STOP_TIMEOUT),
    };

    let (metrics, mut options) = (app.metrics(), RegistryOptions::default());
    app.namespace().clone_into(&mut options.namespace);
    Ok(Controller {
        app: app.clone(),
        registry: Registry::new(app.kv(), options)?,
        collector: Client::new(app),
        id: String::new(),
        launcher,
        interval: settings.get(&INTERVAL),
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
