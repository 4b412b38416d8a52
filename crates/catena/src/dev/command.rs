//! The flags of `catena dev`, and the start of its store and services.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use catena_app::module::{Examples, Offer, Source, Values, program::Project};
use catena_collector::WithoutDefaultObjective;
use catena_telemetry::log::{self, LevelControl};

use super::{output::Output, plan::Plan, project};
use crate::{
    local::{self, Mode, ServiceFlags, ServicePorts},
    run::{
        self, Process, report,
        settings::{RunSettings, SettingValues, StoreSettings, all_settings},
    },
    shutdown::StopRequests,
};

/// Flags of `catena dev`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Options {
    /// Your programs [default: catena.yaml, if it exists]
    #[arg(long, value_name = "FILE")]
    project: Option<PathBuf>,

    /// Client port of the store [default: 2379]
    ///
    /// 0 selects a free port.
    #[arg(long, value_name = "PORT")]
    client_port: Option<u16>,

    /// Peer port of the store [default: 2380]
    ///
    /// `dev` runs only one member. 0 selects a free port.
    #[arg(long, value_name = "PORT", hide_short_help = true)]
    peer_port: Option<u16>,

    /// Time for the programs to become healthy before COMMAND runs
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = catena_text::duration, hide_short_help = true)]
    start_timeout: Duration,

    /// Run this, such as your tests, with everything on free ports
    ///
    /// The command gets the addresses in GATEWAY_URL and CATENA_ENDPOINTS. `dev` then stops, and exits
    /// with the code of the command.
    #[arg(last = true)]
    command: Vec<OsString>,

    #[command(flatten)]
    services: ServiceFlags,
}

impl Options {
    /// The client port and the peer port.
    fn store_ports(&self) -> [u16; 2] {
        let [client, peer] = if self.command.is_empty() {
            [2379, 2380]
        } else {
            [0, 0]
        };
        [
            self.client_port.unwrap_or(client),
            self.peer_port.unwrap_or(peer),
        ]
    }

    fn read_project(&self) -> Result<Option<Project>> {
        let default = Some(Path::new(Project::FILE_NAME)).filter(|path| path.exists());
        let path = self.project.as_deref().or(default);
        path.map(Project::read)
            .transpose()
            .map_err(anyhow::Error::msg)
    }
}

/// Runs until a signal. The data directory is temporary and is deleted at exit, unless the process
/// is killed.
pub(crate) fn main(options: &Options) -> Result<ExitCode> {
    let dir = tempfile::Builder::new().prefix("catena-dev-").tempdir();
    let dir = dir.context("cannot create a temporary directory")?;
    ensure!(
        dir.path().to_str().is_some(),
        "the path {} is not valid UTF-8: set TMPDIR to another directory",
        dir.path().display()
    );

    let project = options.read_project()?;
    let output = Output::new(project.as_ref(), !options.command.is_empty());
    let base = project
        .as_ref()
        .map_or_else(|| Ok(all_settings()), settings_of)?;
    let print = |text: &str| output.print(text);
    let mut values = options
        .services
        .values_over(base, Mode::Dev, dir.path(), print)?;
    if !options.command.is_empty() {
        local::use_free_ports(&mut values);
    }
    let has_project = project.is_some();
    let plan = Plan::new(
        project.unwrap_or_default(),
        &values,
        options.command.clone(),
    )?;

    let mut ports = ServicePorts::new(&values, 1, options.store_ports().into())?;
    ports.assign(&mut values, 0)?;
    let settings = settings(options, values, dir.path())?;
    check_store_ports(options)?;
    for note in &ports.notes {
        output.print(note);
    }

    let log_level = log::init(&settings.log)?;
    if has_project || !options.command.is_empty() {
        run_project(settings, log_level, plan, output, options.start_timeout)
    } else {
        run(settings, log_level)
    }
}

/// The settings that a project's file makes.
fn settings_of(project: &Project) -> Result<Values> {
    let origin = project.path.display().to_string();
    let mut values = all_settings();
    if let Some(namespace) = &project.namespace {
        values.set("namespace", namespace, Source::File, &origin);
    }

    let offer = match &project.built_in[..] {
        [] => "none".to_owned(),
        names => names.join(","),
    };
    values.set(Offer::SETTING, &offer, Source::File, &origin);
    if let Err(problem) = Offer::of(&values).check(crate::modules::all()) {
        let problem = problem.trim_start_matches("--gateway-built-in ");
        bail!(project.fault("built-in", problem));
    }
    Ok(values)
}

fn check_store_ports(options: &Options) -> Result<()> {
    for port in options.store_ports() {
        if let Err(error) = catena_util::platform::listen_alone(&format!("127.0.0.1:{port}")) {
            bail!(
                "the store cannot listen on port {port}: {error}; choose other ports with --client-port and --peer-port (0 selects a free port)"
            );
        }
    }
    Ok(())
}

fn settings(options: &Options, mut values: Values, dir: &Path) -> Result<RunSettings> {
    values.set_default("registry", "embedded");
    let mut values = SettingValues::new(values);
    values.derive_layouts();

    let urls = options
        .store_ports()
        .map(|port| format!("http://127.0.0.1:{port}"));
    let [client_url, peer_url] = urls;
    for (flag, text) in [
        ("name", "dev"),
        ("data-dir", &dir.join("dev.etcd").display().to_string()),
        ("audit-log-dir", &dir.join("audit").display().to_string()),
        ("listen-client-urls", &client_url),
        ("advertise-client-urls", &client_url),
        ("listen-peer-urls", &peer_url),
        ("initial-advertise-peer-urls", &peer_url),
        // A single member elects itself when the election timeout expires: a short timeout makes
        // it ready sooner.
        ("heartbeat-interval", "10"),
        ("election-timeout", "100"),
    ] {
        values.set_member(flag, text, &format!("--{flag}"))?;
    }

    values.default_to_local_services();
    let mut settings = values.settings()?;
    // The store ends with this process, so there are no remote callers that need time to notice.
    settings.app = settings.app.drain_delay(Duration::ZERO);
    if let StoreSettings::Embedded(member) = &mut settings.store {
        // Port 0 stands for a port that is not known yet. Without URLs, the member advertises the
        // address that it listens on.
        member.server.advertise_client.clear();
    }
    Ok(settings)
}

#[tokio::main]
async fn run(settings: RunSettings, log_level: LevelControl) -> Result<ExitCode> {
    let started = Instant::now();
    let mut requests = StopRequests::listen_with_hangup().context("cannot listen for signals")?;
    let values = settings.values.clone();
    let process = tokio::select! {
        process = Process::start(settings, log_level) => process?,
        _ = requests.next() => return Ok(ExitCode::SUCCESS),
    };
    let client_url = process.store.address();

    let table = report::address_table(&process);
    let mut urls = process.urls.iter();
    let gateway = urls.find(|(module, _)| module.is_entry_point());
    let examples = Examples {
        gateway: gateway.map(|(_, url)| url.clone()).unwrap_or_default(),
        curl: "curl".to_owned(),
        endpoints: client_url.clone(),
        ..Examples::default()
    };

    let examples = local::examples(examples, &values, |name| {
        let url = process
            .urls
            .iter()
            .find(|(module, _)| module.name() == name);
        url.map(|(_, url)| url.clone()).unwrap_or_default()
    });

    run::serve(process, &mut requests, || {
        crate::print(&format!(
            "dev is ready on {client_url} (after {:.2} s); all data is deleted when it stops\n\n{table}\nTry:\n\n{examples}",
            started.elapsed().as_secs_f64()
        ));
    })
    .await
}

#[tokio::main]
async fn run_project(
    settings: RunSettings,
    log_level: LevelControl,
    plan: Plan,
    output: Output,
    start_timeout: Duration,
) -> Result<ExitCode> {
    let mut requests = StopRequests::listen_with_hangup().context("cannot listen for signals")?;
    let values = settings.values.clone();
    let start = Process::start_with(settings, log_level, |services| {
        services.pass(WithoutDefaultObjective);
    });
    let process = tokio::select! {
        process = start => process?,
        _ = requests.next() => return Ok(plan.code_if_interrupted()),
    };

    let ended = project::run(
        &process,
        &values,
        plan,
        output,
        start_timeout,
        &mut requests,
    )
    .await;
    tokio::select! {
        () = process.stop() => ended,
        second = requests.next() => second.end_process(),
    }
}
