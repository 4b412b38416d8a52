//! [`Lookup`]: finds the names that a document may refer to.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use catena_client::{pb::RangeRequest, request};
use catena_config::center::review::Draft;
use catena_registry::{Registry, RegistryOptions};
use catena_util::task::join_all;
use futures_util::future::join;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::{sync::OnceCell, time::timeout};

use crate::{
    App,
    module::{Module, Offer},
};

/// The time for each source of names. A publication must not hang with the collector.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The most keys that are read for a list of names.
const KEYS_MAX: i64 = 10_000;

/// Names that exist.
#[derive(Debug, Default)]
pub struct KnownNames {
    /// Services.
    pub services: BTreeSet<String>,
    /// Routes, such as `/users/{id}` or `GET /users/{id}`.
    pub routes: BTreeSet<String>,
    /// Whether the routes of all services are known, and not only those of the gateway.
    pub has_all_routes: bool,
}

/// What [`Module::known_names`] can consult.
pub struct Lookup<'a> {
    /// All built-in services.
    pub modules: &'a [&'static dyn Module],
    pub(super) app: Option<&'a App>,
    pub(super) draft: &'a Draft<'a>,
    // The documents of an apply share each answer.
    known: Mutex<BTreeMap<String, (Arc<KnownNames>, bool)>>,
    listed: Mutex<BTreeMap<String, Option<BTreeSet<String>>>>,
    registered: OnceCell<Option<Vec<String>>>,
}

impl<'a> Lookup<'a> {
    pub(super) fn new(
        modules: &'a [&'static dyn Module],
        app: Option<&'a App>,
        draft: &'a Draft<'a>,
    ) -> Self {
        Self {
            modules,
            app,
            draft,
            known: Mutex::default(),
            listed: Mutex::default(),
            registered: OnceCell::new(),
        }
    }

    /// The namespace of the documents.
    pub fn namespace(&self) -> &str {
        self.draft.namespace
    }

    /// This process, if it can call the services of that namespace.
    pub fn app(&self) -> Option<&App> {
        self.app.filter(|app| app.namespace() == self.namespace())
    }

    /// The table of a built-in service, as it is with the documents.
    pub async fn table(&self, name: &str) -> Value {
        let mut effects = self.draft.effects.iter();
        let merged = match effects.find(|effect| effect.application == name) {
            Some(effect) => Some(effect.after.clone()),
            None => self.draft.center.merged(self.namespace(), name).await,
        };
        merged.map_or(Value::Null, |merged| merged[name].clone())
    }

    /// The names of the built-in services that are turned off.
    pub async fn unused(&self) -> Vec<&'static str> {
        match self.app {
            Some(app) => Offer::unused(&*app.kv(), self.namespace(), self.modules).await,
            None => Vec::new(),
        }
    }

    /// The names in the keys `{prefix}{name}/…`, if they can be read.
    pub async fn names_below(&self, prefix: String) -> Option<BTreeSet<String>> {
        if let Some(names) = self.listed.lock().get(&prefix) {
            return names.clone();
        }
        let names = self.read_names(&prefix).await;
        self.listed.lock().insert(prefix, names.clone());
        names
    }

    async fn read_names(&self, prefix: &str) -> Option<BTreeSet<String>> {
        let read = RangeRequest {
            keys_only: true,
            limit: KEYS_MAX,
            ..request::get_prefix(prefix.to_owned())
        };
        let kv = self.app?.kv();
        let found = timeout(TIMEOUT, kv.range(read)).await.ok()?.ok()?.kvs;
        let names = found.iter().filter_map(|found| {
            let key = found.key();
            let rest = str::from_utf8(key.get(prefix.len()..)?).ok()?;
            Some(rest.split_once('/')?.0.to_owned())
        });
        Some(names.collect())
    }

    /// The names that built-in services, the registry, the gateway and an application know, and those
    /// that an apply declares. Also returns whether the registry has answered.
    pub(super) async fn known(&self, application: &str) -> (Arc<KnownNames>, bool) {
        if let Some(known) = self.known.lock().get(application) {
            return known.clone();
        }
        let (mut names, has_registry) = self.ask_for_names(application).await;
        if let Some(apply) = self.draft.apply {
            names.services.extend(apply.services.iter().cloned());
        }
        let known = (Arc::new(names), has_registry);
        self.known
            .lock()
            .insert(application.to_owned(), known.clone());
        known
    }

    async fn ask_for_names(&self, application: &str) -> (KnownNames, bool) {
        let is_asked = |it: &&&dyn Module| it.name() == application || it.is_entry_point();
        let asked = self.modules.iter().filter(is_asked);
        let asked = Vec::from_iter(asked.map(|it| timeout(TIMEOUT, it.known_names(self))));
        let (registered, answers) = join(self.registered(), join_all(asked)).await;
        let (mut all, has_registry) = (KnownNames::default(), registered.is_some());

        let unused = self.unused().await;
        let built_in = self
            .modules
            .iter()
            .filter(|module| !unused.contains(&module.name()))
            .map(|it| it.registered_name().to_owned());
        all.services
            .extend(built_in.chain(registered.into_iter().flatten()));

        for known in answers.into_iter().flatten() {
            all.services.extend(known.services);
            all.routes.extend(known.routes);
            all.has_all_routes |= known.has_all_routes;
        }
        (all, has_registry)
    }

    /// The services in the registry, if it answers.
    pub(super) async fn registered(&self) -> Option<Vec<String>> {
        self.registered
            .get_or_init(|| self.read_registry())
            .await
            .clone()
    }

    async fn read_registry(&self) -> Option<Vec<String>> {
        let options = RegistryOptions {
            namespace: self.namespace().to_owned(),
            ..RegistryOptions::default()
        };
        let registry = Registry::new(self.app?.kv(), options).ok()?;
        let services = timeout(TIMEOUT, registry.service_names(Duration::ZERO)).await;
        let _store_is_down = timeout(TIMEOUT, registry.close()).await;
        let services = services.ok()?.ok()?.into_iter();
        Some(services.map(|name| name.to_string()).collect())
    }
}
