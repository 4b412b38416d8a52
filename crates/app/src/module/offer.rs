//! [`Offer`]: the built-in services that the gateways have routes to.
//!
//! It is a setting of the gateways. They record it in the store, so that the console and `catena ctl`
//! leave out the other services too.

use std::{sync::Arc, time::Duration};

use catena_client::{Kv, Result, pb::RangeRequest, request};
use tokio::time::{sleep, timeout};

use super::{Module, Values, built_in::LABEL};

const ALL: &str = "all";
const NONE: &str = "none";

/// If the store takes longer, all services count as offered.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// `all`, `none`, or a list of services.
#[derive(Clone, Debug)]
pub struct Offer(String);

impl Offer {
    /// The name of the setting.
    pub const SETTING: &str = "gateway.built-in";

    /// The first part of the key in the store.
    pub const KEY_ROOT: &str = "gateway";

    /// The offer in the settings of a process.
    pub fn of(values: &Values) -> Self {
        Self(values.text(Self::SETTING).to_ascii_lowercase())
    }

    /// The value of the setting for a system that runs these services.
    pub fn text_for(running: &[&dyn Module]) -> String {
        let offered = running.iter().filter(|module| module.has_routes());
        match Vec::from_iter(offered.map(|module| module.name())) {
            names if names.is_empty() => NONE.to_owned(),
            names => names.join(","),
        }
    }

    /// Fails if the list has a name of no service with routes.
    pub fn check(&self, modules: &[&dyn Module]) -> Result<(), String> {
        let known = Self::text_for(modules);
        let is_known = |name: &&str| known.split(',').any(|known| known == *name);
        match catena_text::list(&self.0).find(|name| !is_known(name)) {
            Some(name) if self.0 != ALL && self.0 != NONE => Err(format!(
                "--gateway-built-in cannot have {name:?}: expected {ALL}, {NONE}, or some of \
                 {known}"
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// Whether the gateways have the routes of the service with this name.
    pub fn has(&self, name: &str) -> bool {
        self.0 == ALL || catena_text::list(&self.0).any(|listed| listed == name)
    }

    /// Whether a service has routes, and the gateways leave them out.
    pub fn omits(&self, module: &dyn Module) -> bool {
        module.has_routes() && !self.has(module.name())
    }

    /// Records the offer, as soon as the store takes it.
    pub async fn record(self, kv: Arc<dyn Kv>, namespace: String) {
        record_setting(&*kv, key(&namespace), &self.0, ALL).await;
    }

    /// Records the services that are left out, for collectors, which do not know the modules.
    #[doc(hidden)]
    pub async fn record_omitted(self, kv: Arc<dyn Kv>, namespace: String, modules: &[&dyn Module]) {
        let mut names = Vec::new();
        for module in modules {
            if self.omits(*module) {
                names.push(module.registered_name());
            }
        }
        record_setting(&*kv, Self::omitted_key(&namespace), &names.join(","), "").await;
    }

    /// The key with the registered names of the services that are left out, separated by commas.
    #[doc(hidden)]
    pub fn omitted_key(namespace: &str) -> String {
        format!("/{}/v1/{namespace}/omitted", Self::KEY_ROOT)
    }

    /// The key with the services that the configured routes call, separated by commas.
    #[doc(hidden)]
    pub fn routed_key(namespace: &str) -> String {
        format!("/{}/v1/{namespace}/routed", Self::KEY_ROOT)
    }

    /// The names of the services that the last gateway to start does not offer, and that do not run.
    pub async fn unused(
        kv: &dyn Kv,
        namespace: &str,
        modules: &[&dyn Module],
    ) -> Vec<&'static str> {
        let read = async {
            let offer = Self::read(kv, namespace).await.ok()?;
            let mut unused = Vec::new();
            for module in modules {
                if offer.omits(*module) && !is_running(kv, namespace, *module).await.ok()? {
                    unused.push(module.name());
                }
            }
            Some(unused)
        };

        timeout(READ_TIMEOUT, read)
            .await
            .ok()
            .flatten()
            .unwrap_or_default()
    }

    /// The offer of the last gateway to start.
    pub async fn read(kv: &dyn Kv, namespace: &str) -> Result<Self> {
        let found = kv.range(request::get(key(namespace))).await?.kvs.pop();
        let text = found.map(|found| String::from_utf8_lossy(&found.value()).into_owned());
        Ok(Self(text.unwrap_or_else(|| ALL.to_owned())))
    }
}

/// Writes a key if its value differs, as soon as the store takes it. A missing key means `default`.
pub async fn record_setting(kv: &dyn Kv, key: String, text: &str, default: &str) {
    let write = async || {
        let found = kv.range(request::get(key.clone())).await?.kvs.pop();
        let stored = found.map(|found| found.value());
        if stored.as_deref().unwrap_or(default.as_bytes()) != text.as_bytes() {
            kv.put(request::put(key.clone(), text.to_owned())).await?;
        }
        Result::<()>::Ok(())
    };

    while let Err(error) = write().await {
        if error.code() == tonic::Code::PermissionDenied {
            // The roles of earlier releases lack this key, and need none for the default.
            if text != default {
                tracing::warn!(key, %error, "cannot record a setting of the gateway: run `catena ctl \
                    grant gateway` again");
            }
            return;
        }
        sleep(RETRY_PAUSE).await;
    }
}

fn key(namespace: &str) -> String {
    format!("/{}/v1/{namespace}/built-in", Offer::KEY_ROOT)
}

/// Whether the built-in service has an instance. A team's own service of the same name does not count.
async fn is_running(kv: &dyn Kv, namespace: &str, module: &dyn Module) -> Result<bool> {
    let name = module.registered_name();
    let has_unique_name = name != module.name();
    let instances = RangeRequest {
        keys_only: has_unique_name,
        ..request::get_prefix(format!("/registry/v1/{namespace}/{name}/"))
    };
    let mut instances = kv.range(instances).await?.kvs.into_iter();
    Ok(instances
        .any(|found| has_unique_name || String::from_utf8_lossy(&found.value()).contains(LABEL)))
}
