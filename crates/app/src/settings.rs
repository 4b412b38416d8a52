//! [`Settings`]: the settings of a program, from flags, the environment and a file.

use std::{collections::BTreeMap, ffi::OsString, fmt, fs, path::PathBuf, time::Duration};

use catena_config::Keyring;
use catena_middleware::{Language, lifecycle::PROPAGATION};
use catena_telemetry::log::{Format, LogConfig};
use clap::{Arg, ArgAction, ArgMatches, Command, parser::ValueSource};
use serde_json::Value;

use crate::{
    AuthSource, StartError, address::listen_address, attributes::Attributes, tls::TlsSettings,
};

/// Prefix of all environment variables: `--cache-file` is also `CATENA_CACHE_FILE`.
const VARIABLE_PREFIX: &str = "CATENA_";

/// The shortest TTL that every store supports.
const TTL_MIN: Duration = Duration::from_secs(1);

/// The table of the settings file for the service's own settings. It is the weakest layer of
/// [`App::config`](crate::App::config).
const CONFIG_TABLE: &str = "config";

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
    pub(crate) endpoints: Vec<String>,
    pub(crate) store_tls: StoreTls,
    pub(crate) tls: TlsSettings,
    pub(crate) namespace: String,
    pub(crate) cache_file: Option<PathBuf>,
    pub(crate) keyring: Keyring,
    pub(crate) ttl: Duration,
    pub(crate) language: Language,
    pub(crate) log: LogConfig,
    pub(crate) drain_delay: Duration,
    pub(crate) config: Value,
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

/// The files for a store with TLS, in PEM format.
#[derive(Clone, Default)]
pub(crate) struct StoreTls {
    pub(crate) ca: Option<Vec<u8>>,
    /// The path of the client certificate; empty for none.
    pub(crate) certificate: String,
    pub(crate) key: String,
}

/// A setting with a flag, a variable and a key in the file.
struct Key {
    name: &'static str,
    /// Placeholder for the value in the help text.
    value: &'static str,
    /// The help text. [`default_shown`] adds the default.
    help: &'static str,
    set: fn(Settings, &str) -> Result<Settings, String>,
}

#[rustfmt::skip]
static KEYS: [Key; 20] = [
    Key { name: "listen", value: "HOST:PORT", help: "Address to listen on; port 0 selects a free port",
        set: |settings, text| Ok(settings.listen(text)) },
    Key { name: "advertise", value: "HOST:PORT", help: "Address that callers use, if it differs from --listen",
        set: |settings, text| Ok(settings.advertise(text)) },
    Key { name: "id", value: "NAME", help: "Id of this instance in the registry",
        set: |settings, text| Ok(settings.id(text)) },
    Key { name: "insecure", value: "BOOL", help: "Allow access from other machines without authentication",
        set: |settings, text| Ok(settings.insecure(boolean(text)?)) },
    Key { name: "auth", value: "FILE", help: "Require a token for requests, with the settings in the table [auth] of this file; with `store` instead of a file, the settings are in the configuration documents of the application named `auth`",
        set: |settings, text| Ok(settings.auth(AuthSource::parse(text))) },
    Key { name: "tls-cert", value: "FILE", help: "Certificate for HTTPS and gRPC over TLS, in PEM format. A renewed certificate needs no restart. This program also presents it to services that require a certificate",
        set: |mut settings, text| { settings.tls.certificate = readable(text)?; Ok(settings) } },
    Key { name: "tls-key", value: "FILE", help: "Key of the certificate in --tls-cert, in PEM format",
        set: |mut settings, text| { settings.tls.key = readable(text)?; Ok(settings) } },
    Key { name: "tls-client-ca", value: "FILE", help: "Require callers to present a certificate that is signed by the authority in this file, in PEM format",
        set: |mut settings, text| { settings.tls.client_ca = readable(text)?; Ok(settings) } },
    Key { name: "services-ca", value: "FILE", help: "Certificate authority of other services, in PEM format",
        set: |mut settings, text| { settings.tls.services_ca = readable(text)?; Ok(settings) } },
    Key { name: "endpoints", value: "URLS", help: "Client URLs of the store, separated by commas. With TLS and a password: https://NAME:PASSWORD@HOST:PORT",
        set: |settings, text| Ok(settings.endpoints(catena_text::list(text))) },
    Key { name: "cacert", value: "FILE", help: "Certificate authority of a store with TLS, in PEM format",
        set: |mut settings, text| { settings.store_tls.ca = file(text)?; Ok(settings) } },
    Key { name: "cert", value: "FILE", help: "Client certificate for a store that requires one, in PEM format",
        set: |mut settings, text| { settings.store_tls.certificate = readable(text)?; Ok(settings) } },
    Key { name: "key", value: "FILE", help: "Key of the client certificate, in PEM format",
        set: |mut settings, text| { settings.store_tls.key = readable(text)?; Ok(settings) } },
    Key { name: "namespace", value: "NAME", help: "Namespace in the store, such as staging or production",
        set: |settings, text| Ok(settings.namespace(text)) },
    Key { name: "cache-file", value: "FILE", help: "File that caches the known instances, so that this program can start without the store. Each process needs its own file",
        set: |settings, text| Ok(settings.cache_file(text)) },
    Key { name: "config-keys", value: "FILE", help: "File with the keys that decrypt sealed values in configuration documents",
        set: |settings, text| Ok(settings.config_keys(keyring(text)?)) },
    Key { name: "ttl", value: "TIME", help: "Time after which an instance that was killed disappears from the registry",
        set: |settings, text| Ok(settings.ttl(ttl(text)?)) },
    Key { name: "language", value: "LANGUAGE", help: "Language of error messages for requests without Accept-Language: en or zh",
        set: |settings, text| Ok(settings.language(language(text)?)) },
    Key { name: "log-level", value: "LEVEL", help: "Lowest level of log lines: debug, info, warn or error",
        set: |mut settings, text| { settings.log.level = level(text)?; Ok(settings) } },
    Key { name: "log-format", value: "FORMAT", help: "Format of log lines: json or console",
        set: |mut settings, text| { settings.log.format = format(text)?; Ok(settings) } },
];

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
            endpoints: vec!["http://127.0.0.1:2379".to_owned()],
            store_tls: StoreTls::default(),
            tls: TlsSettings::default(),
            namespace: "default".to_owned(),
            cache_file: None,
            keyring: Keyring::default(),
            ttl: Duration::from_secs(10),
            language: Language::English,
            log: LogConfig::default(),
            drain_delay: PROPAGATION,
            config: Value::Object(serde_json::Map::new()),
        }
    }

    /// Applies the program's arguments, the environment and the settings file to these defaults.
    /// `--help` prints the settings and exits, and so does an invalid argument.
    pub fn with_args(self) -> Result<Self, StartError> {
        let matches = command(&self).get_matches();
        let mut variables = BTreeMap::new();
        for key in KEYS.iter().map(|key| key.name).chain(["settings"]) {
            let name = variable(key);
            if let Some(value) = std::env::var_os(&name) {
                variables.insert(key, variable_text(&name, value)?);
            }
        }
        self.with_sources(&variables, &matches)
    }

    /// Starts the log. [`App::from_args`](crate::App::from_args) does so by itself.
    pub fn start_log(&self) -> Result<(), StartError> {
        catena_telemetry::log::init(&self.log)?;
        Ok(())
    }

    /// Applies the file, the variables and the flags, in this order.
    fn with_sources(
        mut self,
        variables: &BTreeMap<&'static str, String>,
        flags: &ArgMatches,
    ) -> Result<Self, StartError> {
        let flag = |name: &str| {
            let is_given = flags.value_source(name) == Some(ValueSource::CommandLine);
            flags.get_one::<String>(name).filter(|_| is_given)
        };
        let file = flag("settings").or(variables.get("settings"));
        if let Some(path) = file
            .map(|path| catena_text::trim(path))
            .filter(|path| !path.is_empty())
        {
            self = self.with_file(path)?;
        }
        for key in &KEYS {
            // An empty variable counts as not set.
            if let Some(text) = variables
                .get(key.name)
                .filter(|text| !text.trim().is_empty())
            {
                self = self.set(key, text, &variable(key.name))?;
            }
            if let Some(text) = flag(key.name) {
                self = self.set(key, text, &format!("--{}", key.name))?;
            }
        }
        Ok(self)
    }

    /// Applies a TOML file.
    fn with_file(mut self, path: &str) -> Result<Self, StartError> {
        let error = |text: String| StartError::Setting(format!("settings file {path}: {text}"));
        let text = catena_text::read_file(path).map_err(|cause| error(cause.to_string()))?;
        let table: toml::Table =
            toml::from_str(&text).map_err(|cause| error(syntax_error(&text, &cause)))?;
        for (name, value) in table {
            if name == CONFIG_TABLE {
                self.config =
                    serde_json::to_value(value).map_err(|cause| error(cause.to_string()))?;
                continue;
            }
            let key = KEYS.iter().find(|key| key.name == name);
            let key = key.ok_or_else(|| {
                error(format!(
                    "unknown key {name:?}: put your service's own settings into the table [{CONFIG_TABLE}]"
                ))
            })?;
            let text = match value {
                toml::Value::String(text) => Some(text),
                toml::Value::Array(values) => {
                    let texts: Option<Vec<_>> = values.iter().map(toml::Value::as_str).collect();
                    texts.map(|texts| texts.join(","))
                }
                toml::Value::Integer(number) => Some(number.to_string()),
                toml::Value::Boolean(value) => Some(value.to_string()),
                toml::Value::Float(_) | toml::Value::Datetime(_) | toml::Value::Table(_) => None,
            };
            let text = text.ok_or_else(|| {
                error(format!(
                    "invalid value for {name}: expected a string, an integer, a boolean or a list of strings"
                ))
            })?;
            self = self.set(key, &text, &format!("{path}: {name}"))?;
        }
        Ok(self)
    }

    fn set(self, key: &Key, text: &str, origin: &str) -> Result<Self, StartError> {
        let set = (key.set)(self, catena_text::trim(text));
        set.map_err(|expected| {
            StartError::Setting(format!("invalid value {text:?} for {origin}: {expected}"))
        })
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

    /// Sets the namespace, which separates environments that share a store.
    #[must_use]
    pub fn namespace(mut self, namespace: &str) -> Self {
        self.namespace = namespace.to_owned();
        self
    }

    /// Sets the file that caches the known instances, so that the program can start without the
    /// store. The last configuration documents are cached in a file beside it.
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

    /// The endpoints without passwords, for messages.
    pub(crate) fn endpoints_shown(&self) -> String {
        let endpoints = self.endpoints.iter();
        let shown = endpoints.map(|endpoint| catena_text::without_user(endpoint));
        shown.collect::<Vec<_>>().join(",")
    }

    /// Whether the store is on this machine.
    pub(crate) fn has_local_store(&self) -> bool {
        let local = ["localhost", "127.0.0.1", "[::1]"];
        let is_local = |endpoint: &String| local.iter().any(|host| endpoint.contains(host));
        self.endpoints.iter().all(is_local)
    }

    /// The file that caches the last configuration documents of an application.
    pub(crate) fn cache_file_for(&self, application: &str) -> Option<PathBuf> {
        let mut path = self.cache_file.clone()?.into_os_string();
        path.push(format!(".{application}-config"));
        Some(path.into())
    }
}

/// The defaults of the program with this name.
impl From<&str> for Settings {
    fn from(name: &str) -> Self {
        Self::new(name)
    }
}

/// The command line of a program with these defaults.
fn command(defaults: &Settings) -> Command {
    let name = &defaults.name;
    let settings = Arg::new("settings")
        .long("settings")
        .value_name("FILE")
        .help("TOML file with these settings; its table [config] has the service's own");
    let flags = KEYS.iter().map(|key| {
        let flag = Arg::new(key.name).long(key.name).value_name(key.value);
        let help = match default_shown(key.name, defaults) {
            Some(default) => format!("{} [default: {default}]", key.help),
            None => key.help.to_owned(),
        };
        let flag = flag.help(help).action(ArgAction::Set);
        match key.value {
            "BOOL" => flag
                .num_args(0..=1)
                .require_equals(true)
                .default_missing_value("true"),
            _ => flag,
        }
    });
    Command::new("program")
        .bin_name(name)
        .display_name(name)
        .about("Every flag is also an environment variable: --cache-file is CATENA_CACHE_FILE.")
        .args(flags)
        .arg(settings)
}

/// The default of a setting, for the help text. `None` for settings that need no default.
fn default_shown(name: &str, defaults: &Settings) -> Option<String> {
    Some(match name {
        "listen" => defaults.listen.clone(),
        "id" => match &defaults.id {
            Some(id) => id.clone(),
            None => "made from its address".to_owned(),
        },
        "insecure" => defaults.is_insecure.to_string(),
        "services-ca" if !defaults.tls.services_ca.is_empty() => defaults.tls.services_ca.clone(),
        "services-ca" | "cacert" => "those of the system".to_owned(),
        "endpoints" => defaults.endpoints_shown(),
        "namespace" => defaults.namespace.clone(),
        "ttl" => format!("{:?}", defaults.ttl),
        "language" => defaults.language.tag().to_owned(),
        "log-level" => defaults.log.level.as_str().to_ascii_lowercase(),
        "log-format" => match defaults.log.format {
            Format::Json => "json".to_owned(),
            Format::Console => "console".to_owned(),
        },
        _ => return None,
    })
}

/// The position and the cause of a syntax error. The `Display` of the error also quotes the line,
/// which can contain a password.
fn syntax_error(text: &str, error: &toml::de::Error) -> String {
    let at = error.span().map_or(0, |span| span.start);
    let (line, column) = catena_text::position(text, at);
    format!("line {line}, column {column}: {}", error.message())
}

/// The environment variable of a setting.
fn variable(name: &str) -> String {
    let name = name.replace('-', "_").to_ascii_uppercase();
    format!("{VARIABLE_PREFIX}{name}")
}

/// The value of an environment variable as text. In another encoding, it is refused, because the
/// program would otherwise run without the setting.
fn variable_text(name: &str, value: OsString) -> Result<String, StartError> {
    let text = value.into_string();
    text.map_err(|_| StartError::Setting(format!("the value of {name} is not valid UTF-8")))
}

fn boolean(text: &str) -> Result<bool, String> {
    catena_text::boolean(text).map_err(|error| error.to_string())
}

fn ttl(text: &str) -> Result<Duration, String> {
    let ttl = catena_text::duration(text).map_err(|error| error.to_string())?;
    match ttl >= TTL_MIN {
        true => Ok(ttl),
        false => Err("must be at least 1s".to_owned()),
    }
}

fn file(path: &str) -> Result<Option<Vec<u8>>, String> {
    match path {
        "" => Ok(None),
        path => fs::read(path).map(Some).map_err(|error| error.to_string()),
    }
}

/// Checks that a file can be read. Its content is read later, and again when it has changed.
fn readable(path: &str) -> Result<String, String> {
    file(path)?;
    Ok(path.to_owned())
}

fn keyring(path: &str) -> Result<Keyring, String> {
    if path.is_empty() {
        return Ok(Keyring::default());
    }
    let text = catena_text::read_file(path).map_err(|error| error.to_string())?;
    Keyring::parse(&text).map_err(|error| error.to_string())
}

fn language(text: &str) -> Result<Language, String> {
    match text.to_ascii_lowercase().as_str() {
        "en" => Ok(Language::English),
        "zh" => Ok(Language::Chinese),
        _ => Err("expected en or zh".to_owned()),
    }
}

fn level(text: &str) -> Result<tracing::Level, String> {
    match text.to_ascii_lowercase().as_str() {
        "debug" => Ok(tracing::Level::DEBUG),
        "info" => Ok(tracing::Level::INFO),
        "warn" => Ok(tracing::Level::WARN),
        "error" => Ok(tracing::Level::ERROR),
        _ => Err("expected debug, info, warn or error".to_owned()),
    }
}

fn format(text: &str) -> Result<Format, String> {
    match text.to_ascii_lowercase().as_str() {
        "json" => Ok(Format::Json),
        "console" => Ok(Format::Console),
        _ => Err("expected json or console".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStringExt;

    use super::*;

    fn read(
        arguments: &[&str],
        variables: &[(&'static str, &str)],
    ) -> Result<Settings, StartError> {
        let arguments = std::iter::once(&"demo").chain(arguments);
        let flags = command(&Settings::new("demo"))
            .try_get_matches_from(arguments)
            .unwrap();
        let variables = variables
            .iter()
            .map(|(name, text)| (*name, (*text).to_owned()));
        Settings::new("demo").with_sources(&variables.collect(), &flags)
    }

    #[test]
    fn flags_override_variables_and_variables_override_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("demo.toml");
        let text = "\u{feff}listen = \":1\"\r\nttl = \"5s\"\r\nnamespace = \"file\"\r\nendpoints = [\"a:1\", \"b:1\"]\r\n[config]\r\nrate = 3\r\n";
        std::fs::write(&path, text).unwrap();
        let path = path.to_str().unwrap();
        let settings = read(
            &["--settings", path, "--namespace", "flag", "--insecure"],
            &[("namespace", "variable"), ("ttl", " 7s "), ("id", "")],
        );
        let settings = settings.unwrap();
        assert_eq!(settings.listen, "0.0.0.0:1");
        assert_eq!(settings.namespace, "flag");
        assert_eq!(settings.ttl, Duration::from_secs(7));
        assert_eq!(settings.endpoints, ["a:1", "b:1"]);
        assert_eq!((settings.id, settings.is_insecure), (None, true));
        assert_eq!(settings.config["rate"], 3);
    }

    #[test]
    fn errors_name_the_source_and_the_expected_form() {
        for (arguments, variables, expected) in [
            (
                &["--ttl", "5"][..],
                &[][..],
                "invalid value \"5\" for --ttl: expected a duration",
            ),
            (&["--ttl", "1ms"], &[], "for --ttl: must be at least 1s"),
            (
                &[],
                &[("language", "fr")],
                "invalid value \"fr\" for CATENA_LANGUAGE: expected en or zh",
            ),
            (
                &["--tls-cert", "/nonexistent"],
                &[],
                "invalid value \"/nonexistent\" for --tls-cert: No such file",
            ),
            (
                &["--settings", "/nonexistent"],
                &[],
                "settings file /nonexistent: ",
            ),
        ] {
            let error = read(arguments, variables).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn variables_in_another_encoding_are_refused() {
        let latin1 = OsString::from_vec(b"/etc/caf\xe9/auth.yaml".to_vec());
        let error = variable_text("CATENA_AUTH", latin1).unwrap_err();
        let expected = "the value of CATENA_AUTH is not valid UTF-8";
        assert_eq!(error.to_string(), expected);
    }

    #[test]
    fn unknown_keys_of_the_file_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("demo.toml");
        std::fs::write(&path, "rate = 3\n").unwrap();
        let error = read(&["--settings", path.to_str().unwrap()], &[]).unwrap_err();
        assert!(
            error.to_string().contains("unknown key \"rate\""),
            "{error}"
        );
    }

    #[test]
    fn syntax_errors_have_the_position_and_no_password() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("demo.toml");
        let text = "ttl = \"5s\"\nendpoints = \"https://root:secret@db:2379\nid = \"a\"\n";
        std::fs::write(&path, text).unwrap();
        let error = read(&["--settings", path.to_str().unwrap()], &[]).unwrap_err();
        let error = error.to_string();
        assert!(error.contains("demo.toml: line 2, column "), "{error}");
        assert!(!error.contains("secret"), "{error}");
    }

    #[test]
    fn lists_in_the_file_contain_only_strings() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("demo.toml");
        std::fs::write(&path, "endpoints = [\"a:1\", 2379]\n").unwrap();
        let error = read(&["--settings", path.to_str().unwrap()], &[]).unwrap_err();
        let expected = "invalid value for endpoints: expected";
        assert!(error.to_string().contains(expected), "{error}");
    }

    #[test]
    fn help_names_the_defaults_of_the_program() {
        let defaults = Settings::new("demo")
            .listen("127.0.0.1:8091")
            .id("demo-1")
            .insecure(true)
            .services_ca("ca.pem")
            .endpoints(["https://root:secret@db:2379", "https://db2:2379"])
            .namespace("staging")
            .ttl(Duration::from_secs(30))
            .language(Language::Chinese)
            .log(LogConfig {
                level: tracing::Level::DEBUG,
                format: Format::Console,
                ..LogConfig::default()
            });
        let help = command(&defaults).render_help().to_string();
        for default in [
            "127.0.0.1:8091",
            "demo-1",
            "true",
            "ca.pem",
            "https://db:2379,https://db2:2379",
            "staging",
            "30s",
            "zh",
            "debug",
            "console",
        ] {
            assert!(help.contains(&format!("[default: {default}]")), "{help}");
        }
    }
}
