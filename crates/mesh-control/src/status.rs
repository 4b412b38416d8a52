//! What `catena ctl mesh` and the console show. It is not stored: each control plane is asked.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use axum::{body::Bytes, http::Request};
use catena_app::{App, Keyring, ServiceName, module::SharedKey};
use catena_client::{pb::RangeRequest, request};
use catena_config::StoreOptions;
use catena_mesh::{APPLICATION, ControlPlane, Followed, Keys, Rules};
use catena_registry::Instance;
use catena_util::task::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

pub(crate) const STATUS_PATH: &str = "/v1/status";

pub(crate) const QUERY_HEADER: &str = "x-catena-mesh-key";

const RULES_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) fn query_key(app: &App) -> SharedKey {
    let key = Keys::of(app.namespace()).query_key();
    SharedKey::new(app, key, QUERY_HEADER, "the mesh")
}

/// How a reader that only looks at the mesh follows its documents.
pub(crate) fn documents(app: &App) -> StoreOptions {
    StoreOptions::new(app.kv(), app.namespace(), APPLICATION, "reader")
}

/// The response of one control plane.
#[derive(Serialize, Deserialize)]
pub(crate) struct Status {
    pub(crate) proxies: Vec<Proxy>,
    pub(crate) problems: Vec<String>,
}

/// An Envoy or a gRPC client with an open xDS stream.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Proxy {
    /// The service in its certificate.
    pub service: String,
    /// The id of its instance.
    pub id: String,
    /// What it calls itself, such as `envoy`.
    pub program: String,
    /// The services that it calls.
    pub calls: Vec<String>,
    /// Whether it has the current configuration.
    pub state: ProxyState,
}

/// Whether a proxy has the current configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ProxyState {
    /// It has not answered the last update yet.
    #[default]
    Updating,
    /// It has accepted the last update.
    Current,
    /// It has rejected an update for this reason, and keeps the previous configuration.
    Rejected(String),
}

impl fmt::Display for ProxyState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Updating => f.write_str("updating"),
            Self::Current => f.write_str("current"),
            Self::Rejected(reason) => write!(f, "rejected {reason}"),
        }
    }
}

/// The mesh of a namespace.
#[derive(Debug, Default, Serialize)]
pub struct Overview {
    /// The services with a token or a proxy.
    pub services: BTreeMap<String, ServiceSummary>,
    /// Rejected documents and updates, settings without effect, and control planes that fail.
    pub problems: Vec<String>,
}

/// One service of the mesh.
#[derive(Debug, Default, Serialize)]
pub struct ServiceSummary {
    /// The number of valid tokens.
    pub tokens: usize,
    /// The number of its instances that are up and have TLS.
    pub instances: usize,
    /// Its proxies.
    pub proxies: Vec<Proxy>,
    /// The rules for calls to it, one line each.
    pub rules: Vec<String>,
}

impl ServiceSummary {
    /// The number of proxies with the current configuration.
    pub fn current(&self) -> usize {
        let proxies = self.proxies.iter();
        proxies.filter(|it| it.state == ProxyState::Current).count()
    }
}

impl Overview {
    /// `None` if the namespace has no mesh.
    pub async fn read(app: &App) -> Result<Option<Self>> {
        let plane = ControlPlane::new(app.kv(), app.registry(), app.namespace());
        let mut overview = Self::default();
        overview.add_tokens(app).await?;
        if overview.services.is_empty() && plane.authority().await?.is_none() {
            return Ok(None);
        }

        overview.add_instances(app).await?;
        if let Err(error) = overview.add_proxies(app, &plane).await {
            overview.problems.push(format!("{error:#}"));
        }

        match read_rules(app).await {
            Ok((rules, problems)) => {
                overview.problems.extend(problems);
                overview.add_rules(&rules);
            }
            Err(error) => overview.problems.push(format!("{error:#}")),
        }

        overview.problems.sort();
        overview.problems.dedup();
        Ok(Some(overview))
    }

    pub(crate) async fn add_tokens(&mut self, app: &App) -> Result<()> {
        let prefix = Keys::of(app.namespace()).tokens();
        let read = RangeRequest {
            serializable: true,
            keys_only: true,
            ..request::get_prefix(prefix.clone())
        };
        for found in app.kv().range(read).await?.kvs {
            let name = String::from_utf8_lossy(&found.key()[prefix.len()..]).into_owned();
            if let Some((service, _digest)) = name.split_once('/') {
                self.services.entry(service.to_owned()).or_default().tokens += 1;
            }
        }
        Ok(())
    }

    /// Reads the registry once. Following each service would take six watches.
    async fn add_instances(&mut self, app: &App) -> Result<()> {
        let prefix = format!("/registry/v1/{}/", app.namespace());
        let read = RangeRequest {
            serializable: true,
            ..request::get_prefix(prefix.clone())
        };
        for found in app.kv().range(read).await?.kvs {
            let key = String::from_utf8_lossy(&found.key()[prefix.len()..]).into_owned();
            let name = key.split('/').next().unwrap_or_default();
            if let Some(service) = self.services.get_mut(name)
                && let Some(instance) =
                    Instance::from_native_value(&ServiceName::new(name)?, &found.value())
                && instance.is_callable()
            {
                match instance.endpoints.iter().all(|it| it.scheme.is_secure()) {
                    true => service.instances += 1,
                    false => self.problems.push(format!(
                        "{name} has an instance outside the mesh, to which no rule applies"
                    )),
                }
            }
        }
        Ok(())
    }

    async fn add_proxies(&mut self, app: &App, plane: &ControlPlane) -> Result<()> {
        let instances = plane.instances().await?;
        let key = query_key(app).value().await?;
        let ask = async |instance| -> Result<Status> {
            let request = Request::get(STATUS_PATH).header(QUERY_HEADER, &key[..]);
            plane.call(instance, request.body(Bytes::new())?).await
        };

        for status in join_all(instances.iter().map(|it| ask(it))).await {
            let status = status.unwrap_or_else(|error| Status {
                proxies: Vec::new(),
                problems: vec![format!("{error:#}")],
            });
            self.problems.extend(status.problems);

            for proxy in status.proxies {
                if let ProxyState::Rejected(reason) = &proxy.state {
                    let service = &proxy.service;
                    let problem = format!("a proxy of {service} has rejected {reason}");
                    self.problems.push(problem);
                }
                let service = self.services.entry(proxy.service.clone()).or_default();
                service.proxies.push(proxy);
            }
        }
        Ok(())
    }

    fn add_rules(&mut self, rules: &Rules) {
        let unknown = rules
            .services()
            .filter(|it| !self.services.contains_key(*it));
        let problem = |name| format!("the rules name {name}, which has no token of the mesh");
        self.problems.extend(unknown.map(problem));
        for (name, service) in &mut self.services {
            service.rules = rules.of(name).lines();
        }
    }
}

/// The last valid rules, and the documents that are rejected.
pub(crate) async fn read_rules(app: &App) -> Result<(Arc<Rules>, Vec<String>)> {
    let mut followed = Followed::start(documents(app), Keyring::default(), Rules::read);
    let _late = timeout(RULES_TIMEOUT, followed.problems.changed()).await;
    let problems = followed.problems.borrow().clone();
    let rules = followed.value.borrow().clone();
    let rules = rules.with_context(|| format!("cannot read the rules: {}", problems.join("; ")))?;
    Ok((rules, problems))
}
