//! [`StoreOptions`]: the store and the namespace that a command works on.

use std::time::Duration;

use anyhow::{Result, bail};
use catena_api::errors;
use catena_app::module::parse;
use catena_client::{Kv, Remote, request};
use catena_member_cli::remote_store::{PERMISSION_DENIED, RemoteStore, TlsFiles};
use tokio::time::timeout;

/// Time for the store to answer, after which the command fails.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:2379";

/// The flags that all subcommands of `catena ctl` have.
#[derive(clap::Args, Clone, Debug)]
// Help texts list the flags of the subcommand first, and then these, as in `catena run`.
#[command(next_help_heading = "Store")]
pub struct StoreOptions {
    /// Client URLs of the store, separated by commas
    #[arg(
        long,
        global = true,
        env = "CATENA_ENDPOINTS",
        // Endpoints can contain a password.
        hide_env_values = true,
        value_name = "URLS",
        value_delimiter = ',',
        default_value = DEFAULT_ENDPOINT
    )]
    endpoints: Vec<String>,

    #[command(flatten)]
    pub(crate) tls: TlsFiles,

    /// Namespace in the store; it separates environments, such as staging and production
    #[arg(
        long,
        global = true,
        env = "CATENA_NAMESPACE",
        value_name = "NAME",
        default_value = "default"
    )]
    namespace: String,
}

impl StoreOptions {
    /// The namespace. An environment variable without a value counts as not set.
    pub(crate) fn namespace(&self) -> &str {
        match catena_text::trim(&self.namespace) {
            "" => "default",
            namespace => namespace,
        }
    }

    /// The namespace. Fails if it is empty, so that an unset variable in a script does not select `default`.
    pub(crate) fn stated_namespace(&self) -> Result<&str> {
        anyhow::ensure!(
            !catena_text::trim(&self.namespace).is_empty(),
            "--namespace or CATENA_NAMESPACE is empty: name a namespace, or leave the setting out"
        );
        Ok(self.namespace())
    }

    /// The namespace. Fails if services cannot use its name.
    pub fn service_namespace(&self) -> Result<&str> {
        let namespace = self.namespace();
        parse::namespace(namespace).map_err(anyhow::Error::msg)?;
        Ok(namespace)
    }

    fn store(&self) -> Result<RemoteStore> {
        let is_blank = |url: &String| catena_text::trim(url).is_empty();
        let endpoints = if self.endpoints.iter().all(is_blank) {
            DEFAULT_ENDPOINT.to_owned()
        } else {
            self.endpoints.join(",")
        };
        RemoteStore::new(&endpoints, self.tls.clone())
    }

    /// Creates a client for a command that also works if the store does not answer.
    pub fn connect_lazily(&self) -> Result<Remote> {
        self.store()?.connect()
    }

    /// Connects to the store, and waits for its first answer.
    pub async fn connect(&self) -> Result<Remote> {
        let store = self.store()?;
        let kv = store.connect()?;

        let remedy = "start it, or correct --endpoints or CATENA_ENDPOINTS, and for TLS --cacert, --cert and --key";
        match timeout(STORE_TIMEOUT, kv.range(request::get("\0"))).await {
            Ok(Ok(_answer)) => Ok(kv),
            // The user may have access to the keys of the registry only.
            Ok(Err(error)) if error.to_string() == PERMISSION_DENIED => Ok(kv),
            Ok(Err(error)) if error.is(errors::USER_EMPTY) || error.is(errors::AUTH_FAILED) => {
                bail!(
                    "the store at {store} requires a valid login ({error}): write the endpoints as \
                     https://USER:PASSWORD@HOST:PORT in CATENA_ENDPOINTS"
                )
            }
            Ok(Err(error)) => bail!("the store at {store} does not answer ({error}): {remedy}"),
            Err(_) => {
                bail!(
                    "the store at {store} does not answer within {STORE_TIMEOUT:?}: {remedy}; if it runs, `catena status` shows whether it has a quorum"
                )
            }
        }
    }
}
