//! [`Settings`]: the settings of a program, from flags, the environment and a file.

use std::{fmt, path::PathBuf, time::Duration};

use catena_config::Keyring;
use catena_exporter::TraceSettings;
use catena_middleware::{Language, client_address::TrustedProxies, lifecycle::PROPAGATION};
use catena_registry::Layout;
use catena_telemetry::log::LogConfig;
use clap::{Arg, ArgMatches, Command};
use serde_json::Value;

use super::{Setting, Values, normalize_arguments, variables};
use crate::{
    AuthSource, StartError, address::listen_address, attributes::Attributes, tls::TlsSettings,
};

/// The variable with the path of the settings file.
const FILE_VARIABLE: &str = "CATENA_SETTINGS";

/// The table of the settings file for the service's own settings. It is the weakest layer of
/// [`App::config`](crate::App::config).
pub(super) const CONFIG_TABLE: &str = "config";

/// The settings of a program.
///
/// [`with_args`](Self::with_args) reads them, strongest first, from flags (`--cache-file`),
/// variables (`CATENA_CACHE_FILE`) and the TOML file that `--settings` names (`cache-file`). A
/// program with a command line of its own sets them with methods.
#[derive(Clone)]
pub struct Settings {
    pub(crate) name: String,
    pub(crate) listen: String,
    pub(crate) advertise: Option<String>,
    pub(crate) id: Option<String>,
    pub(crate) attributes: Attributes,
    pub(crate) is_insecure: bool,
    pub(crate) auth: Option<AuthSource>,
    pub(crate) trusted_proxies: Option<TrustedProxies>,
    pub(crate) endpoints: Vec<String>,
    pub(crate) store_tls: StoreTls,
    #[cfg_attr(not(feature = "queue"), allow(dead_code, reason = "for databases"))]
    pub(crate) is_store_embedded: bool,
    pub(crate) tls: TlsSettings,
    pub(crate) namespace: String,
    pub(crate) profile: Option<String>,
    pub(crate) cache_file: Option<PathBuf>,
    pub(crate) keyring: Keyring,
    pub(crate) ttl: Duration,
    pub(crate) language: Language,
    pub(crate) log: LogConfig,
    pub(crate) traces: TraceSettings,
    pub(crate) drain_delay: Duration,
    /// Replaces the time in the connection limits of each service.
    pub(crate) stop_timeout: Option<Duration>,
    pub(crate) config: Value,
    pub(crate) layouts: Option<Vec<Layout>>,
    /// The address of this machine for other machines, if it is known without a default route.
    pub(crate) host: Option<String>,
    /// Messages to log once the log has started.
    pub(crate) warnings: Vec<String>,
    #[cfg(feature = "queue")]
    pub(crate) messaging: Option<crate::messaging::MessagingSettings>,
}

/// Omits the endpoints, because they can contain a password.
impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings")
            .field("name", &self.name)
            .field("listen", &self.listen)
            .field("namespace", &self.namespace)
            .finish_non_exhaustive()
    }
}

/// The paths of the files for a store with TLS, in PEM format. An empty path is not set.
#[derive(Clone, Default)]
pub(crate) struct StoreTls {
    pub(crate) ca: String,
    pub(crate) certificate: String,
    pub(crate) key: String,
}

impl Settings {
    /// The defaults of the program `name`.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            listen: "127.0.0.1:8080".to_owned(),
            advertise: None,
            id: None,
            attributes: Attributes::default(),
            is_insecure: false,
            auth: None,
            trusted_proxies: None,
            endpoints: vec!["http://127.0.0.1:2379".to_owned()],
            store_tls: StoreTls::default(),
            is_store_embedded: false,
            tls: TlsSettings::default(),
            namespace: "default".to_owned(),
            profile: None,
            cache_file: None,
            keyring: Keyring::default(),
            ttl: Duration::from_secs(10),
            language: Language::English,
            log: LogConfig::default(),
            traces: TraceSettings::from_environment(),
            drain_delay: PROPAGATION,
            stop_timeout: None,
            config: Value::Object(serde_json::Map::new()),
            layouts: None,
            host: None,
            warnings: Vec::new(),
            #[cfg(feature = "queue")]
            messaging: None,
        }
    }

    /// Applies the program's arguments, the environment and the settings file to these defaults.
    /// `--help` prints the settings and exits, and so does an invalid argument.
    pub fn with_args(self) -> Result<Self, StartError> {
        let command = self.command();
        let arguments = normalize_arguments(&command, std::env::args_os());
        let flags = command
            .try_get_matches_from(&arguments)
            .unwrap_or_else(|error| {
                let error =
                    catena_terminal::with_right_suggestion(error, self.command(), &arguments);
                super::parse::exit_with_usage_error(&error)
            });
        self.with_sources(&variables().map_err(StartError::Setting)?, &flags)
    }

    /// Starts the log. [`App::from_args`](crate::App::from_args) does so by itself.
    pub fn start_log(&self) -> Result<(), StartError> {
        catena_telemetry::log::init(&self.log)?;
        Ok(())
    }

    /// All settings, with the current values as defaults.
    fn values(&self) -> Values {
        let mut values = Values::default();
        self.declare_service(&mut values);
        self.declare_process(&mut values);
        values
    }

    /// The command line of a program with these defaults.
    pub(super) fn command(&self) -> Command {
        let file = Arg::new("settings")
            .long("settings")
            .value_name("FILE")
            .help("TOML file with these settings; its table [config] has the service's own");
        Command::new("program")
            .bin_name(&self.name)
            .display_name(&self.name)
            .about("Every flag is also an environment variable: --cache-file is CATENA_CACHE_FILE.")
            .args(self.values().iter().map(Setting::argument))
            .arg(file)
    }

    /// Applies the file, the variables and the flags, in this order.
    pub(super) fn with_sources(
        mut self,
        variables: &[(String, String)],
        flags: &ArgMatches,
    ) -> Result<Self, StartError> {
        let mut values = self.values();
        let variable = variables.iter().find(|(name, _)| name == FILE_VARIABLE);
        let file = flags.get_one("settings").or(variable.map(|(_, path)| path));
        let file = file.map(|path| catena_text::trim(path));
        if let Some(path) = file.filter(|path| !path.is_empty()) {
            let hint = "put your service's own settings into the table [config]";
            let own = values.read_file(path, CONFIG_TABLE, hint);
            let own = serde_json::to_value(own.map_err(StartError::Setting)?);
            self.config = own.map_err(|error| StartError::Setting(format!("{path}: {error}")))?;
        }
        let is_known = |name: &str| name == FILE_VARIABLE || name.starts_with("CATENA_CONFIG__");
        values.read_variables(variables, is_known);
        values.read_flags(flags);
        self.with_values(&values)
    }

    /// Sets the address of this machine for other machines. Default: that of the default route.
    #[doc(hidden)]
    #[must_use]
    pub fn host(mut self, host: Option<String>) -> Self {
        self.host = host;
        self
    }

    /// Sets the address to listen on, `host:port`. Port 0 selects a free port.
    #[must_use]
    pub fn listen(mut self, address: &str) -> Self {
        self.listen = listen_address(address);
        self
    }

    /// Sets the address that callers use, if it differs from the one that the program listens on.
    #[must_use]
    pub fn advertise(mut self, address: &str) -> Self {
        self.advertise = Some(address.to_owned()).filter(|address| !address.is_empty());
        self
    }

    /// Sets the id of this instance in the registry.
    #[must_use]
    pub fn id(mut self, id: &str) -> Self {
        self.id = Some(id.to_owned()).filter(|id| !id.is_empty());
        self
    }

    /// Sets the version of this program, in any format. Routes and callers can select instances
    /// by it.
    #[must_use]
    pub fn version(mut self, version: &str) -> Self {
        self.attributes.version = Some(version.to_owned());
        self
    }

    /// Adds a label to the instances of this program, such as `track` with the value `canary`.
    /// Routes, callers and gray rules can select instances by their labels.
    #[must_use]
    pub fn label(mut self, name: &str, value: &str) -> Self {
        let labels = &mut self.attributes.labels;
        labels.insert(name.to_owned(), value.to_owned());
        self
    }

    /// Sets the share of calls that this instance gets, relative to the weights of the other
    /// instances: 0 to 10,000. Default: 100.
    #[must_use]
    pub fn weight(mut self, weight: u32) -> Self {
        self.attributes.weight = Some(weight);
        self
    }

    /// Sets the availability zone in which this program runs.
    #[must_use]
    pub fn zone(mut self, zone: &str) -> Self {
        self.attributes.zone = Some(zone.to_owned()).filter(|zone| !zone.is_empty());
        self
    }

    /// Requires a token for requests, and sets the source of the settings for authentication.
    /// Default: none, so no token is required.
    #[must_use]
    pub fn auth(mut self, source: Option<AuthSource>) -> Self {
        self.auth = source;
        self
    }

    /// Sets whether other machines can access the program without authentication, with any `Host`
    /// header.
    #[must_use]
    pub fn insecure(mut self, is_insecure: bool) -> Self {
        self.is_insecure = is_insecure;
        self
    }

    /// Sets the client URLs of the store.
    #[must_use]
    pub fn endpoints(mut self, endpoints: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.endpoints = endpoints.into_iter().map(Into::into).collect();
        self
    }

    /// Sets the file with the certificate authority of other services, in PEM format. Default:
    /// those of the system.
    #[must_use]
    pub fn services_ca(mut self, file: &str) -> Self {
        self.tls.services_ca = file.to_owned();
        self
    }

    /// Sets the file with a token of the mesh. The program then serves and calls with mutual TLS,
    /// and follows the rules of the mesh.
    #[must_use]
    pub fn mesh_token(mut self, file: &str) -> Self {
        self.tls.mesh_token = file.to_owned();
        self
    }

    /// Sets the namespace, which separates environments that share a store.
    #[must_use]
    pub fn namespace(mut self, namespace: &str) -> Self {
        self.namespace = namespace.to_owned();
        self
    }

    /// Sets the profile. The documents of the application `NAME@PROFILE` then override those of `NAME`.
    #[must_use]
    pub fn profile(mut self, profile: &str) -> Self {
        self.profile = Some(profile.to_owned()).filter(|profile| !profile.is_empty());
        self
    }

    /// Sets the file that caches the known instances, so that the program can start without the
    /// store. The last configuration documents and revoked tokens are cached in files beside it.
    #[must_use]
    pub fn cache_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.cache_file = Some(file.into()).filter(|file| !file.as_os_str().is_empty());
        self
    }

    /// Sets the keys that decrypt sealed values in configuration documents.
    #[must_use]
    pub fn config_keys(mut self, keys: Keyring) -> Self {
        self.keyring = keys;
        self
    }

    /// Sets the time after which an instance that was killed disappears from the registry.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Sets the language of error messages for requests that name none. It applies to the whole
    /// process. Default: English.
    #[must_use]
    pub fn language(mut self, language: Language) -> Self {
        self.language = language;
        self
    }

    /// Sets the log's level, format and outputs.
    #[must_use]
    pub fn log(mut self, log: LogConfig) -> Self {
        self.log = log;
        self
    }

    /// Sets how long the instance keeps serving after it was marked as draining, so that callers
    /// notice. Default: 2 seconds.
    #[must_use]
    pub fn drain_delay(mut self, delay: Duration) -> Self {
        self.drain_delay = delay;
        self
    }

    /// Sets how long open requests and streams may take to finish at shutdown. Default: 30 seconds.
    #[must_use]
    pub fn stop_timeout(mut self, timeout: Duration) -> Self {
        self.stop_timeout = Some(timeout);
        self
    }

    /// Sets whether the store is a member that runs in this process, and serves no other `App` there.
    #[doc(hidden)]
    #[must_use]
    pub fn embedded_store(mut self, is_embedded: bool) -> Self {
        self.is_store_embedded = is_embedded;
        self
    }

    /// The keys that decrypt sealed values.
    #[doc(hidden)]
    pub fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    /// The endpoints without passwords, for messages.
    pub(crate) fn endpoints_shown(&self) -> String {
        super::parse::without_users(&self.endpoints.join(","))
    }

    /// Whether the services may listen on addresses that other machines can reach.
    pub(crate) fn allows_other_machines(&self) -> bool {
        self.is_insecure || self.auth.is_some()
    }

    /// Whether the whole store is on this machine.
    pub(crate) fn has_local_store(&self) -> bool {
        let local = ["localhost", "127.0.0.1", "[::1]"];
        let is_local = |endpoint: &String| local.iter().any(|host| endpoint.contains(host));
        self.host.is_none() && self.endpoints.iter().all(is_local)
    }

    /// The file that caches the last configuration documents of an application.
    pub(crate) fn cache_file_for(&self, application: &str) -> Option<PathBuf> {
        self.cache_file_with_suffix(&format!(".{application}-config"))
    }

    pub(crate) fn cache_file_with_suffix(&self, suffix: &str) -> Option<PathBuf> {
        let mut path = self.cache_file.clone()?.into_os_string();
        path.push(suffix);
        Some(path.into())
    }
}

/// The defaults of the program with this name.
impl From<&str> for Settings {
    fn from(name: &str) -> Self {
        Self::new(name)
    }
}
