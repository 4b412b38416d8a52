//! Reads the settings for authentication, from a file or from the store.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use catena_auth::{Access, AccessRules, AuthSettings, Authenticator};
use catena_client::Kv;
use catena_config::{
    Companion, Config, ConfigOptions, Identity, Keyring, Outcome, Reader, Report, Status,
    StoreOptions, StoreState, WatchedValue,
};
use catena_middleware::path::holes::UnknownRoutes;
use catena_util::task::spawn;
use parking_lot::Mutex;
use serde::de::IgnoredAny;
use tokio::sync::{OnceCell, watch};

use crate::{App, Settings, StartError, app::CONFIG_TIMEOUT};

/// The table with the settings, in a file or document.
const TABLE: &str = "auth";

/// The keys of this table. At the top level of a file or document, they have no effect.
const KEYS: [&str; 5] = [
    "issuers",
    "access",
    "manage-users",
    "plain-subjects",
    "login",
];

/// The application whose documents have the settings.
const APPLICATION: &str = "auth";

/// The value of `--auth` for settings in the store.
const STORE: &str = "store";

/// The source of the settings for authentication, which are in the table `auth`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthSource {
    /// A file in YAML, JSON, TOML or Java's properties format.
    File(PathBuf),
    /// The documents of the application `auth`, which all services follow.
    Store,
}

impl AuthSource {
    /// Parses the value of `--auth`: the path of a file, or `store`. `None` if it is empty.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "" => None,
            STORE => Some(Self::Store),
            path => Some(Self::File(path.into())),
        }
    }

    /// Reads the settings once, for programs that sign tokens.
    pub async fn read(
        &self,
        kv: Arc<dyn Kv>,
        namespace: &str,
        keys: Keyring,
    ) -> Result<AuthSettings, StartError> {
        let store = StoreOptions::new(kv, namespace, APPLICATION, "reader");
        let options = self.config_options(store.without_listener_report(), keys);
        let config = Config::open(options).await?;
        Ok(config.get(TABLE)?)
    }

    /// Checks the value of `--auth`. An unset variable in a script must not turn authentication off.
    pub(crate) fn check(text: &str) -> Result<String, String> {
        let expected =
            "expected a file or `store`; to run without authentication, leave the setting out";
        Self::parse(text)
            .map(|_| text.to_owned())
            .ok_or_else(|| expected.to_owned())
    }

    /// The source of the configuration: the file, or the documents in the store.
    fn config_options(&self, store: StoreOptions, keys: Keyring) -> ConfigOptions {
        let (files, store) = match self {
            Self::File(path) => (vec![path.clone()], None),
            Self::Store => (Vec::new(), Some(store)),
        };
        ConfigOptions {
            files,
            store,
            keys,
            ..ConfigOptions::default()
        }
    }
}

impl Settings {
    /// Fails if the file of `--auth` would stop the start.
    #[doc(hidden)]
    pub async fn check_auth_file(&self) -> Result<(), StartError> {
        if let Some(AuthSource::File(path)) = self.auth.clone() {
            let options = ConfigOptions {
                files: vec![path.clone()],
                keys: self.keyring.clone(),
                ..ConfigOptions::default()
            };
            let config = Config::open(options).await?;
            config.watch_with(Arc::new(move |reader| check_file(&path, reader)))?;
        }
        Ok(())
    }
}

/// The authentication of a program, with the source of its settings.
pub(crate) struct Authentication {
    pub(crate) source: AuthSource,
    pub(crate) authenticator: Authenticator,
    /// Keeps the settings up to date once a service has started, and the identity with which it does so.
    config: OnceCell<(Config, Identity)>,
    /// The status of the gateway's configuration, if that follows the documents too.
    gateway_status: watch::Sender<Status>,
    /// The access rules in effect.
    rules: RulesSender,
}

type RulesSender = watch::Sender<Option<Arc<AccessRules>>>;

impl Authentication {
    pub(crate) fn new(source: AuthSource, authenticator: Authenticator) -> Self {
        Self {
            source,
            authenticator,
            config: OnceCell::new(),
            gateway_status: watch::Sender::default(),
            rules: RulesSender::default(),
        }
    }
}

impl App {
    /// The authentication of requests; `None` if [`Settings::auth`](crate::Settings::auth) is not
    /// set.
    pub fn authenticator(&self) -> Option<Authenticator> {
        let authentication = self.inner.authentication.as_ref()?;
        Some(authentication.authenticator.clone())
    }

    /// The access rules in effect, which are missing until the settings are read. `None` without
    /// authentication.
    #[doc(hidden)]
    pub fn access_rules(&self) -> Option<watch::Receiver<Option<Arc<AccessRules>>>> {
        Some(self.inner.authentication.as_ref()?.rules.subscribe())
    }

    /// Whether the settings for authentication are in a file.
    #[doc(hidden)]
    pub fn has_auth_file(&self) -> bool {
        matches!(self.inner.settings.auth, Some(AuthSource::File(_)))
    }

    /// Reads the settings for authentication, and follows their changes. A file must be valid. The
    /// store need not answer yet; until it does, requests that need a token are refused.
    ///
    /// `instance` is the id of a service of this process. The store lists the process with this id
    /// among those that follow the settings. Further calls change nothing.
    pub(crate) async fn start_authentication(&self, instance: &str) -> Result<(), StartError> {
        let Some(authentication) = &self.inner.authentication else {
            return Ok(());
        };

        let started = authentication.config.get_or_try_init(async || {
            let keys = self.inner.settings.keyring.clone();
            let mut store = self.auth_documents(instance);
            let (identity, reported) = (store.identity.clone(), watch::Sender::default());
            store.reported_status = Some(reported.subscribe());
            let config = Config::open(authentication.source.config_options(store, keys)).await?;
            let top_level: WatchedValue<TopLevel> = match &authentication.source {
                AuthSource::File(path) => {
                    let path = path.clone();
                    config.watch_with(Arc::new(move |reader| check_file(&path, reader)))?
                }
                AuthSource::Store => config.watch("")?,
            };

            let settings: WatchedValue<Option<AuthSettings>> = config.watch(TABLE)?;
            // The program accepts these settings, so they may be cached for the next start.
            config.confirm();
            self.close_on_stop(&config);
            let status = config.status();
            self.report_failing_settings(
                APPLICATION,
                Box::new(move || rejection(&status.borrow())),
            );

            let applier = Applier {
                authenticator: authentication.authenticator.clone(),
                rules: authentication.rules.clone(),
                holes: Arc::default(),
            };
            let holes = applier.holes.clone();
            self.report_failing_settings(APPLICATION, Box::new(move || holes.lock().clone()));

            // The service handles requests as soon as this function returns.
            applier.apply(&settings.load());
            warn_of_misplaced_keys(&top_level.load());
            spawn(applier.follow(settings));
            spawn(follow_top_level(top_level));
            let of_gateway = authentication.gateway_status.subscribe();
            spawn(report_when_agreed(config.status(), of_gateway, reported));
            Ok::<_, StartError>((config, identity))
        });

        started.await?;
        Ok(())
    }

    /// With `--auth store`, lets the gateway follow the documents of `auth` together with its routes. Returns
    /// where it must report the status of its configuration.
    pub(crate) fn add_auth_documents(
        &self,
        store: &mut StoreOptions,
    ) -> Option<watch::Sender<Status>> {
        let authentication = self.inner.authentication.as_ref();
        let authentication = authentication.filter(|it| it.source == AuthSource::Store)?;
        let (_, identity) = authentication.config.get()?;
        store.companion = Some(Companion {
            app: APPLICATION.to_owned(),
            identity: identity.clone(),
        });
        Some(authentication.gateway_status.clone())
    }

    fn auth_documents(&self, instance: &str) -> StoreOptions {
        let settings = &self.inner.settings;
        let mut store = StoreOptions::new(self.kv(), &settings.namespace, APPLICATION, instance)
            .with_cold_start_timeout(CONFIG_TIMEOUT)
            .with_optional_store();
        store.last_good = settings.cache_file_for(APPLICATION);
        store
    }
}

/// Reports a version of the documents when the gateway of this process has it too, with its rejections.
async fn report_when_agreed(
    mut own: watch::Receiver<Status>,
    mut of_gateway: watch::Receiver<Status>,
    reported: watch::Sender<Status>,
) {
    let of_auth = |status: &Status| -> Report {
        let mut report = status.report.clone();
        report.retain(|(_, name), _| name.split('/').next() == Some(APPLICATION));
        report
    };
    let versions =
        |report: &Report| Vec::from_iter(report.iter().map(|(id, it)| (id.clone(), it.version)));

    loop {
        let mut status = own.borrow_and_update().clone();
        let gateway = of_gateway.borrow_and_update().clone();
        let mut states = of_auth(&gateway);
        if gateway.store == StoreState::None || versions(&states) == versions(&of_auth(&status)) {
            states.retain(|_, state| matches!(state.outcome, Outcome::Rejected(_)));
            status.report.extend(states);
            reported.send_replace(status);
        }
        tokio::select! {
            Ok(()) = own.changed() => {}
            Ok(()) = of_gateway.changed() => {}
            else => return,
        }
    }
}

/// Fails if the file lacks the table, or has a rule that would protect nothing: at the start, and after
/// each edit. A file has no publication that could refuse it.
fn check_file(path: &Path, reader: &Reader<'_>) -> catena_config::Result<TopLevel> {
    let (settings, top_level): (AuthSettings, TopLevel) = (reader.get(TABLE)?, reader.get("")?);
    let rules = settings.warnings().into_iter();
    let rules = rules.map(|(key, message)| format!("{TABLE}.{key}: {message}"));
    let misplaced = top_level.keys().filter(|key| is_misplaced(key));
    let problems = Vec::from_iter(rules.chain(misplaced.map(|key| format!("{key}: {MISPLACED}"))));
    match problems.is_empty() {
        true => Ok(top_level),
        false => Err(reader.invalid(&format!("--auth {}", path.display()), problems.join("; "))),
    }
}

/// Why the last change is not in effect, if it is not. A new access rule then protects nothing.
fn rejection(status: &Status) -> Vec<(String, String)> {
    let is_rejected = status
        .report
        .values()
        .any(|state| matches!(state.outcome, Outcome::Rejected(_)));
    // The error can quote the file, which has keys.
    let cause = "the last change is rejected, and the log of the process says why";
    Vec::from_iter(is_rejected.then(|| ("--auth".to_owned(), cause.to_owned())))
}

/// Puts the settings into effect.
struct Applier {
    authenticator: Authenticator,
    rules: RulesSender,
    /// The holes that the access rules have with any routes: their keys, and messages.
    holes: Arc<Mutex<Vec<(String, String)>>>,
}

impl Applier {
    async fn follow(self, mut settings: WatchedValue<Option<AuthSettings>>) {
        while let Ok(settings) = settings.changed().await {
            self.apply(&settings);
        }
    }

    /// If the settings were deleted, the last ones stay in effect.
    fn apply(&self, settings: &Option<AuthSettings>) {
        let Some(settings) = settings else {
            let problem = "there are no settings, so the process refuses all tokens after a start";
            *self.holes.lock() = vec![("--auth".to_owned(), problem.to_owned())];
            return tracing::warn!(
                "authentication is required, but there are no settings for it: with --auth FILE, add the table {TABLE:?} to the file; \
                 with --auth store, publish a document with this table for the application {APPLICATION:?}"
            );
        };
        self.authenticator.apply(settings.clone());
        let rules = settings.access_rules();
        self.rules.send_replace(Some(Arc::new(rules.clone())));

        for (key, message) in settings.warnings() {
            warn_of(&format!("{TABLE}.{key}"), &message);
        }
        let list = rules.list();
        let holes = list.holes(&UnknownRoutes).describe();
        for (key, message) in holes.iter().chain(&list.advice()) {
            warn_of(key, message);
        }
        *self.holes.lock() = holes;
    }
}

/// The keys at the top level of the file or of the documents.
type TopLevel = BTreeMap<String, IgnoredAny>;

async fn follow_top_level(mut keys: WatchedValue<TopLevel>) {
    while let Ok(keys) = keys.changed().await {
        warn_of_misplaced_keys(&keys);
    }
}

fn warn_of_misplaced_keys(keys: &TopLevel) {
    for key in keys.keys().filter(|key| is_misplaced(key)) {
        warn_of(key, MISPLACED);
    }
}

/// The warning for a key that [`is_misplaced`].
pub(crate) const MISPLACED: &str =
    "this key has no effect at the top level: write `auth:` once, and indent its settings below it";

/// Whether a key at the top level is meant for the table: `access`, `auth.access` or `Auth`. Other
/// keys can be the settings of a program that shares the file.
pub(crate) fn is_misplaced(key: &str) -> bool {
    let first = key.split('.').next().unwrap_or(key);
    let mut names = KEYS.into_iter().chain([TABLE]);
    key != TABLE && names.any(|name| first.eq_ignore_ascii_case(name))
}

/// The process keeps running, because it must start with the documents that an earlier release accepted.
fn warn_of(key: &str, warning: &str) {
    tracing::warn!(key, warning, "a setting for authentication cannot work");
}

/// The access rules for the routes that every service has.
pub fn common_access() -> AccessRules {
    AccessRules::new()
        .with("/healthz", Access::Public)
        .with("/readyz", Access::Public)
        .with("/metrics", Access::scope("metrics"))
        .with("/grpc.health.v1.Health/{method}", Access::Public)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use catena_server::TemporaryMember;

    use super::*;
    use crate::Settings;

    #[tokio::test]
    async fn shutdown_stops_following_the_settings() {
        let member = TemporaryMember::start().unwrap();

        let settings = Settings::new("shop").auth(Some(AuthSource::Store));
        let app = App::with_store(member.kv(), settings).unwrap();
        app.start_authentication("shop-1").await.unwrap();
        let authentication = app.inner.authentication.as_ref().unwrap();
        let (config, _) = authentication.config.get().unwrap();
        let mut watched: WatchedValue<Option<AuthSettings>> = config.watch(TABLE).unwrap();
        app.shut_down().await;
        let closed = async { while watched.changed().await.is_ok() {} };
        let closed = tokio::time::timeout(Duration::from_secs(60), closed).await;
        closed.expect("the configuration is closed");
        drop(app);
    }

    #[tokio::test]
    async fn an_edit_that_would_drop_a_rule_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("auth.yaml");
        let write = |method: &str| {
            let settings = AuthSettings::template("test").unwrap();
            let rule = format!("  access: [{{path: /a, methods: [{method}], scopes: [a]}}]");
            std::fs::write(&path, format!("{settings}\n{rule}\n")).unwrap();
        };
        write("GET");

        let options = ConfigOptions {
            files: vec![path.clone()],
            ..ConfigOptions::default()
        };
        let config = Config::open(options).await.unwrap();
        let parser = Arc::new(|reader: &Reader<'_>| check_file(Path::new("auth.yaml"), reader));
        let _checked = config.watch_with(parser).unwrap();
        write("GTE");

        let is_rejected = |status: &catena_config::Status| {
            let mut states = status.report.values();
            states.any(|state| matches!(state.outcome, catena_config::Outcome::Rejected(_)))
        };
        let mut status = config.status();
        let rejected = tokio::time::timeout(Duration::from_secs(60), status.wait_for(is_rejected));
        drop(rejected.await.unwrap().unwrap());

        let method: String = config.get("auth.access.0.methods.0").unwrap();
        assert_eq!(method, "GET");
    }

    #[test]
    fn keys_of_the_table_are_misplaced_at_the_top_level() {
        for key in ["access", "Login", "issuers", "auth.access", "Auth"] {
            assert!(is_misplaced(key), "{key}");
        }
        for key in ["auth", "author", "gateway"] {
            assert!(!is_misplaced(key), "{key}");
        }
    }
}
