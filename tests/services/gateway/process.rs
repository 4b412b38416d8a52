//! [`GatewayProcess`]: a gateway as a process of the program.

use std::{fs, net::SocketAddr};

use catena_app::auth::AuthSettings;
use framework::{Cluster, RunningTool, Setup, Target, Tool, free_port, http_get, wait_until};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::fixture::{
    STEP_TIMEOUT,
    echo_service::start_target_echo,
    http_client::{Client, Response, Version},
};

/// `catena run gateway user chat` with the settings of `catena ctl auth init`. Below `/app` is a
/// service that returns the target and the `x-forwarded-for` that it gets.
pub(crate) struct GatewayProcess {
    pub(crate) running: RunningTool,
    catena: Tool,
    /// The flag `--auth`, with the settings.
    pub(crate) auth: String,
    pub(crate) gateway: SocketAddr,
    pub(crate) user: SocketAddr,
    pub(crate) chat: SocketAddr,
    _store: Cluster,
    _directory: TempDir,
}

impl GatewayProcess {
    pub(crate) async fn start(access: Value, flags: &[&str]) -> Self {
        let store = Cluster::start(Setup::new(Target::InProcess, 1)).await;
        let store = store.unwrap();
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("auth.yaml");
        let template = AuthSettings::template("catena").unwrap();
        fs::write(&file, format!("{template}  access: {access}\n")).unwrap();

        let catena = Tool::new(Target::Catena.program().unwrap())
            .env("CATENA_ENDPOINTS", &store.members[0].endpoint());
        let auth = format!("--auth={}", file.display());
        let address = || SocketAddr::from(([127, 0, 0, 1], free_port()));
        let (gateway, user, chat) = (address(), address(), address());
        let document = json!({"gateway": {
            "request-timeout": "60s",
            "call-timeout": "60s",
            "routes": [
                {"path": "/app/{*rest}", "url": format!("http://{}", start_target_echo().await)},
                {"path": "/catena.user.v1.Users/{method}", "url": format!("http://{user}")},
            ],
        }});

        let put = ["ctl", "config", "put", "gateway", "a.json", "-"];
        let put = catena.run_with_input(&put, &document.to_string());
        put.unwrap().ok().unwrap();

        let line = format!(
            "run gateway user chat {auth} --user-database=store: \
             --gateway-listen={gateway} --user-listen={user} --chat-listen={chat}"
        );
        let arguments: Vec<_> = line.split(' ').chain(flags.iter().copied()).collect();
        let running = catena.spawn(&arguments).unwrap();
        for address in [gateway, user, chat] {
            let ready = wait_until("the service is ready", STEP_TIMEOUT, async || {
                let response = http_get(&address.to_string(), "/readyz").await.ok()?;
                (response.status == 200).then_some(())
            });
            let ready = ready.await;
            ready.unwrap_or_else(|error| panic!("{error}: {}", running.output()));
        }

        Self {
            running,
            catena,
            auth,
            gateway,
            user,
            chat,
            _store: store,
            _directory: directory,
        }
    }

    /// The value of `Authorization` for `bob`.
    pub(crate) fn token(&self, scope: Option<&str>) -> String {
        let mut arguments = vec!["ctl", "auth", "token", "bob", &self.auth];
        arguments.extend(scope.into_iter().flat_map(|scope| ["--scope", scope]));
        let token = self.catena.run(&arguments).unwrap().ok().unwrap();
        format!("Bearer {}", token.trim())
    }

    /// The output of a command whose arguments are separated by spaces.
    pub(crate) fn run(&self, line: &str) -> String {
        let arguments: Vec<_> = line.split(' ').collect();
        self.catena.run(&arguments).unwrap().ok().unwrap()
    }

    /// Sends a request such as `GET /users` to the gateway.
    pub(crate) async fn send(&self, line: &str, headers: &[(&str, &str)], body: &str) -> Response {
        let (method, target) = line.split_once(' ').unwrap();
        let mut client = Client::connect(Version::Http1, self.gateway).await;
        client.call_with(method, target, headers, body).await
    }
}
