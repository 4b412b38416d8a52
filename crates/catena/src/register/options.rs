//! The flags of `catena register`.

use std::{ffi::OsString, path::PathBuf};

use catena_app::module::{Values, program::Description};

use super::mesh::MeshFlags;
use crate::remote_store::TlsFiles;

const EXAMPLES: &str = "\
Examples:
  catena register shop --url http://127.0.0.1:5000 -- python3 shop.py
  catena register api --calls stock --settings json -- ./api
  catena register api --project catena.yaml --url http://10.0.0.7:0 -- ./api
  catena register mailer --worker -- ./mailer
  catena register shop --url http://10.0.0.7:5000 --health /healthz --labels track=canary
  catena register shop --url http://127.0.0.1:5000 --mesh-token shop.token --sidecar 0.0.0.0:15000 --calls user -- python3 shop.py";

/// Arguments of `catena register`. Values are parsed later, because a blank variable counts as not
/// set.
#[derive(clap::Args, Clone, Debug, Default)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Options {
    /// Name of the service
    pub(super) name: String,

    /// Where callers, or Envoy, reach the program: http://, https://, grpc:// or grpcs://, and HOST:PORT;
    /// port 0 selects a free port [default: 127.0.0.1 and a free port]
    #[arg(long)]
    pub(super) url: Option<String>,

    /// The program has no port, and takes no calls
    #[arg(long, conflicts_with = "url")]
    pub(super) worker: bool,

    /// Services that the program calls, such as user,stock=9001; each gets a port on 127.0.0.1, which is
    /// in environment variables such as STOCK_URL and STOCK_ADDR
    #[arg(long, env = "CATENA_CALLS", value_name = "SERVICES")]
    pub(super) calls: Vec<String>,

    /// Keep the program's configuration documents in a file, which SETTINGS_FILE names: json or yaml
    #[arg(long, value_name = "FORMAT")]
    pub(super) settings: Option<String>,

    /// Take the description of the program from this catena.yaml; flags and a command override it
    #[arg(long, value_name = "FILE")]
    pub(super) project: Option<PathBuf>,

    /// The program to run, with its arguments; without it, the program is started separately
    #[arg(last = true)]
    pub(super) command: Vec<OsString>,

    /// Working directory of the command
    #[arg(long, value_name = "DIR")]
    pub(super) dir: Option<PathBuf>,

    /// Renew the certificate in this file from a cluster with auto-renew, and then restart the program; the flag can be repeated
    #[arg(long, value_name = "FILE")]
    pub(super) renew: Vec<PathBuf>,

    /// Id of this instance in the registry [default: HOST-PORT]
    #[arg(long, env = "CATENA_ID", value_name = "NAME")]
    pub(super) id: Option<String>,

    /// Version of the program; routes and callers can select instances by it
    #[arg(long, env = "CATENA_SERVICE_VERSION", value_name = "VERSION")]
    pub(super) service_version: Option<String>,

    /// Labels of this instance, such as track=canary,team=shop; the flag can be repeated
    #[arg(long, env = "CATENA_LABELS", value_name = "LABELS")]
    pub(super) labels: Vec<String>,

    /// Share of calls, relative to the weights of the other instances: 0 to 10000 [default: 100]
    #[arg(long, env = "CATENA_WEIGHT")]
    pub(super) weight: Option<String>,

    /// Availability zone in which the program runs
    #[arg(long, env = "CATENA_ZONE", value_name = "NAME")]
    pub(super) zone: Option<String>,

    /// Time after which the instance disappears if this process is killed [default: 10s]
    #[arg(long, env = "CATENA_TTL", value_name = "TIME")]
    pub(super) ttl: Option<String>,

    /// Also register for programs of other frameworks: kratos, grpc-naming, go-zero, plain
    #[arg(long, env = "CATENA_LAYOUTS")]
    pub(super) layouts: Option<String>,

    /// Allow --layouts outside the namespace default; their clients in all environments then call the instance
    #[arg(long, env = "CATENA_GLOBAL_LAYOUTS", value_parser = clap::builder::FalseyValueParser::new())]
    pub(super) global_layouts: bool,

    /// Health check: a path for HTTP GET, tcp or grpc [default: grpc for grpc://, otherwise tcp]
    #[arg(long, env = "CATENA_HEALTH", value_name = "CHECK")]
    pub(super) health: Option<String>,

    /// Time between two health checks [default: 2s]
    #[arg(long, env = "CATENA_HEALTH_INTERVAL", value_name = "TIME")]
    pub(super) health_interval: Option<String>,

    /// CA certificate for health checks and calls over TLS, in PEM format [default: the system's CAs]
    #[arg(long, env = "CATENA_SERVICES_CA", value_name = "FILE")]
    pub(super) services_ca: Option<String>,

    /// Client certificate for health checks and calls, in PEM format
    #[arg(long, env = "CATENA_SERVICES_CERT", value_name = "FILE")]
    pub(super) services_cert: Option<String>,

    /// Key of the certificate in --services-cert, in PEM format
    #[arg(long, env = "CATENA_SERVICES_KEY", value_name = "FILE")]
    pub(super) services_key: Option<String>,

    /// Time for callers to notice that the instance is draining [default: 2s]
    #[arg(long, env = "CATENA_DRAIN_DELAY", value_name = "TIME")]
    pub(super) drain_delay: Option<String>,

    /// Time for the command to exit after SIGTERM; then it is killed [default: 30s]
    #[arg(long, env = "CATENA_STOP_TIMEOUT", value_name = "TIME")]
    pub(super) stop_timeout: Option<String>,

    /// Share of the program's calls outside a trace that is recorded, from 0 to 1 [default: 0.1]
    #[arg(long, env = "CATENA_TRACE_SAMPLING", value_name = "RATIO")]
    pub(super) trace_sampling: Option<String>,

    /// Format of log lines: json or console [default: console]
    #[arg(long, env = "CATENA_LOG_FORMAT", value_name = "FORMAT")]
    pub(super) log_format: Option<String>,

    #[command(flatten)]
    pub(super) mesh: MeshFlags,

    #[command(flatten)]
    pub(super) store: StoreFlags,
}

#[derive(clap::Args, Clone, Debug, Default)]
#[command(next_help_heading = "Store")]
pub(super) struct StoreFlags {
    /// Client URLs of the store, separated by commas [default: http://127.0.0.1:2379]
    #[allow(rustdoc::bare_urls, reason = "this is a help text")]
    // Endpoints can contain a password.
    #[arg(
        long,
        env = "CATENA_ENDPOINTS",
        hide_env_values = true,
        value_name = "URLS"
    )]
    pub(super) endpoints: Vec<String>,

    #[command(flatten)]
    pub(super) tls: TlsFiles,

    /// Namespace in the store, such as staging or production [default: default]
    #[arg(long, env = "CATENA_NAMESPACE", value_name = "NAME")]
    pub(super) namespace: Option<String>,

    /// Also use the documents of the application NAME@PROFILE, which override those of NAME
    #[arg(long, env = "CATENA_PROFILE", value_name = "NAME")]
    pub(super) profile: Option<String>,

    /// File with the keys that decrypt sealed values; alternatively, put a key in CATENA_CONFIG_KEY
    #[arg(long, env = "CATENA_CONFIG_KEYS", value_name = "FILE")]
    pub(super) config_keys: Option<String>,

    // It has no variable, because a program on `catena-app` would inherit it, and share the file.
    /// File that caches instances and documents, so that the program can start without the store
    #[arg(long, value_name = "FILE")]
    pub(super) cache_file: Option<String>,
}

impl Options {
    /// The flags for a program of `catena dev`, whose own settings are `values`.
    pub(crate) fn of_dev(name: &str, endpoints: &str, values: &Values) -> Self {
        let given = |name| Some(values.given(name)?.text.clone());
        Self {
            name: name.to_owned(),
            services_ca: given("services-ca"),
            services_cert: given("services-cert"),
            services_key: given("services-key"),
            trace_sampling: given("trace-sampling"),
            stop_timeout: given("stop-timeout"),
            store: StoreFlags {
                endpoints: vec![endpoints.to_owned()],
                namespace: given("namespace"),
                config_keys: given("config-keys"),
                ..StoreFlags::default()
            },
            ..Self::default()
        }
    }

    /// Fills in what the flags leave open. The address is left to the validation.
    pub(super) fn complete(&mut self, description: &Description) {
        if self.command.is_empty() {
            self.command = description.command.iter().map(OsString::from).collect();
            self.dir = self.dir.take().or(description.dir.clone());
        }
        if self.calls.iter().all(String::is_empty) {
            self.calls.clone_from(&description.calls);
        }
        self.worker |= description.worker && self.url.is_none();

        for (flag, value) in [
            (&mut self.health, &description.health),
            (&mut self.settings, &description.settings),
            (&mut self.stop_timeout, &description.stop_timeout),
        ] {
            if given(flag.as_deref()).is_none() {
                flag.clone_from(value);
            }
        }
    }
}

/// The value of a flag, unless it is blank.
pub(super) fn given(text: Option<&str>) -> Option<&str> {
    text.map(catena_text::trim).filter(|text| !text.is_empty())
}
