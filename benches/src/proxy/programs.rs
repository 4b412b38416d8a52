//! [`Programs`]: the proxies and load generators of this machine.

use std::{
    collections::BTreeMap,
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};
use clap::ValueEnum;
use framework::programs::{envoy, grpc_gateway, peers_dir, traefik};

use super::{Case, load};

/// A proxy under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Proxy {
    Catena,
    /// Catena with a collector, and the default sampling of traces.
    Traced,
    Nginx,
    Haproxy,
    Envoy,
    Caddy,
    Traefik,
    GrpcGateway,
}

impl Proxy {
    /// The name in tables.
    pub(super) fn title(self) -> &'static str {
        match self {
            Proxy::Catena => "Catena",
            Proxy::Traced => "Catena with traces",
            Proxy::Nginx => "nginx",
            Proxy::Haproxy => "HAProxy",
            Proxy::Envoy => "Envoy",
            Proxy::Caddy => "Caddy",
            Proxy::Traefik => "Traefik",
            Proxy::GrpcGateway => "grpc-gateway",
        }
    }
}

/// The programs that were found.
#[derive(Debug, Default)]
pub(crate) struct Programs {
    proxies: BTreeMap<Proxy, PathBuf>,
    generators: Vec<&'static str>,
    /// The program `counting-catena`.
    pub(super) counting_catena: Option<PathBuf>,
    /// The names and versions of the programs.
    pub(crate) versions: Vec<String>,
    /// The programs that are missing, with the reasons.
    pub(crate) missing: Vec<String>,
}

impl Programs {
    /// Finds or installs the programs that these cases and proxies need.
    pub(crate) fn find(
        catena: &Path,
        counting_catena: Option<PathBuf>,
        cases: &[Case],
        proxies: &[Proxy],
    ) -> Result<Self> {
        let mut programs = Self::default();
        if counting_catena.is_none() {
            let missing = "allocations (they need --counting-catena)";
            programs.missing.push(missing.to_owned());
        }
        programs.counting_catena = counting_catena;

        let version = version(catena, "version")?;
        programs.versions.push(format!("Catena {version}"));

        let (own, peers) = Proxy::value_variants().split_at(2);
        programs
            .proxies
            .extend(own.iter().map(|proxy| (*proxy, catena.to_owned())));

        for &proxy in peers {
            let is_needed = |case: &Case| {
                upstream(*case) == proxy
                    || proxies.contains(&proxy) && case.proxies().contains(&proxy)
            };
            if cases.iter().any(is_needed)
                && let Some(path) = programs.record(proxy.title(), find_peer(proxy))
            {
                programs.proxies.insert(proxy, path);
            }
        }

        for (name, package) in [("wrk", "wrk"), ("h2load", "nghttp2-client")] {
            let found = find_installed(name, package, "--version");
            if programs.record(name, found).is_some() {
                programs.generators.push(name);
            }
        }
        Ok(programs)
    }

    fn record(&mut self, name: &str, found: Result<(PathBuf, String)>) -> Option<PathBuf> {
        match found {
            Ok((path, version)) => {
                self.versions.push(format!("{name} {version}"));
                Some(path)
            }
            Err(error) => {
                self.missing.push(format!("{name} ({error:#})"));
                None
            }
        }
    }

    /// The program of a proxy, if it was found.
    pub(crate) fn of(&self, proxy: Proxy) -> Option<&Path> {
        self.proxies.get(&proxy).map(PathBuf::as_path)
    }

    /// Whether the upstream and the load generator of a case were found.
    pub(crate) fn can_run(&self, case: Case) -> bool {
        self.of(upstream(case)).is_some() && self.generators.contains(&load::generator(case))
    }
}

/// The peer whose program is also the upstream of a case.
fn upstream(case: Case) -> Proxy {
    match case.calls_grpc() {
        true => Proxy::GrpcGateway,
        false => Proxy::Nginx,
    }
}

/// The path and the version of a peer.
fn find_peer(proxy: Proxy) -> Result<(PathBuf, String)> {
    match proxy {
        Proxy::Catena | Proxy::Traced => unreachable!("Catena is not a peer"),
        Proxy::Nginx => find_installed("nginx", "nginx", "-v"),
        Proxy::Haproxy => find_installed("haproxy", "haproxy", "-v"),
        Proxy::Envoy => {
            let path = envoy()?;
            let version = version(&path, "--version")?;
            Ok((path, version))
        }
        Proxy::Caddy => find_installed("caddy", "caddy", "version"),
        Proxy::Traefik => {
            let path = traefik()?.join("traefik");
            let version = version(&path, "version")?;
            Ok((path, version))
        }
        Proxy::GrpcGateway => {
            let module = fs::read_to_string(peers_dir().join("grpc-gateway/go.mod"))?;
            let (_, rest) = module
                .split_once("grpc-gateway/v2 v")
                .context("go.mod has no version")?;
            Ok((grpc_gateway()?, first_version(rest).to_owned()))
        }
    }
}

/// Finds a program of a Debian package. Servers are in `/usr/sbin`, which only root has in `PATH`.
fn find_installed(name: &str, package: &str, version_flag: &str) -> Result<(PathBuf, String)> {
    let path = env::var_os("PATH").unwrap_or_default();
    let directories = env::split_paths(&path).chain(["/usr/sbin".into()]);
    let mut paths = directories.map(|directory| directory.join(name));
    let path = paths.find(|path| path.is_file());
    let path = path.with_context(|| format!("install the package {package}"))?;
    let version = version(&path, version_flag)?;
    Ok((path, version))
}

/// Asks a program for its version. wrk prints it and then fails, so the exit code is ignored.
fn version(program: &Path, argument: &str) -> Result<String> {
    let output = Command::new(program).arg(argument).output();
    let output = output.with_context(|| format!("cannot run {}", program.display()))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    // Envoy begins with its own path.
    let text = text.replace(&*program.to_string_lossy(), "");
    Ok(first_version(&text).to_owned())
}

/// The first number in a text that has the form `1.2.3`.
fn first_version(text: &str) -> &str {
    let mut numbers = text.split(|letter: char| !letter.is_ascii_digit() && letter != '.');
    let version = numbers.find(|number| number.matches('.').count() == 2);
    version.unwrap_or("of unknown version")
}
