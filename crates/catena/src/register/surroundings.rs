//! [`Surroundings`]: what runs beside a program, and the environment that leads the program to it.

use std::ffi::OsString;

use anyhow::{Context, Result, ensure};
use catena_app::{
    App,
    module::program::{Program, variables_of},
};
use catena_collector::Relay;
use catena_gateway::routing::open_local_port;
use catena_mesh::ControlPlane;
use catena_mesh_control::Sidecar;
use catena_middleware::serve::ServerHandle;
use tokio::process::Command;

use super::{Settings, options::given, settings_file::SettingsFile};

/// The local ports, the file of settings, the relay for spans, and the mesh. They outlast a restart of the
/// program, and must end after it.
#[derive(Default)]
pub(crate) struct Surroundings {
    pub(super) sidecar: Option<Sidecar>,
    relay: Option<Relay>,
    settings_file: Option<SettingsFile>,
    local_ports: Vec<ServerHandle>,
    variables: Vec<(String, String)>,
    /// Texts such as `{port}` in the command, and their values.
    placeholders: Vec<(&'static str, String)>,
}

impl Surroundings {
    /// Returns when the program can start. That can take any time if it needs the store or the mesh.
    pub(crate) async fn start(app: &App, settings: &Settings) -> Result<Self> {
        let mut all = Self::default();
        all.announce_port(settings);
        all.open_local_ports(app, settings).await?;
        all.start_relay(app, settings).await?;

        if let Some(mesh) = &settings.mesh {
            let plane = ControlPlane::new(app.kv(), app.registry(), app.namespace());
            let envoy = mesh.envoy.clone();
            let sidecar =
                Sidecar::start(&mesh.token_file, plane, &settings.instance, envoy).await?;
            all.variables.extend(sidecar.variables.clone());
            all.sidecar = Some(sidecar);
        }

        if let Some(format) = settings.settings_format {
            let file = SettingsFile::start(app, &settings.instance.id, format).await?;
            let path = file.path.display().to_string();
            all.set("SETTINGS_FILE", &path);
            all.placeholders.push(("{settings}", path));
            all.settings_file = Some(file);
        }
        Ok(all)
    }

    fn set(&mut self, name: &str, value: &str) {
        self.variables.push((name.to_owned(), value.to_owned()));
    }

    /// The address in `--url` can be that of a NAT, so it replaces none of the program's own variables.
    fn announce_port(&mut self, settings: &Settings) {
        let Some(port) = &settings.port else { return };
        let (host, number) = (&port.endpoint.host, port.endpoint.port.to_string());
        if port.reservation.is_some() || variable("PORT").is_none() {
            self.set("PORT", &number);
        }
        if port.reservation.is_some() {
            self.set("HOST", host);
        }
        if port.reservation.is_some() || settings.has_described_command {
            self.placeholders.push(("{host}", host.clone()));
            self.placeholders.push(("{port}", number));
        }
    }

    async fn open_local_ports(&mut self, app: &App, settings: &Settings) -> Result<()> {
        let calls = &settings.calls.0;
        if calls.is_empty() {
            return Ok(());
        }
        // Each open call takes two descriptors.
        catena_server::raise_descriptor_limit();

        let instance = &settings.instance;
        let tracer = app.trace_calls_of(instance.service.as_str(), &instance.id)?;
        // A free port must not be one that a later entry names.
        let (free, named): (Vec<_>, Vec<_>) = calls.iter().partition(|(_, port)| **port == 0);
        for (service, &port) in named.into_iter().chain(free) {
            ensure!(
                port != 0 || !settings.command.is_empty(),
                "without a command, --calls needs a port for each service, such as {service}=9001"
            );
            let opened = open_local_port(app, service.clone(), port, tracer.clone()).await;
            let opened = opened.with_context(|| {
                format!("cannot listen on 127.0.0.1:{port} for the calls to {service}")
            })?;

            let address = opened.address().to_string();
            tracing::info!(%service, address, "passing calls on");
            self.variables
                .extend(variables_of(service.as_str(), &address));
            self.local_ports.push(opened);
        }
        Ok(())
    }

    /// Starts the relay to the collector, unless there is no command, or it has an OTLP endpoint.
    async fn start_relay(&mut self, app: &App, settings: &Settings) -> Result<()> {
        let of_program = |name: &str| {
            let own = settings.variables.iter().find(|(own, _)| own == name);
            own.map_or_else(|| variable(name), |(_, it)| Some(it.to_str()?.to_owned()))
        };
        if settings.command.is_empty() || !Relay::is_needed(of_program).await {
            return Ok(());
        }

        let relay = Relay::start(
            app.kv(),
            app.registry(),
            app.namespace(),
            settings.tls.clone(),
        );
        let relay = relay.await;
        let relay = relay.context("cannot listen on 127.0.0.1 for the spans of the command")?;
        for (name, value) in relay.variables(&settings.instance, of_program) {
            self.set(name, &value);
        }
        self.relay = Some(relay);
        Ok(())
    }

    /// The command of the program; `None` if the program is started separately.
    pub(crate) fn command(&self, settings: &Settings) -> Option<Command> {
        let mut words = settings.command.iter().map(|word| self.fill(word));
        let mut command = Command::new(words.next()?);
        command.args(words);
        command.envs(settings.variables.iter().cloned());
        command.envs(self.variables.iter().cloned());
        if let Some(dir) = &settings.dir {
            command.current_dir(dir);
        }
        if self.sidecar.is_some() {
            // The token is for this process: a program on `catena-app` would join the mesh itself.
            command.env_remove("CATENA_MESH_TOKEN");
        }
        Some(command)
    }

    /// Starts a command of [`command`](Self::command).
    pub(crate) fn start_program(
        &self,
        mut command: Command,
        settings: &Settings,
    ) -> Result<Program> {
        if let Some(dir) = &settings.dir {
            ensure!(
                dir.is_dir(),
                "the directory {} does not exist",
                dir.display()
            );
        }
        let secrets = self.settings_file.as_ref().map(|it| it.directory.path());
        Ok(Program::start_with_secrets(
            &mut command,
            settings.stop_timeout,
            secrets,
        )?)
    }

    fn fill(&self, word: &OsString) -> OsString {
        let Some(text) = word.to_str() else {
            return word.clone();
        };
        let mut text = text.to_owned();
        for (placeholder, value) in &self.placeholders {
            text = text.replace(placeholder, value);
        }
        text.into()
    }

    /// Stops everything. The program may call other services until it has exited.
    pub(crate) async fn stop(self) {
        self.local_ports
            .iter()
            .for_each(ServerHandle::stop_accepting);
        if let Some(sidecar) = self.sidecar {
            sidecar.stop().await;
        }
    }
}

/// The value of a variable of this process, unless it is blank.
fn variable(name: &str) -> Option<String> {
    given(std::env::var(name).ok().as_deref()).map(str::to_owned)
}
