//! [`Settings`]: the validated flags of `catena register`.

use std::{
    ffi::OsString,
    net::IpAddr,
    path::{self, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use catena_app::{
    App, Kv, Language, instance_id,
    module::{
        self, CONFIG_KEY_VARIABLE, Source, Values,
        program::{Calls, Description, Project, SettingsFormat},
    },
};
use catena_config::is_valid_name;
use catena_middleware::{lifecycle::PROPAGATION, serve::ConnectionLimits};
use catena_registry::{
    Endpoint, Instance, Layout, RegisterOptions, Registration, ServiceName, Status, WEIGHT_DEFAULT,
    channel::{Identity, Roots, TlsOptions},
};
use catena_telemetry::log::{Format, LogConfig};
use catena_util::platform::host_name;

use super::{
    health::{HealthCheck, Method},
    mesh::MeshSettings,
    options::{Options, given},
};
use crate::{local::ReservedPort, remote_store::RemoteStore};

const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:2379";
const DEFAULT_NAMESPACE: &str = "default";
const DEFAULT_HEALTH_INTERVAL: Duration = Duration::from_secs(2);
const DEFAULT_STOP_TIMEOUT: Duration = ConnectionLimits::HTTP.drain;

/// The longest time in a flag. Deadlines are computed from these times, and must not overflow.
const TIME_MAX: Duration = Duration::from_secs(24 * 3600);

/// The validated flags.
pub(crate) struct Settings {
    pub(super) store: RemoteStore,
    /// The settings of the framework that follows the registry and the documents.
    app: catena_app::Settings,
    pub(crate) instance: Instance,
    registration: RegisterOptions,
    /// Where the program listens; `None` for a worker.
    pub(crate) port: Option<Port>,
    pub(crate) health: HealthCheck,
    pub(super) tls: TlsOptions,
    pub(super) mesh: Option<MeshSettings>,
    /// The services that get a local port, unless Envoy has these ports.
    pub(super) calls: Calls,
    pub(super) settings_format: Option<SettingsFormat>,
    pub(super) command: Vec<OsString>,
    /// Whether the command is from a file, and not from a shell, where `{port}` can be a script's own text.
    pub(super) has_described_command: bool,
    pub(super) dir: Option<PathBuf>,
    /// The variables for the command that follow from the flags alone.
    pub(super) variables: Vec<(String, OsString)>,
    pub(super) drain_delay: Duration,
    pub(crate) stop_timeout: Duration,
    pub(super) log: LogConfig,
    pub(super) certificates: Option<catena_renewal::Holder>,
}

/// The port of a program.
pub(crate) struct Port {
    pub(crate) endpoint: Endpoint,
    /// Present if this process has assigned the port. No other one selects it while the program starts.
    pub(super) reservation: Option<ReservedPort>,
}

impl Settings {
    /// The framework that registers the instance in this store, and follows its callees and documents.
    pub(crate) fn app(&self, store: Arc<dyn Kv>) -> Result<App> {
        Ok(App::with_store(store, self.app.clone())?)
    }

    /// Registers the instance. Returns after the first attempt.
    pub(crate) async fn register(&self, app: &App) -> Result<Registration> {
        let (instance, options) = (self.instance.clone(), self.registration.clone());
        Ok(app
            .registry()
            .register_with_copies(instance, options)
            .await?)
    }
}

impl Options {
    /// Validates the flags, so that a typo is reported before the command starts.
    pub(super) fn settings(self) -> Result<Settings> {
        let read = |path: &PathBuf| Project::read_program(path, &self.name);
        let description = self.project.as_ref().map(read).transpose();
        self.settings_with(&description.map_err(anyhow::Error::msg)?.unwrap_or_default())
    }

    /// Like [`settings`](Self::settings), with defaults from a description.
    pub(crate) fn settings_with(mut self, description: &Description) -> Result<Settings> {
        let has_described_command = self.command.is_empty();
        self.complete(description);
        let namespace = parse("--namespace", self.store.namespace.as_deref(), name)?;
        let namespace = namespace.as_deref().unwrap_or(DEFAULT_NAMESPACE);
        let endpoints = self.store.endpoints.join(",");
        let endpoints = given(Some(&endpoints)).unwrap_or(DEFAULT_ENDPOINT);
        let store = RemoteStore::new(endpoints, self.store.tls.clone())?;

        let drain_delay = parse("--drain-delay", self.drain_delay.as_deref(), time)?;
        let stop_timeout = parse("--stop-timeout", self.stop_timeout.as_deref(), time)?;
        let format = parse("--log-format", self.log_format.as_deref(), log_format)?;
        let holder = || {
            catena_renewal::Holder::new(self.renew.clone(), self.store.tls.cacert.clone().into())
        };
        let certificates = (!self.renew.is_empty()).then(holder).transpose();

        let port = self.port(description, &store)?;
        let endpoint = port.as_ref().map(|port| &port.endpoint);
        let calls = self.calls()?;
        let mesh = self.mesh.settings(endpoint, &calls)?;
        let registered = mesh.as_ref().map_or(endpoint, |it| it.endpoint.as_ref());
        let instance = self.instance(registered)?;
        let settings_format = self.settings_format()?;
        let tls = self.tls()?;

        let reads_documents = settings_format.is_some() || !calls.0.is_empty();
        Ok(Settings {
            certificates: certificates
                .context("--renew needs --cacert, and certificates that it can replace")?,
            app: self.app(&instance, namespace, reads_documents)?,
            registration: self.registration(namespace)?,
            health: self.health_check(endpoint, &tls)?,
            variables: self.variables(description, &store, namespace)?,
            calls: if mesh.is_some() {
                Calls::default()
            } else {
                calls
            },
            store,
            instance,
            port,
            tls,
            mesh,
            settings_format,
            command: self.command,
            has_described_command,
            dir: self.dir,
            drain_delay: drain_delay.unwrap_or(PROPAGATION),
            stop_timeout: stop_timeout.unwrap_or(DEFAULT_STOP_TIMEOUT),
            log: LogConfig {
                format: format.unwrap_or(Format::Console),
                ..LogConfig::default()
            },
        })
    }

    fn port(&self, description: &Description, store: &RemoteStore) -> Result<Option<Port>> {
        if self.worker {
            self.need_command("--worker")?;
            return Ok(None);
        }

        let (mut endpoint, wanted) = if let Some(url) = &self.url {
            let shown = catena_text::without_user(url);
            (endpoint(url).with_context(|| invalid("--url", &shown))?, 0)
        } else {
            ensure!(
                !self.command.is_empty(),
                "set --url to the address of the program, or give its command after --"
            );
            ensure!(
                store.is_on_loopback(),
                "the store is on other machines, whose callers cannot reach 127.0.0.1: set --url to \
                 an address of this machine, such as http://10.0.0.7:0 for a free port"
            );
            let url = format!("{}://127.0.0.1:0", description.scheme());
            (endpoint(&url)?, description.port.unwrap_or(0))
        };

        let mut reservation = None;
        if endpoint.port == 0 {
            self.need_command("port 0 in --url")?;
            let reserved = match wanted {
                0 => ReservedPort::select(&[]).context("cannot find a free port")?,
                port => ReservedPort::reserve(port)
                    .with_context(|| format!("{} cannot get port {port}", self.name))?,
            };
            endpoint.port = reservation.insert(reserved).number;
        }
        Ok(Some(Port {
            endpoint,
            reservation,
        }))
    }

    fn need_command(&self, feature: &str) -> Result<()> {
        ensure!(
            !self.command.is_empty(),
            "{feature} needs the command of the program: give it after --"
        );
        Ok(())
    }

    fn calls(&self) -> Result<Calls> {
        let list = self.calls.join(",");
        let calls = parse("--calls", Some(&list), |text| {
            Calls::parse(text).map_err(anyhow::Error::msg)
        })?;
        Ok(calls.unwrap_or_default())
    }

    fn settings_format(&self) -> Result<Option<SettingsFormat>> {
        let format = parse("--settings", self.settings.as_deref(), |text| {
            SettingsFormat::parse(text).map_err(anyhow::Error::msg)
        })?;
        if format.is_some() {
            self.need_command("--settings")?;
        }
        Ok(format)
    }

    /// The keys are read only if they are needed, because their variable can be meant for the program.
    fn app(
        &self,
        instance: &Instance,
        namespace: &str,
        reads_documents: bool,
    ) -> Result<catena_app::Settings> {
        let profile = parse("--profile", self.store.profile.as_deref(), name)?;
        let mut settings = catena_app::Settings::new(&self.name)
            .id(&instance.id)
            .namespace(namespace)
            .profile(&profile.unwrap_or_default())
            .version(&instance.version)
            .zone(instance.zone.as_deref().unwrap_or_default())
            .language(Language::of_process());
        for (name, value) in &instance.metadata {
            settings = settings.label(name, value);
        }
        if !reads_documents {
            return Ok(settings);
        }

        let mut values = Values::default();
        settings.declare_process(&mut values);
        for (flag, text) in [
            ("services-ca", &self.services_ca),
            ("services-cert", &self.services_cert),
            ("services-key", &self.services_key),
            ("trace-sampling", &self.trace_sampling),
            ("config-keys", &self.store.config_keys),
            ("cache-file", &self.store.cache_file),
        ] {
            if let Some(text) = given(text.as_deref()) {
                values.set(flag, text, Source::Flag, &format!("--{flag}"));
            }
        }
        if let Ok(key) = std::env::var(CONFIG_KEY_VARIABLE) {
            values.read_variables(&[(CONFIG_KEY_VARIABLE.to_owned(), key)], |_| true);
        }
        Ok(settings.with_values(&values)?)
    }

    fn variables(
        &self,
        description: &Description,
        store: &RemoteStore,
        namespace: &str,
    ) -> Result<Vec<(String, OsString)>> {
        let defaults = description.missing_variables();
        let mut variables = Vec::from_iter(defaults.map(|(name, it)| (name.clone(), it.into())));
        let mut set = |name: &str, value: OsString| variables.push((name.to_owned(), value));
        set("CATENA_NAMESPACE", namespace.into());
        if std::env::var("CATENA_ENDPOINTS").ok() != Some(self.store.endpoints.join(",")) {
            set("CATENA_ENDPOINTS", store.endpoints.join(",").into());
        }

        let files = &self.store.tls;
        for (name, file) in [
            ("CATENA_CACERT", &files.cacert),
            ("CATENA_CERT", &files.cert),
            ("CATENA_KEY", &files.key),
        ] {
            if !file.is_empty() {
                // The command can have another working directory.
                set(name, path::absolute(file)?.into());
            }
        }
        Ok(variables)
    }

    fn instance(&self, endpoint: Option<&Endpoint>) -> Result<Instance> {
        let of_worker = || format!("{}-{}", host_name(), std::process::id());
        let id = parse("--id", self.id.as_deref(), name)?;
        let id =
            id.unwrap_or_else(|| instance_id(&endpoint.map_or_else(of_worker, Endpoint::address)));
        let service = ServiceName::new(&self.name)?;
        let mut instance = Instance::new(service, &id, Vec::from_iter(endpoint.cloned()));
        instance.status = Status::Starting;

        let version = given(self.service_version.as_deref());
        instance.version = version.unwrap_or_default().to_owned();

        let labels = parse("--labels", Some(&self.labels.join(",")), |text| {
            module::parse::labels(text).map_err(anyhow::Error::msg)
        })?;
        instance.metadata = labels.unwrap_or_default();
        if endpoint.is_none() {
            let label = Instance::WORKER_LABEL.to_owned();
            instance.metadata.insert(label, host_name());
        }

        let weight = parse("--weight", self.weight.as_deref(), weight)?;
        instance.weight = weight.unwrap_or(WEIGHT_DEFAULT);
        instance.zone = given(self.zone.as_deref()).map(str::to_owned);
        instance.to_native_value()?;
        Ok(instance)
    }

    fn registration(&self, namespace: &str) -> Result<RegisterOptions> {
        let mut options = RegisterOptions::default();
        options.ttl = parse("--ttl", self.ttl.as_deref(), ttl)?.unwrap_or(options.ttl);
        let layouts = parse("--layouts", self.layouts.as_deref(), |text| {
            module::parse::layouts(text).map_err(anyhow::Error::msg)
        })?;
        options.layouts = layouts.unwrap_or(options.layouts);

        if options.layouts != [Layout::Native] {
            ensure!(!self.worker, "a worker has no address for --layouts");
            ensure!(
                namespace == DEFAULT_NAMESPACE || self.global_layouts,
                "the layouts of other frameworks have no namespaces, so their clients in all \
                 environments would call this instance of the namespace {namespace}: let the clients \
                 use `catena register --calls`, or add --global-layouts if they may"
            );
        }
        Ok(options)
    }

    fn health_check(&self, endpoint: Option<&Endpoint>, tls: &TlsOptions) -> Result<HealthCheck> {
        let text = self.health_interval.as_deref();
        let interval = parse("--health-interval", text, interval)?;
        let method = parse("--health", self.health.as_deref(), |text| {
            let endpoint =
                endpoint.context("a worker has no port, and is healthy while it runs")?;
            Method::parse(text, endpoint.scheme)
        })?;

        let with_method = |endpoint: &Endpoint| {
            let method = method.unwrap_or_else(|| Method::default_for(endpoint.scheme));
            (endpoint.clone(), method)
        };
        Ok(HealthCheck {
            target: endpoint.map(with_method),
            interval: interval.unwrap_or(DEFAULT_HEALTH_INTERVAL),
            certificate: None,
            tls: tls.clone(),
        })
    }

    fn tls(&self) -> Result<TlsOptions> {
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

        Ok(TlsOptions {
            roots: roots.unwrap_or_default(),
            identity,
            ..TlsOptions::default()
        })
    }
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
            ("--url http://a:0", "port 0 in --url needs the command"),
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
            ("--url http://a:1 --envoy a", "--envoy has no effect"),
            (
                "--url http://a:1 --calls a,a",
                "for --calls: a names a service twice",
            ),
            ("--url http://a:1 --settings json", "needs the command"),
            ("--settings toml -- shop", "expected json or yaml"),
            ("--ttl 5s", "set --url"),
            (
                "--endpoints 10.0.0.1:2379 -- shop",
                "cannot reach 127.0.0.1",
            ),
            ("--worker", "--worker needs the command"),
            ("--worker --health /up -- shop", "a worker has no port"),
            (
                "--worker --layouts plain -- shop",
                "a worker has no address",
            ),
            (
                "--namespace staging --layouts kratos -- shop",
                "no namespaces",
            ),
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
