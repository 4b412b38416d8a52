//! The flags of `catena dev`, and the start of its store and services.

use std::{
    path::Path,
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use catena_app::module::{Examples, Values};
use catena_telemetry::log::{self, LevelControl};

use crate::{
    local::{self, Mode, ServiceFlags, ServicePorts},
    run::{
        self, Process, report,
        settings::{RunSettings, SettingValues, StoreSettings},
    },
    shutdown::StopRequests,
};

/// Flags of `catena dev`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Options {
    /// Client port of the store
    ///
    /// 0 selects a free port.
    #[arg(long, value_name = "PORT", default_value_t = 2379)]
    client_port: u16,

    /// Peer port of the store
    ///
    /// `dev` runs only one member. 0 selects a free port.
    #[arg(long, value_name = "PORT", default_value_t = 2380)]
    peer_port: u16,

    #[command(flatten)]
    services: ServiceFlags,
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

    let mut values = options.services.values(Mode::Dev, dir.path())?;
    let mut ports = ServicePorts::new(&values, 1, vec![options.client_port, options.peer_port])?;
    ports.assign(&mut values, 0)?;

    let settings = settings(options, values, dir.path())?;
    check_store_ports(options)?;
    for note in &ports.notes {
        crate::print(note);
    }

    let log_level = log::init(&settings.log)?;
    run(settings, log_level)
}

fn check_store_ports(options: &Options) -> Result<()> {
    for port in [options.client_port, options.peer_port] {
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

    let client_url = format!("http://127.0.0.1:{}", options.client_port);
    let peer_url = format!("http://127.0.0.1:{}", options.peer_port);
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
