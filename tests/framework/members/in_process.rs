//! A member of Catena in the process of the test, with a runtime of its own.

use std::{path::Path, sync::Arc, thread, time::Duration};

use anyhow::{Context, Result, bail};
use catena_client::Kv;
use catena_runtime::Runtime;
use catena_server::{InitialState, MemberOptions, ServerConfig, Url};
use tokio::runtime;

/// Tasks that have not ended after this time are abandoned.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// A running member.
pub(crate) struct InProcess {
    runtime: runtime::Runtime,
    member: catena_server::Member,
}

impl std::fmt::Debug for InProcess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("InProcess").field(&self.member.id()).finish()
    }
}

impl InProcess {
    /// Starts a member that listens on these ports for clients and peers.
    pub(crate) fn start(
        name: &str,
        ports: (u16, u16),
        dir: &Path,
        flags: &[String],
    ) -> Result<Self> {
        let mut config = ServerConfig::new(name, dir);
        let url = |port: u16| Url::http("127.0.0.1", port);
        config.listen_client = vec![url(ports.0)];
        config.advertise_client = vec![url(ports.0).to_string()];
        config.listen_peer = vec![url(ports.1)];
        config.advertise_peer = vec![url(ports.1).to_string()];

        let mut options = MemberOptions::default();
        for flag in split_flags(flags) {
            let (flag, value) = flag?;
            apply_flag(&mut config, &mut options, flag, value)?;
        }

        // On a thread of its own: the caller may be in a runtime, where another one can neither
        // block nor be dropped.
        let started = thread::spawn(move || {
            let runtime = runtime::Builder::new_multi_thread()
                .worker_threads(2)
                .enable_all()
                .build()?;
            let member = runtime.block_on(catena_server::Member::start_with(
                config,
                options,
                Runtime::system(),
            ))?;
            anyhow::Ok(Self { runtime, member })
        });

        started
            .join()
            .ok()
            .context("starting a member does not panic")?
    }

    /// The member's in-process client.
    pub(crate) fn kv(&self) -> Arc<dyn Kv> {
        self.member.kv()
    }

    /// Stops the member gracefully.
    pub(crate) fn stop(self) -> Result<()> {
        self.end(true)
    }

    /// Stops the member at once, as a crash does.
    pub(crate) fn kill(self) -> Result<()> {
        self.end(false)
    }

    fn end(self, graceful: bool) -> Result<()> {
        let ending = thread::spawn(move || {
            match graceful {
                true => self.runtime.block_on(self.member.stop()),
                false => drop(self.member),
            }
            self.runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
        });
        ending
            .join()
            .ok()
            .context("stopping a member does not panic")
    }
}

/// Splits flags into names and values, whether written `--name value` or `--name=value`.
fn split_flags(flags: &[String]) -> impl Iterator<Item = Result<(&str, &str)>> {
    let mut flags = flags.iter();
    std::iter::from_fn(move || {
        let flag = flags.next()?;
        let value = match flag.split_once('=') {
            Some(pair) => Some(pair),
            None => flags.next().map(|value| (flag.as_str(), value.as_str())),
        };
        Some(value.with_context(|| format!("{flag} requires a value")))
    })
}

/// Applies a flag; only those that suites use are supported.
fn apply_flag(
    config: &mut ServerConfig,
    options: &mut MemberOptions,
    flag: &str,
    value: &str,
) -> Result<()> {
    match flag {
        "--initial-cluster" => {
            let members = value.split(',').filter_map(|member| member.split_once('='));
            config.initial_cluster = members
                .map(|(name, url)| (name.to_owned(), url.to_owned()))
                .collect();
        }
        "--initial-cluster-state" => {
            config.initial_state = match value {
                "existing" => InitialState::Existing,
                _ => InitialState::New,
            };
        }
        "--auth-token" => options.auth = options.auth.clone().with_tokens(value)?,
        "--auth-token-ttl" => {
            options.auth = options.auth.clone().with_token_ttl_secs(value.parse()?)
        }
        "--bcrypt-cost" => options.auth = options.auth.clone().with_bcrypt_cost(value.parse()?)?,
        // A member in the process of the test writes no log.
        "--log-level" => {}
        "--cors" => options.http.allowed_origins = value.split(',').map(Into::into).collect(),
        "--enable-grpc-gateway" => options.http.json_gateway = value.parse()?,
        "--host-whitelist" => {
            options.http.allowed_hosts = value.split(',').map(Into::into).collect()
        }
        "--listen-client-http-urls" => config.listen_client_http = vec![value.parse()?],
        "--socket-reuse-port" => options.reuse_port = value.parse()?,
        "--max-txn-ops" => config.max_txn_ops = value.parse()?,
        "--quota-backend-bytes" => config.quota_bytes = value.parse()?,
        "--watch-progress-notify-interval" => {
            let millis = value
                .strip_suffix("ms")
                .context("the interval must be in milliseconds")?;
            config.watch_progress_interval = Duration::from_millis(millis.parse()?);
        }
        _ => bail!("{flag} is not supported for an in-process member"),
    }
    Ok(())
}
