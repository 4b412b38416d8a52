//! [`Testbed`]: a store, a control plane, the instances of many services, and their proxies.

use std::{fs, path::Path, sync::Arc, time::Duration};

use anyhow::{Context, Result, bail};
use catena_app::{App, Keyring, ServiceName, Settings};
use catena_client::request;
use catena_mesh::{ControlPlane, Keys, Member, Token};
use catena_registry::Instance;
use framework::{Cluster, Placement, RunningTool, Setup, Target, Tool};
use tempfile::TempDir;
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{Instant, timeout},
};

use super::proxy::{self, Arrival, ENDPOINTS, ROUTES};
use crate::process::{Servers, allow_files};

/// The services that each proxy calls: service 0, and those that follow its own.
pub(crate) const CALLS: usize = 10;

/// The proxies of each service.
const INSTANCES: usize = 2;

const STEP_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Change {
    /// A new instance of a service with a few callers.
    Instance,
    /// A new instance of the service that all proxies call.
    InstanceForAll,
    /// Other weights of a canary of that service.
    WeightsForAll,
    /// A new deny rule of one service.
    Rule,
    /// A new deny rule of all services.
    RuleForAll,
}

pub(crate) struct Testbed {
    pub(crate) control_plane: Servers,
    app: App,
    services: usize,
    /// Makes each change differ from the earlier ones.
    changes: usize,
    proxies: JoinSet<Result<()>>,
    arrivals: mpsc::Receiver<Arrival>,
    _processes: (RunningTool, Cluster, TempDir),
}

fn name(service: usize) -> String {
    format!("service-{service}")
}

impl Testbed {
    /// Returns when all proxies have their whole configuration.
    pub(crate) async fn start(program: &Path, services: usize) -> Result<Self> {
        allow_files((4 * INSTANCES * services + 1000) as u64)?;
        let placement = Placement {
            program: Some(program.into()),
            ..Placement::default()
        };
        let setup = Setup::new(Target::Catena, 1).placements(vec![placement]);
        let (store, dir) = (Cluster::start(setup).await?, tempfile::tempdir()?);
        let process = Tool::new(program.into())
            .env("CATENA_ENDPOINTS", &store.endpoints())
            .env("CATENA_CONFIG_KEY", &Keyring::generate())
            .env("TMPDIR", &dir.path().to_string_lossy())
            .spawn(&["run", "mesh", "--log-level=warn"])?;

        let token_file = dir.path().join("token");
        let (sender, arrivals) = mpsc::channel(8 * INSTANCES * services);
        let mut testbed = Self {
            control_plane: Servers::new(vec![process.id()]),
            app: App::new(Settings::new("bench").endpoints([store.endpoints()]))?,
            services,
            changes: 0,
            proxies: JoinSet::new(),
            arrivals,
            _processes: (process, store, dir),
        };

        for service in 0..services {
            for index in 0..INSTANCES {
                testbed.add_instance(service, index).await?;
            }
        }
        testbed.publish_weights().await?;
        testbed.publish_rules().await?;

        for service in 0..services {
            let member = testbed.join(service, &token_file).await?;
            let following = (1..CALLS).map(|step| 1 + (service + step) % (services - 1));
            let calls = Vec::from_iter(following.chain([0]).map(name));
            for _ in 0..INSTANCES {
                let proxy = proxy::run(member.clone(), calls.clone(), sender.clone());
                testbed.proxies.spawn(proxy);
            }
        }

        testbed.last_arrival(ROUTES, INSTANCES * services).await?;
        Ok(testbed)
    }

    /// Makes a change. Returns the number of proxies that it concerns, and the time from the start of
    /// its write to the store until the last of them has it.
    pub(crate) async fn measure(&mut self, change: Change) -> Result<(usize, Duration)> {
        self.changes += 1;
        let (all, index) = (INSTANCES * self.services, INSTANCES + self.changes);
        let (kind, proxies, begun) = match change {
            Change::Instance => {
                let begun = self.add_instance(self.services - 1, index).await?;
                (ENDPOINTS, INSTANCES * (CALLS - 1), begun)
            }
            Change::InstanceForAll => (ENDPOINTS, all, self.add_instance(0, index).await?),
            Change::WeightsForAll => (ENDPOINTS, all, self.publish_weights().await?),
            Change::Rule => {
                let text =
                    format!("mesh: {{rules: {{service-1: {{deny: [{{from: [old-{index}]}}]}}}}}}");
                let key = "/config/v1/default/mesh/team.yaml";
                (ROUTES, INSTANCES, self.put(key.to_owned(), text).await?)
            }
            Change::RuleForAll => (ROUTES, all, self.publish_rules().await?),
        };
        Ok((proxies, self.last_arrival(kind, proxies).await? - begun))
    }

    async fn last_arrival(&mut self, kind: &str, mut count: usize) -> Result<Instant> {
        loop {
            let (arrived, time) = tokio::select! {
                Some(ended) = self.proxies.join_next() => bail!("a proxy has failed: {ended:?}"),
                next = timeout(STEP_TIMEOUT, self.arrivals.recv()) => {
                    next.ok().flatten().with_context(|| format!("{count} proxies lack {kind}"))?
                }
            };
            count -= usize::from(arrived == kind);
            if count == 0 {
                return Ok(time);
            }
        }
    }

    async fn join(&self, service: usize, token_file: &Path) -> Result<Arc<Member>> {
        let (token, app) = (Token::generate(&name(service))?, &self.app);
        self.put(token.key(&Keys::of(app.namespace())), String::new())
            .await?;
        fs::write(token_file, token.reveal())?;
        let plane = ControlPlane::new(app.kv(), app.registry(), app.namespace());
        let member = Member::start(token_file, plane)?;
        let issued = timeout(STEP_TIMEOUT, member.credentials.issued()).await;
        issued.with_context(|| format!("no certificate: {}", self._processes.0.output()))?;
        Ok(Arc::new(member))
    }

    async fn add_instance(&self, service: usize, index: usize) -> Result<Instant> {
        let (name, port) = (ServiceName::new(&name(service))?, 10_000 + index);
        let endpoints = ["https", "grpcs"].map(|it| format!("{it}://127.0.0.1:{port}").parse());
        let endpoints = endpoints.into_iter().collect::<Result<_, _>>()?;
        let mut instance = Instance::new(name.clone(), &format!("i{index}"), endpoints);
        instance.version = (index % 2).to_string();
        let value = String::from_utf8(instance.to_native_value()?.into())?;
        self.put(format!("/registry/v1/default/{name}/i{index}"), value)
            .await
    }

    /// One document with an entry for each service.
    async fn publish_weights(&self) -> Result<Instant> {
        let entry = |service| {
            let weight = if service == 0 { 1 + self.changes } else { 10 };
            let split = format!("[{{weight: 90}}, {{version: '1', weight: {weight}}}]");
            format!("  {}: {{timeout: 2s, split: {split}}}\n", name(service))
        };
        let text = format!(
            "upstreams:\n{}",
            String::from_iter((0..self.services).map(entry))
        );
        self.put("/config/v1/default/_shared/calls.yaml".to_owned(), text)
            .await
    }

    /// One document with a rule for each service, and a deny rule for all.
    async fn publish_rules(&self) -> Result<Instant> {
        let entry = |it| {
            format!(
                "    {}: {{allow: [{{from: [web, {}]}}]}}\n",
                name(it),
                name(it / 2)
            )
        };
        let text = format!(
            "mesh:\n  rules:\n    '*': {{deny: [{{from: [old-{}]}}]}}\n{}",
            self.changes,
            String::from_iter((0..self.services).map(entry)),
        );
        self.put("/config/v1/default/mesh/rules.yaml".to_owned(), text)
            .await
    }

    /// Returns the time at which the write has begun.
    async fn put(&self, key: String, value: String) -> Result<Instant> {
        let begun = Instant::now();
        self.app.kv().put(request::put(key, value)).await?;
        Ok(begun)
    }
}
