//! [`Testbed`]: the upstreams and the store, and the start of a proxy in front of them.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::Command,
    thread,
};

use anyhow::{Context, Result, ensure};
use framework::{Cluster, Tool, free_port, wait_until};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::{
    Case, Programs, Proxy,
    case::{LARGE_BYTES, SMALL_BODY},
    client::{START_TIMEOUT, Target},
    config::{
        self, CERTIFICATE_FILE, CONNECTIONS_MAX, GRPC_SERVICE, HTTP_SERVICE, KEY_FILE, LARGE_FILE,
        Site,
    },
    daemon::Daemon,
};
use crate::{process::allow_files, services::AUTH_FILE, system::System};

/// Keeps a gateway from using the collector.
const WITHOUT_TRACES: &str = "OTEL_SDK_DISABLED";

/// All servers except the proxies. Dropping it ends the processes and deletes their files.
#[derive(Debug)]
pub(crate) struct Testbed<'a> {
    pub(super) programs: &'a Programs,
    http_upstreams: Vec<SocketAddr>,
    grpc_upstreams: Vec<SocketAddr>,
    /// The value of `Authorization` for cases with a token.
    authorization: String,
    /// The upstreams, and the processes that keep them registered.
    daemons: Vec<Daemon>,
    store: Cluster,
    directory: TempDir,
}

impl<'a> Testbed<'a> {
    /// Starts the store and the upstreams whose programs were found, and registers the upstreams.
    pub(crate) fn start(programs: &'a Programs) -> Result<Self> {
        // HAProxy requires two files for each connection, and some more.
        allow_files(3 * CONNECTIONS_MAX as u64)?;

        let catena = programs.of(Proxy::Catena).map(Path::to_owned);
        let store = System::Catena.start_cluster(1, catena, &[]);
        let mut testbed = Self {
            programs,
            http_upstreams: vec![free_address(), free_address()],
            grpc_upstreams: vec![free_address()],
            authorization: String::new(),
            daemons: Vec::new(),
            store: Runtime::new()?.block_on(store)?,
            directory: tempfile::tempdir()?,
        };

        let certified = rcgen::generate_simple_self_signed(["localhost".to_owned()])?;
        testbed.write(CERTIFICATE_FILE, certified.cert.pem())?;
        testbed.write(KEY_FILE, certified.signing_key.serialize_pem())?;

        let large: Vec<u8> = (0..LARGE_BYTES).map(|_| rand::random()).collect();
        testbed.write(LARGE_FILE, large)?;
        testbed.write(&Case::File.path()[1..], SMALL_BODY)?;

        let auth = testbed.file(AUTH_FILE).display().to_string();
        testbed.ctl(&["auth", "init", &auth], "")?;
        let token = ["auth", "token", "client", "--ttl", "24h", "--auth", &auth];
        testbed.authorization = format!("Bearer {}", testbed.ctl(&token, "")?.trim());
        testbed.daemons = testbed.start_upstreams()?;
        testbed.wait_until_registered()?;
        Ok(testbed)
    }

    fn start_upstreams(&self) -> Result<Vec<Daemon>> {
        let mut collector = Command::new(self.program(Proxy::Catena)?);
        collector.args(["run", "collector", "--endpoints", &self.store.endpoints()]);
        collector.arg(format!(
            "--collector-database=sqlite:{}",
            self.file("traces.db").display()
        ));

        let mut commands = vec![collector];
        if self.programs.of(Proxy::Nginx).is_some() {
            let config = config::upstream(&self.http_upstreams);
            commands.push(self.nginx(&self.write("upstream.conf", config)?)?);
            for address in &self.http_upstreams {
                commands.push(self.register(HTTP_SERVICE, &format!("http://{address}"))?);
            }
        }

        if let Some(program) = self.programs.of(Proxy::GrpcGateway) {
            for address in &self.grpc_upstreams {
                let mut service = Command::new(program);
                service.args(["service", &address.to_string()]);
                commands.push(service);
                commands.push(self.register(GRPC_SERVICE, &format!("grpc://{address}"))?);
            }
        }

        let start = |command| Daemon::start(command, self.directory.path());
        commands.iter_mut().map(start).collect()
    }

    /// Waits until all instances are up, so that the gateway balances over all of them from the start.
    fn wait_until_registered(&self) -> Result<()> {
        let services = [
            (Proxy::Nginx, HTTP_SERVICE, self.http_upstreams.len()),
            (Proxy::GrpcGateway, GRPC_SERVICE, self.grpc_upstreams.len()),
        ];
        for (program, service, instances) in services {
            if self.programs.of(program).is_none() {
                continue;
            }

            let all_up = async || {
                let table = self.ctl(&["svc", "ls", service], "").ok()?;
                let up = table.split([' ', ',']).filter(|word| *word == "up");
                (up.count() == instances).then_some(())
            };

            let what = format!("the instances of {service} are up");
            let waited = Runtime::new()?.block_on(wait_until(&what, START_TIMEOUT, all_up));
            waited.with_context(|| {
                let logs: Vec<_> = self.daemons.iter().map(Daemon::log_tail).collect();
                format!("the logs of the upstreams end with:\n{}", logs.join("\n"))
            })?;
        }
        Ok(())
    }

    fn register(&self, service: &str, url: &str) -> Result<Command> {
        let mut command = Command::new(self.program(Proxy::Catena)?);
        command.args(["register", service, "--url", url]);
        command.args(["--endpoints", &self.store.endpoints()]);
        Ok(command)
    }

    /// Starts a proxy, and waits until it returns the correct response.
    pub(super) fn start_proxy(&self, proxy: Proxy, case: Case) -> Result<(Daemon, Target)> {
        self.start_proxy_for(proxy, case, self.upstreams(case))
    }

    /// Like [`Testbed::start_proxy`], in front of other upstreams.
    pub(super) fn start_proxy_for(
        &self,
        proxy: Proxy,
        case: Case,
        upstreams: &[SocketAddr],
    ) -> Result<(Daemon, Target)> {
        let site = self.site(case, upstreams)?;
        let mut command = Command::new(self.program(proxy)?);
        match proxy {
            Proxy::Catena => self.configure_gateway(command.env(WITHOUT_TRACES, "true"), site)?,
            Proxy::Traced => self.configure_gateway(&mut command, site)?,
            Proxy::Nginx => {
                command = self.nginx(&self.write("nginx.conf", config::nginx(site))?)?
            }
            Proxy::Haproxy => {
                let config = self.write("haproxy.cfg", config::haproxy(site))?;
                command.args(["-db", "-f"]).arg(config);
            }
            Proxy::Envoy => {
                let config = self.write("envoy.json", config::envoy(site).to_string())?;
                command.args(["--disable-hot-restart", "--log-level", "error"]);
                command.args(["--concurrency", &site.threads.to_string()]);
                command.arg("--config-path").arg(config);
            }
            Proxy::Caddy => {
                let config = self.write("Caddyfile", config::caddy(site))?;
                command.args(["run", "--config"]).arg(config);
                command.env("XDG_CONFIG_HOME", site.directory);
                command.env("XDG_DATA_HOME", site.directory);
            }
            Proxy::Traefik => {
                let config = self.write("routes.yaml", config::traefik(site).to_string())?;
                command.arg("--global.checknewversion=false");
                command.arg(format!("--entrypoints.web.address={}", site.listen));
                command.arg(format!("--providers.file.filename={}", config.display()));
                command.arg("--providers.file.watch=false");
            }
            Proxy::GrpcGateway => {
                let addresses = [site.listen, site.upstreams[0]];
                command.arg("gateway");
                command.args(addresses.map(|address| address.to_string()));
            }
        }
        self.start_at(&mut command, site)
    }

    /// Starts `counting-catena` as the gateway. It reports its allocations at the address `counter`.
    pub(super) fn start_counting(
        &self,
        program: &Path,
        counter: SocketAddr,
        case: Case,
    ) -> Result<(Daemon, Target)> {
        let site = self.site(case, self.upstreams(case))?;
        let mut command = Command::new(program);
        command.env(WITHOUT_TRACES, "true");
        command.env("ALLOCATIONS_ADDRESS", counter.to_string());
        self.configure_gateway(&mut command, site)?;
        self.start_at(&mut command, site)
    }

    fn upstreams(&self, case: Case) -> &[SocketAddr] {
        match case.calls_grpc() {
            true => &self.grpc_upstreams,
            false => &self.http_upstreams,
        }
    }

    fn site<'s>(&'s self, case: Case, upstreams: &'s [SocketAddr]) -> Result<Site<'s>> {
        Ok(Site {
            case,
            listen: free_address(),
            upstreams,
            threads: thread::available_parallelism()?.get(),
            directory: self.directory.path(),
        })
    }

    fn start_at(&self, command: &mut Command, site: Site<'_>) -> Result<(Daemon, Target)> {
        let mut daemon = Daemon::start(command, site.directory)?;
        let authorization = site.case.has_token().then(|| self.authorization.clone());
        let target = Target::new(site.case, site.listen, authorization, &self.certificate())?;
        let ready = target.wait_until_ready(|| daemon.check());
        ready.with_context(|| format!("its log ends with:\n{}", daemon.log_tail()))?;
        Ok((daemon, target))
    }

    /// Publishes the document of the case, and adds the arguments that start a gateway.
    fn configure_gateway(&self, command: &mut Command, site: Site<'_>) -> Result<()> {
        let document = config::catena(site).to_string();
        self.ctl(&["config", "put", "gateway", "proxy.json", "-"], &document)?;
        command.args(["run", "gateway", "--endpoints", &self.store.endpoints()]);
        command.args(["--gateway-listen", &site.listen.to_string()]);
        if site.case.has_token() {
            command.arg("--auth").arg(self.file(AUTH_FILE));
        }
        if site.case == Case::File {
            command.arg("--gateway-folders").arg(site.directory);
        }

        if site.case == Case::Logged {
            command.args([
                "--gateway-access-log-format=combined",
                "--gateway-access-log",
            ]);
            command.arg(self.file("catena-access.log"));
        }

        if site.case.has_tls() {
            command.arg("--gateway-tls-cert").arg(self.certificate());
            command.arg("--gateway-tls-key").arg(self.file(KEY_FILE));
        }
        Ok(())
    }

    /// Fails unless the collector has traces of the gateway.
    pub(super) fn check_traces(&self) -> Result<()> {
        let traces = self.ctl(&["trace", "ls", "--service", "gateway"], "")?;
        ensure!(
            traces.contains("GET /api"),
            "the collector has no trace of the gateway: {traces}"
        );
        Ok(())
    }

    fn nginx(&self, config: &Path) -> Result<Command> {
        let mut command = Command::new(self.program(Proxy::Nginx)?);
        command.args(["-e", "stderr", "-p"]);
        command.arg(self.directory.path()).arg("-c").arg(config);
        Ok(command)
    }

    /// Runs `catena ctl`, and returns its output.
    fn ctl(&self, arguments: &[&str], input: &str) -> Result<String> {
        let ctl = Tool::new(self.program(Proxy::Catena)?.to_owned())
            .leading_arg("ctl")
            .default_flag("--endpoints", &self.store.endpoints());
        let output = ctl.run_with_input(arguments, input)?.ok();
        output.with_context(|| format!("catena ctl {}", arguments.join(" ")))
    }

    fn program(&self, proxy: Proxy) -> Result<&Path> {
        let program = self.programs.of(proxy);
        program.with_context(|| format!("{} is missing", proxy.title()))
    }

    /// The file with the certificate that proxies present.
    pub(super) fn certificate(&self) -> PathBuf {
        self.file(CERTIFICATE_FILE)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> Result<PathBuf> {
        let path = self.file(name);
        fs::write(&path, content)?;
        Ok(path)
    }
}

/// A free port of this machine.
pub(super) fn free_address() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, free_port()).into()
}
