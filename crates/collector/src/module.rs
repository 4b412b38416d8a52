//! The collector as a part of the `catena` program.

use std::{
    io::{self, Write},
    sync::Arc,
    time::Duration,
};

use catena_app::{
    App, RunningService, Service, StartError,
    module::{
        Context, DatabaseFile, DocumentResult, Examples, Key, KnownNames, Lookup, Module,
        ModuleSettings, Names, Placement, PortFlag, Reader, TypedKey, clap, parse,
    },
};
use catena_data::{Database, Tables, sqlite_file};
use catena_exporter::{COLLECTOR, check_url};
use catena_middleware::webhook::WebhookKeys;
use catena_util::secrets::without_path;

use crate::{
    Client,
    access::{ingest_key, protect, query_key},
    alerts::{self, Alerts, Objectives, Protocol, Receiver},
    charts,
    client::Files,
    history::{self, History},
    topology, traces, with_gaps,
};

pub(crate) const DATABASE: TypedKey<String> =
    Key::new("database", "URL", "SQLite file for spans and metrics")
        .default("sqlite:traces.db")
        .parse(sqlite_url)
        .typed();

const RESOLUTION: TypedKey<Duration> = Key::duration(
    "resolution",
    "10s",
    "Length of the intervals in which metrics are aggregated. Alert windows are multiples of it, \
     so only tests should change it",
)
.parse(|text| parse::duration_between(text, "100ms", "1m"))
.typed();

const WEBHOOK: TypedKey<Option<String>> = Key::new(
    "webhook",
    "URL",
    "URL that gets a POST request when an incident opens, worsens, stays open or is resolved",
)
.parse(check_url)
.redact(without_path)
.typed();

const WEBHOOK_SECRET: TypedKey<Option<String>> = Key::new(
    "webhook-secret",
    "SECRET",
    "Key that signs the requests to --collector-webhook: whsec_ and at least 24 bytes in base64. \
     To rotate it, give the new and the old key, separated by a space",
)
.parse(check_secret)
.redact(parse::hidden)
.typed();

const REPEAT_INTERVAL: TypedKey<Option<Duration>> = Key::new(
    "repeat-interval",
    "TIME",
    "How often --collector-webhook is reminded of an open incident, from 1s to 720h; by default \
     4h (1440 intervals of --collector-resolution)",
)
.parse(check_interval)
.typed();

const ALERTMANAGER: TypedKey<Vec<String>> = Key::new(
    "alertmanager",
    "URLS",
    "Alertmanagers that each get all alerts and silences, separated by commas, such as \
     http://127.0.0.1:9093",
)
.parse(check_urls)
.redact(catena_util::secrets::without_passwords)
.typed();

fn check_secret(text: &str) -> Result<String, String> {
    if !text.is_empty() {
        WebhookKeys::parse(text)?;
    }
    Ok(text.to_owned())
}

fn check_interval(text: &str) -> Result<String, String> {
    match text {
        "" => Ok(String::new()),
        _ => parse::duration_between(text, "1s", "720h"),
    }
}

fn check_urls(text: &str) -> Result<String, String> {
    let urls: Result<Vec<_>, _> = catena_text::list(text).map(check_url).collect();
    Ok(urls?.join(","))
}

fn sqlite_url(url: &str) -> Result<String, String> {
    let is_file = url.starts_with("sqlite:") && sqlite_file(url).is_some();
    (is_file.then(|| url.to_owned())).ok_or_else(|| "expected sqlite:FILE".to_owned())
}

/// Tells a collector that only the objectives in documents apply. Under `catena dev`, requests wait for
/// restarts and streams are cut, which the default objective would report.
#[derive(Clone, Copy, Debug)]
pub struct WithoutDefaultObjective;

/// The collector.
pub struct CollectorModule;

#[tonic::async_trait]
impl Module for CollectorModule {
    fn name(&self) -> &'static str {
        "collector"
    }

    fn registered_name(&self) -> &'static str {
        COLLECTOR
    }

    fn title(&self) -> &'static str {
        "Collector"
    }

    fn serves(&self) -> &'static str {
        "OTLP over gRPC and HTTP, /readyz, /metrics"
    }

    fn settings(&self) -> Vec<Key> {
        [
            &[
                DATABASE.key,
                RESOLUTION.key,
                WEBHOOK.key,
                WEBHOOK_SECRET.key,
                REPEAT_INTERVAL.key,
                ALERTMANAGER.key,
            ][..],
            &traces::SETTINGS,
        ]
        .concat()
    }

    fn check(&self, settings: &ModuleSettings) -> Result<(), String> {
        match (settings.get(&WEBHOOK), settings.get(&WEBHOOK_SECRET)) {
            (None, Some(_)) => {
                Err("--collector-webhook-secret needs --collector-webhook".to_owned())
            }
            (None, None) if settings.get(&REPEAT_INTERVAL).is_some() => Err(
                "--collector-repeat-interval needs --collector-webhook; Alertmanager has its own \
                 repeat_interval"
                    .to_owned(),
            ),
            _ => Ok(()),
        }
    }

    fn tables(&self) -> &'static [&'static str] {
        &["objectives"]
    }

    fn check_tables(&self, documents: &Reader<'_>) -> DocumentResult<()> {
        Objectives::read(documents).map(drop)
    }

    fn names(&self) -> Names {
        Names {
            services: &["objectives.*.service"],
            routes: &["objectives.*.route"],
            is_critical: false,
        }
    }

    /// The services and routes that have had requests in the last hour.
    async fn known_names(&self, lookup: &Lookup<'_>) -> KnownNames {
        let mut known = KnownNames::default();
        if let Some(app) = lookup.app()
            && let Ok(topology) = Client::new(app).topology(Duration::from_secs(3600)).await
        {
            known.has_all_routes = true;
            for node in topology.nodes {
                known.services.insert(node.name);
                known.routes.extend(node.routes.into_keys());
            }
        }
        known
    }

    async fn start(&self, context: &Context<'_>) -> Result<RunningService, StartError> {
        let (app, settings) = (context.app(), &context.settings);
        let history = History::new(settings.get(&RESOLUTION));
        let spans = match open(settings, &traces::TABLES).await {
            Ok(database) => database,
            Err(error) => {
                Box::pin(start_alerts(context, &history, None)).await?;
                return traces::without_file(context, error).await;
            }
        };

        let database = open(settings, &history::TABLES).await?;
        let file_bytes_max = settings.get(&traces::SIZE_MIB) << 20;
        context.spawn(history::keep(
            history.clone(),
            database.clone(),
            file_bytes_max,
        ));
        context.after_shutdown(async move { database.close().await });

        let database = open(settings, &alerts::TABLES).await?;
        let file = Box::pin(alerts::file_id(&database)).await;
        let closed = database.clone();
        context.after_shutdown(async move { closed.close().await });

        let alerts = Box::pin(start_alerts(context, &history, Some(database))).await?;
        let ingest = history::ingest_routes(&history);
        let queries = topology::routes(&history).merge(alerts::routes(&alerts));
        let queries = queries.merge(charts::routes(&history));
        let routes =
            protect(ingest, app, ingest_key(app)).merge(protect(queries, app, query_key(app)));
        let service = Service::new(COLLECTOR)
            .http(routes)
            .without_mesh()
            .without_traces();

        let service = traces::add_to(service, context, spans, history);
        let has_default = context.argument::<WithoutDefaultObjective>().is_err();
        let served = context.serve_with_documents(service, Objectives::read, move |_, it| {
            let objectives = it.tables.clone();
            alerts.set_objectives(if has_default {
                objectives
            } else {
                objectives.without_default()
            });
        });
        let running = served.await?;
        if let Some(file) = file {
            let (id, retention) = (running.id().to_owned(), settings.get(&traces::RETENTION));
            context.spawn(Files::new(app).announce(id, file, retention));
        }
        Ok(running)
    }

    fn port_flag(&self) -> Option<PortFlag> {
        Some(PortFlag {
            name: "collector-port",
            // The standard port of OTLP over HTTP.
            default: 4318,
            has_fallback: true,
        })
    }

    fn examples(&self, examples: &mut Examples) {
        let address = &examples.address;
        let line = format!("Spans of other programs (OTLP over gRPC or HTTP): http://{address}");
        examples.pages.push(line);
    }

    fn database(&self) -> Option<DatabaseFile> {
        Some(DatabaseFile {
            name: "traces.db",
            in_cluster: Placement::Volume,
        })
    }

    fn commands(&self) -> Vec<clap::Command> {
        vec![topology::command(), traces::command(), alerts::command()]
    }

    fn read_only_commands(&self) -> Vec<&'static str> {
        [topology::READ_ONLY, traces::READ_ONLY, alerts::READ_ONLY].concat()
    }

    async fn run_command(
        &self,
        app: &App,
        command: &str,
        flags: &clap::ArgMatches,
    ) -> Result<String, StartError> {
        let client = Client::new(app);
        Ok(match command {
            "topology" => topology::run_command(&client, flags).await?,
            "trace" => {
                let (text, gaps) =
                    with_gaps(Box::pin(traces::run_command(app, &client, flags))).await;
                for gap in gaps {
                    let gap = catena_text::printable(&gap);
                    let _reader_gone = writeln!(io::stderr(), "warning: incomplete result: {gap}");
                }
                text?
            }
            "alerts" => alerts::run_command(app, &client, flags).await?,
            _ => String::new(),
        })
    }
}

/// Starts the evaluation and the delivery of alerts, which also work without the collector's file.
async fn start_alerts(
    context: &Context<'_>,
    history: &History,
    database: Option<Database>,
) -> Result<Arc<Alerts>, StartError> {
    let (app, settings) = (context.app(), &context.settings);
    let receivers = receivers(settings)?;
    let declared = crate::health::DeclaredChecks::of(context.modules(), context.app());
    let alerts = Arc::new(Alerts::open(app, history.clone(), database, receivers, declared).await);
    let stopped = alerts.clone();
    context.after_shutdown(async move { stopped.stop().await });
    context.spawn(alerts.clone().evaluate(app.clone(), context.argument()?));
    context.spawn(alerts.clone().deliver());
    Ok(alerts)
}

fn receivers(settings: &ModuleSettings) -> Result<Vec<Receiver>, StartError> {
    let keys = settings
        .get(&WEBHOOK_SECRET)
        .map(|it| WebhookKeys::parse(&it));
    let keys = keys.transpose().map_err(StartError::Setting)?;
    let interval = settings.get(&REPEAT_INTERVAL);
    let interval = interval.unwrap_or(settings.get(&RESOLUTION) * alerts::REPEAT_BUCKETS);

    let unusable =
        |flag: &str, cause| StartError::Setting(format!("cannot use --collector-{flag}: {cause}"));
    let mut receivers = Vec::new();
    if let Some(url) = settings.get(&WEBHOOK) {
        let receiver = Receiver::new("webhook", Protocol::Webhook, &url, keys, interval);
        receivers.push(receiver.map_err(|cause| unusable(WEBHOOK.key.name, cause))?);
    }

    let managers = settings.get(&ALERTMANAGER);
    for (number, url) in (1..).zip(&managers) {
        let name = format!("alertmanager {number}");
        let receiver = Receiver::new(&name, Protocol::Alertmanager, url, None, interval);
        receivers.push(receiver.map_err(|cause| unusable(ALERTMANAGER.key.name, cause))?);
    }
    Ok(receivers)
}

/// Opens the collector's file, and migrates these tables.
async fn open(settings: &ModuleSettings, tables: &Tables) -> Result<Database, StartError> {
    let database = Box::pin(Database::connect(&settings.get(&DATABASE), tables)).await;
    database.map_err(|error| {
        StartError::Setting(format!(
            "cannot use --collector-database: {}",
            error.cause()
        ))
    })
}
