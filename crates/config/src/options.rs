//! The options of [`Config::open`](crate::Config::open).

use std::{collections::BTreeMap, ffi::OsString, path::PathBuf, sync::Arc, time::Duration};

use catena_client::Kv;
use serde_json::Value;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::{
    AppName, Identity, Keyring, Layer, Result, Status, listener::ListenerReporter, sources::Scope,
};

/// The sources of a configuration. Each is optional.
#[derive(Clone, Default)]
pub struct ConfigOptions {
    /// Defaults of the program: a map.
    pub defaults: Value,
    /// Files and directories, weakest first. In a directory, all files with the extension of a
    /// [`Format`](crate::Format) are used.
    pub files: Vec<PathBuf>,
    /// The store.
    pub store: Option<StoreOptions>,
    /// Paths and values from environment variables, as [`environment`] returns them.
    pub environment: Vec<(String, String)>,
    /// Paths and values from command-line flags.
    pub flags: Vec<(String, String)>,
    /// Paths that the program only reads at startup. Documents that change them are reported with
    /// [`Outcome::RestartRequired`](crate::Outcome::RestartRequired).
    pub restart: Vec<String>,
    /// The keys for sealed values in the store's documents. A document with a value that cannot be
    /// unsealed is rejected.
    pub keys: Keyring,
}

/// The store as a source of documents.
#[derive(Clone)]
pub struct StoreOptions {
    /// The store.
    pub kv: Arc<dyn Kv>,
    /// The namespace.
    pub ns: String,
    /// The application.
    pub app: String,
    /// The profile of the application, if it has one.
    pub profile: Option<String>,
    /// This instance: decides which gray rules apply.
    pub identity: Identity,
    /// The file for the last good configuration: a copy of the store's documents that this process
    /// has worked with. Each process needs its own.
    pub last_good: Option<PathBuf>,
    /// Startup timeout of the store if there is a last good configuration. See
    /// [`with_startup_timeout`](Self::with_startup_timeout).
    pub patience: Duration,
    /// Startup timeout of the store if there is no last good configuration. See
    /// [`with_cold_start_timeout`](Self::with_cold_start_timeout).
    pub cold_patience: Duration,
    /// Whether the store is optional at startup. See
    /// [`with_optional_store`](Self::with_optional_store).
    pub begins_without: bool,
    /// Whether the instance reports to the store which versions it has applied, so that
    /// [`ConfigCenter::listeners`](crate::ConfigCenter::listeners) lists it. See
    /// [`without_listener_report`](Self::without_listener_report).
    pub is_listed: bool,
    /// How long the instance's report remains in the store after the instance has crashed.
    pub listener_ttl: Duration,
    /// The status to report, for a program that needs time to put a change into effect. It passes on each
    /// [`Config::status`](crate::Config::status) when it has done so.
    #[doc(hidden)]
    pub reported_status: Option<watch::Receiver<Status>>,
    /// Another application whose documents take effect together with those of this one.
    #[doc(hidden)]
    pub companion: Option<Companion>,
}

/// An application that is followed beside that of the process. Its documents are not merged with the
/// process's own: a parser reads them with [`Reader::get_of_companion`](crate::Reader::get_of_companion).
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Companion {
    /// Its name.
    pub app: String,
    /// Decides which of its gray rules apply.
    pub identity: Identity,
}

impl StoreOptions {
    /// Options with default values for an instance of an application.
    pub fn new(kv: Arc<dyn Kv>, ns: &str, app: &str, instance: &str) -> Self {
        Self {
            kv,
            ns: ns.to_owned(),
            app: app.to_owned(),
            profile: None,
            identity: Identity {
                instance: instance.to_owned(),
                labels: BTreeMap::new(),
            },
            last_good: None,
            patience: Duration::from_secs(3),
            cold_patience: Duration::from_secs(30),
            begins_without: false,
            is_listed: true,
            listener_ttl: Duration::from_secs(10),
            reported_status: None,
            companion: None,
        }
    }

    /// Sets how long to wait for the store at startup if there is a last good configuration.
    #[must_use]
    pub fn with_startup_timeout(mut self, timeout: Duration) -> Self {
        self.patience = timeout;
        self
    }

    /// Sets how long to wait for the store at startup if there is no last good configuration.
    #[must_use]
    pub fn with_cold_start_timeout(mut self, timeout: Duration) -> Self {
        self.cold_patience = timeout;
        self
    }

    /// Lets the process start without the store's documents if the store does not answer in time
    /// and there is no last good configuration, and without an invalid document whose last valid
    /// version is not known. [`Config::problem`](crate::Config::problem) then says what is missing.
    /// By default, startup fails in these cases.
    #[must_use]
    pub fn with_optional_store(mut self) -> Self {
        self.begins_without = true;
        self
    }

    /// Does not report to the store which versions the instance has applied. For programs that
    /// only read the configuration.
    #[must_use]
    pub fn without_listener_report(mut self) -> Self {
        self.is_listed = false;
        self
    }

    /// The applications whose documents the process uses, weakest first.
    pub(crate) fn scope(&self) -> Result<Scope> {
        let mut scope = Scope {
            identity: self.identity.clone(),
            companion: self.companion.clone(),
            ..Scope::new(&self.ns, &self.app, self.profile.as_deref())?
        };
        if let Some(companion) = &self.companion {
            let app = AppName::new(&self.ns, &companion.app)?;
            scope.apps.push((Layer::App, app));
        }
        Ok(scope)
    }

    /// The task that reports applied versions to the store.
    pub(crate) fn listener_reporter(&self, closing: CancellationToken) -> Result<ListenerReporter> {
        let app = AppName::new(&self.ns, &self.app)?;
        Ok(ListenerReporter {
            kv: self.kv.clone(),
            key: app.listener_key(&self.identity.instance)?,
            app: self.app.clone(),
            // Leases have at least one second.
            ttl_secs: i64::try_from(self.listener_ttl.as_secs().max(1)).unwrap_or(i64::MAX),
            status: self.reported_status.clone(),
            closing,
        })
    }
}

/// Converts variables named `PREFIX__SECTION__KEY` to paths `section.key`, sorted by path.
/// Variables that are not UTF-8 are ignored.
pub fn environment(
    prefix: &str,
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> Vec<(String, String)> {
    let variables = variables.into_iter().filter_map(|(name, value)| {
        let name = name.into_string().ok()?;
        let path = name.strip_prefix(prefix)?.strip_prefix("__")?;
        let path = path.to_ascii_lowercase().replace("__", ".");
        (!path.is_empty()).then_some((path, value.into_string().ok()?))
    });
    let mut found: Vec<_> = variables.collect();
    found.sort();
    found
}
