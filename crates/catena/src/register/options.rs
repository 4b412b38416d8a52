//! The flags of `catena register`, and their validation.

use std::{ffi::OsString, net::IpAddr, path::PathBuf, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use catena_app::{instance_id, module};
use catena_config::is_valid_name;
use catena_middleware::{lifecycle::PROPAGATION, serve::ConnectionLimits};
use catena_registry::{
    Endpoint, Instance, RegisterOptions, RegistryOptions, ServiceName, Status, WEIGHT_DEFAULT,
    channel::{Identity, Roots, TlsOptions},
};
use catena_telemetry::log::{Format, LogConfig};

use super::{
    health::{HealthCheck, Method},
    mesh::{MeshFlags, MeshSettings},
};
use crate::remote_store::{RemoteStore, TlsFiles};

const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:2379";
const DEFAULT_HEALTH_INTERVAL: Duration = Duration::from_secs(2);
const DEFAULT_STOP_TIMEOUT: Duration = ConnectionLimits::HTTP.drain;

/// The longest time in a flag. Deadlines are computed from these times, and must not overflow.
const TIME_MAX: Duration = Duration::from_secs(24 * 3600);

const EXAMPLES: &str = "\
Examples:
  catena register shop --url http://127.0.0.1:5000 -- python3 shop.py
  catena register shop --url http://10.0.0.7:5000 --health /healthz --labels track=canary
  catena register shop --url http://127.0.0.1:5000 --mesh-token shop.token --sidecar 0.0.0.0:15000 --calls user -- python3 shop.py";

/// Arguments of `catena register`. Values are parsed later, because a blank variable counts as not
/// set.
#[derive(clap::Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Options {
    /// Name of the service
    name: String,

    /// Where callers, or Envoy, reach the program: http://, https://, grpc:// or grpcs://, and HOST:PORT
    #[arg(long)]
    url: String,

    /// The program to run, with its arguments; without it, the program is started separately
    #[arg(last = true)]
    command: Vec<OsString>,

    /// Renew the certificate in this file from a cluster with auto-renew, and then restart the program; the flag can be repeated
    #[arg(long, value_name = "FILE")]
    renew: Vec<std::path::PathBuf>,

    /// Id of this instance in the registry [default: HOST-PORT]
    #[arg(long, env = "CATENA_ID", value_name = "NAME")]
    id: Option<String>,

    /// Version of the program; routes and callers can select instances by it
    #[arg(long, env = "CATENA_SERVICE_VERSION", value_name = "VERSION")]
    service_version: Option<String>,

    /// Labels of this instance, such as track=canary,team=shop; the flag can be repeated
    #[arg(long, env = "CATENA_LABELS", value_name = "LABELS")]
    labels: Vec<String>,

    /// Share of calls, relative to the weights of the other instances: 0 to 10000 [default: 100]
    #[arg(long, env = "CATENA_WEIGHT")]
    weight: Option<String>,

    /// Availability zone in which the program runs
    #[arg(long, env = "CATENA_ZONE", value_name = "NAME")]
    zone: Option<String>,

    /// Time after which the instance disappears if this process is killed [default: 10s]
    #[arg(long, env = "CATENA_TTL", value_name = "TIME")]
    ttl: Option<String>,

    /// Also register for programs of other frameworks: kratos, grpc-naming, go-zero, plain
    #[arg(long, env = "CATENA_LAYOUTS")]
    layouts: Option<String>,

    /// Health check: a path for HTTP GET, tcp or grpc [default: grpc for grpc://, otherwise tcp]
    #[arg(long, env = "CATENA_HEALTH", value_name = "CHECK")]
    health: Option<String>,

    /// Time between two health checks [default: 2s]
    #[arg(long, env = "CATENA_HEALTH_INTERVAL", value_name = "TIME")]
    health_interval: Option<String>,

    /// CA certificate for health checks over TLS, in PEM format [default: the system's CAs]
    #[arg(long, env = "CATENA_SERVICES_CA", value_name = "FILE")]
    services_ca: Option<String>,

    /// Client certificate for health checks of a program that requires one, in PEM format
    #[arg(long, env = "CATENA_SERVICES_CERT", value_name = "FILE")]
    services_cert: Option<String>,

    /// Key of the certificate in --services-cert, in PEM format
    #[arg(long, env = "CATENA_SERVICES_KEY", value_name = "FILE")]
    services_key: Option<String>,

    /// Time for callers to notice that the instance is draining [default: 2s]
    #[arg(long, env = "CATENA_DRAIN_DELAY", value_name = "TIME")]
    drain_delay: Option<String>,

    /// Time for the command to exit after SIGTERM; then it is killed [default: 30s]
    #[arg(long, env = "CATENA_STOP_TIMEOUT", value_name = "TIME")]
    stop_timeout: Option<String>,

    /// Format of log lines: json or console [default: console]
    #[arg(long, env = "CATENA_LOG_FORMAT", value_name = "FORMAT")]
    log_format: Option<String>,

    #[command(flatten)]
    mesh: MeshFlags,

    #[command(flatten)]
    store: StoreFlags,
}

#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Store")]
struct StoreFlags {
    /// Client URLs of the store, separated by commas [default: http://127.0.0.1:2379]
    #[allow(rustdoc::bare_urls, reason = "this is a help text")]
    // Endpoints can contain a password.
    #[arg(
        long,
        env = "CATENA_ENDPOINTS",
        hide_env_values = true,
        value_name = "URLS"
    )]
    endpoints: Vec<String>,

    #[command(flatten)]
    tls: TlsFiles,

    /// Namespace in the store, such as staging or production [default: default]
    #[arg(long, env = "CATENA_NAMESPACE", value_name = "NAME")]
    namespace: Option<String>,
}

/// The validated flags.
pub(super) struct Settings {
    pub(super) store: RemoteStore,
    pub(super) registry: RegistryOptions,
    pub(super) instance: Instance,
    pub(super) registration: RegisterOptions,
    pub(super) health: HealthCheck,
    pub(super) mesh: Option<MeshSettings>,
    pub(super) command: Vec<OsString>,
    pub(super) drain_delay: Duration,
    pub(super) stop_timeout: Duration,
    pub(super) log: LogConfig,
    pub(super) certificates: Option<catena_renewal::Holder>,
}

impl Options {
    /// Validates the flags, so that a typo is reported before the command starts.
    pub(super) fn settings(self) -> Result<Settings> {
        let shown = catena_text::without_user(&self.url);
        let endpoint = endpoint(&self.url).with_context(|| invalid("--url", &shown))?;
        let mut registry = RegistryOptions::default();
        let namespace = parse("--namespace", self.store.namespace.as_deref(), name)?;
        registry.namespace = namespace.unwrap_or(registry.namespace);

        let drain_delay = parse("--drain-delay", self.drain_delay.as_deref(), time)?;
        let stop_timeout = parse("--stop-timeout", self.stop_timeout.as_deref(), time)?;
        let format = parse("--log-format", self.log_format.as_deref(), log_format)?;
        let endpoints = self.store.endpoints.join(",");
        let endpoints = given(Some(&endpoints)).unwrap_or(DEFAULT_ENDPOINT);

        let mesh = self.mesh.settings(&endpoint)?;
        let holder = || {
            catena_renewal::Holder::new(self.renew.clone(), self.store.tls.cacert.clone().into())
        };
        let certificates = (!self.renew.is_empty()).then(holder).transpose();
        Ok(Settings {
            certificates: certificates
                .context("--renew needs --cacert, and certificates that it can replace")?,
            store: RemoteStore::new(endpoints, self.store.tls.clone())?,
            registry,
            instance: self.instance(mesh.as_ref().map_or(&endpoint, |it| &it.endpoint))?,
            mesh,
            registration: self.registration()?,
            health: self.health_check(endpoint)?,
            command: self.command,
            drain_delay: drain_delay.unwrap_or(PROPAGATION),
            stop_timeout: stop_timeout.unwrap_or(DEFAULT_STOP_TIMEOUT),
            log: LogConfig {
                format: format.unwrap_or(Format::Console),
                ..LogConfig::default()
            },
        })
    }

    fn instance(&self, endpoint: &Endpoint) -> Result<Instance> {
        let id = parse("--id", self.id.as_deref(), name)?;
        let id = id.unwrap_or_else(|| instance_id(&endpoint.address()));
        let service = ServiceName::new(&self.name)?;
        let mut instance = Instance::new(service, &id, vec![endpoint.clone()]);
        instance.status = Status::Starting;

        let version = given(self.service_version.as_deref());
        instance.version = version.unwrap_or_default().to_owned();

        let labels = parse("--labels", Some(&self.labels.join(",")), |text| {
            module::parse::labels(text).map_err(anyhow::Error::msg)
        })?;
        instance.metadata = labels.unwrap_or_default();

        let weight = parse("--weight", self.weight.as_deref(), weight)?;
        instance.weight = weight.unwrap_or(WEIGHT_DEFAULT);
        instance.zone = given(self.zone.as_deref()).map(str::to_owned);
        instance.to_native_value()?;
        Ok(instance)
    }

    fn registration(&self) -> Result<RegisterOptions> {
        let mut options = RegisterOptions::default();
        options.ttl = parse("--ttl", self.ttl.as_deref(), ttl)?.unwrap_or(options.ttl);
        let layouts = parse("--layouts", self.layouts.as_deref(), |text| {
            module::parse::layouts(text).map_err(anyhow::Error::msg)
        })?;
        options.layouts = layouts.unwrap_or(options.layouts);
        Ok(options)
    }

    fn health_check(&self, endpoint: Endpoint) -> Result<HealthCheck> {
        let method = |text: &str| Method::parse(text, endpoint.scheme);
        let method = parse("--health", self.health.as_deref(), method)?;
        let text = self.health_interval.as_deref();
        let interval = parse("--health-interval", text, interval)?;

        let roots = parse("--services-ca", self.services_ca.as_deref(), roots)?;
        let files = [&self.services_cert, &self.services_key].map(|it| given(it.as_deref()));
        let identity = match files {
            [Some(certificates), Some(key)] => Some(Identity {
                certificates: certificates.into(),
                key: key.into(),
            }),
            [None, None] => None,
            _ => bail!("--services-cert and --services-key belong together"),
        };

        Ok(HealthCheck {
            method: method.unwrap_or_else(|| Method::default_for(endpoint.scheme)),
            endpoint,
            interval: interval.unwrap_or(DEFAULT_HEALTH_INTERVAL),
            certificate: None,
            tls: TlsOptions {
                roots: roots.unwrap_or_default(),
                identity,
                ..TlsOptions::default()
            },
        })
    }
}

/// The value of a flag, unless it is blank.
pub(super) fn given(text: Option<&str>) -> Option<&str> {
    text.map(catena_text::trim).filter(|text| !text.is_empty())
}

/// Parses the value of a flag, unless it is blank.
pub(super) fn parse<T>(
    flag: &str,
    text: Option<&str>,
    parser: impl FnOnce(&str) -> Result<T>,
) -> Result<Option<T>> {
    let parsed = given(text).map(|text| parser(text).with_context(|| invalid(flag, text)));
    parsed.transpose()
}

fn invalid(flag: &str, text: &str) -> String {
    format!("invalid value {text:?} for {flag}")
}

fn endpoint(text: &str) -> Result<Endpoint> {
    let text = catena_text::trim(text).to_ascii_lowercase();
    let Ok(endpoint) = text.trim_end_matches('/').parse::<Endpoint>() else {
        bail!(
            "expected http://, https://, grpc:// or grpcs://, and HOST:PORT without a path or a \
             password, such as http://127.0.0.1:5000"
        );
    };
    let ip: Option<IpAddr> = endpoint.host.parse().ok();
    ensure!(
        !ip.is_some_and(|ip| ip.is_unspecified()),
        "callers cannot connect to this host: use an address of this machine; `ip address` lists them"
    );
    Ok(endpoint)
}

fn name(text: &str) -> Result<String> {
    ensure!(
        is_valid_name(text),
        "expected 1 to 128 characters of a-z, 0-9, '-', '.' and '_', with a letter or digit first \
         and last"
    );
    Ok(text.to_owned())
}

fn weight(text: &str) -> Result<u32> {
    module::parse::weight(text).map_err(anyhow::Error::msg)
}

fn time(text: &str) -> Result<Duration> {
    let time = catena_text::duration(text)?;
    ensure!(time <= TIME_MAX, "must be at most 24h");
    Ok(time)
}

fn ttl(text: &str) -> Result<Duration> {
    let ttl = time(text)?;
    ensure!(ttl >= Duration::from_secs(1), "must be at least 1s");
    Ok(ttl)
}

fn interval(text: &str) -> Result<Duration> {
    let interval = time(text)?;
    ensure!(
        interval >= Duration::from_millis(10),
        "must be at least 10ms"
    );
    Ok(interval)
}

fn roots(text: &str) -> Result<Roots> {
    let path = PathBuf::from(text);
    catena_tls::read_roots(&path)?;
    Ok(Roots::File(path))
}

fn log_format(text: &str) -> Result<Format> {
    match text.to_ascii_lowercase().as_str() {
        "json" => Ok(Format::Json),
        "console" => Ok(Format::Console),
        _ => bail!("expected json or console"),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        options: Options,
    }

    fn settings(flags: &str) -> Result<Settings> {
        let arguments = ["register", "shop"].into_iter().chain(flags.split(' '));
        CommandLine::try_parse_from(arguments)?.options.settings()
    }

    #[test]
    fn flags_describe_the_instance() {
        let flags = "--url HTTP://Shop.example:80/ --service-version 2 --labels a=b,c=d \
                     --labels e=f --weight 5 --zone east --ttl= -- shop --url x";
        let settings = settings(flags).unwrap();
        let instance = settings.instance;
        assert_eq!(instance.id, "shop.example-80");
        assert_eq!(instance.endpoints[0].to_string(), "http://shop.example:80");
        assert_eq!((instance.version.as_str(), instance.weight), ("2", 5));
        assert_eq!(instance.zone.as_deref(), Some("east"));
        assert!(instance.metadata.keys().eq(["a", "c", "e"]));
        assert_eq!(instance.status, Status::Starting);
        assert_eq!(settings.registration, RegisterOptions::default());
        assert_eq!(settings.command, ["shop", "--url", "x"]);
    }

    #[test]
    fn errors_name_the_flag_and_the_expected_form() {
        for (flags, expected) in [
            ("--url a:1", "for --url: expected http://"),
            ("--url http://a", "for --url: expected http://"),
            ("--url http://a:1/shop", "without a path"),
            ("--url http://0.0.0.0:1", "use an address of this machine"),
            ("--url http://a:0", "callers cannot connect to http://a:0"),
            ("--url http://a:1 --id One", "for --id: expected 1 to 128"),
            ("--url http://a:1 --labels canary", "for --labels: "),
            ("--url http://a:1 --weight 10001", "from 0 to 10000"),
            ("--url http://a:1 --ttl 5", "for --ttl: expected a duration"),
            ("--url http://a:1 --ttl 1ms", "must be at least 1s"),
            ("--url http://a:1 --stop-timeout 25h", "at most 24h"),
            ("--url http://a:1 --health-interval 0s", "at least 10ms"),
            ("--url http://a:1 --layouts consul", "unknown layout"),
            ("--url http://a:1 --health healthz", "such as /healthz"),
            ("--url http://a:1 --health grpc", "needs a --url with grpc"),
            ("--url grpc://a:1 --health /up", "needs a --url with http"),
            ("--url https://a:1 --services-ca /none", "for --services-ca"),
            ("--url http://a:1 --mesh-token t", "belong together"),
            ("--url http://a:1 --calls a", "--calls has no effect"),
            ("--url http://a:1 --sidecar 15000", "expected IP:PORT"),
            (
                "--url http://a:1 --mesh-token t --sidecar [::1]:2",
                "on 127.0.0.1",
            ),
        ] {
            let error = format!("{:#}", settings(flags).err().unwrap());
            assert!(error.contains(expected), "{flags}: {error}");
        }
    }
}
