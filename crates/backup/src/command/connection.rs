//! [`Connection`]: the flags with which a command reaches a running system.

use std::{path::PathBuf, sync::Arc};

use anyhow::{Context, Result};
use catena_app::{App, Settings, module::parse};
use catena_client::Remote;
use catena_member_cli::remote_store::{RemoteStore, TlsFiles};
use catena_text::trim;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:2379";
const DEFAULT_NAMESPACE: &str = "default";

pub(super) const NO_STORE: &str = "cannot read the store, which needs a quorum and the credentials \
    of root; the scheduled backups are in --backup-dir on each machine";

/// How a command reaches the store and the backup services.
#[derive(clap::Args, Debug)]
pub struct Connection {
    /// Client URLs of the store, separated by commas
    #[arg(long, env = "CATENA_ENDPOINTS", hide_env_values = true, value_name = "URLS", default_value = DEFAULT_ENDPOINT)]
    endpoints: String,

    // Not `TlsFiles`, whose flags are global: `restore` has those of `catena run`.
    /// CA certificate of a store with TLS, in PEM format [default: the system's CAs]
    #[arg(long, env = "CATENA_CACERT", value_name = "FILE")]
    cacert: Option<String>,

    /// Client certificate for a store that requires one, in PEM format
    #[arg(long, env = "CATENA_CERT", value_name = "FILE")]
    cert: Option<String>,

    /// Key of the client certificate, in PEM format
    #[arg(long, env = "CATENA_KEY", value_name = "FILE")]
    key: Option<String>,

    /// File with the password of the user root, for a store that takes passwords
    #[arg(long, value_name = "FILE")]
    root_password_file: Option<PathBuf>,

    /// Namespace in the store
    #[arg(long, env = "CATENA_NAMESPACE", value_name = "NAME", default_value = DEFAULT_NAMESPACE)]
    namespace: String,

    /// CA certificate of backup services with TLS, in PEM format [default: the system's CAs]
    #[arg(long, env = "CATENA_SERVICES_CA", value_name = "FILE")]
    services_ca: Option<String>,
}

/// Variables without a value count as not set.
fn given_or<'a>(text: Option<&'a str>, default: &'a str) -> &'a str {
    text.map(trim)
        .filter(|text| !text.is_empty())
        .unwrap_or(default)
}

impl Connection {
    pub(crate) fn namespace(&self) -> &str {
        given_or(Some(&self.namespace), DEFAULT_NAMESPACE)
    }

    pub(crate) fn store(&self) -> Result<RemoteStore> {
        let [cacert, cert, key] = [&self.cacert, &self.cert, &self.key]
            .map(|path| given_or(path.as_deref(), "").to_owned());
        let tls = TlsFiles {
            cacert,
            cert,
            key,
            ..TlsFiles::default()
        };

        let mut store = RemoteStore::new(given_or(Some(&self.endpoints), DEFAULT_ENDPOINT), tls)?;
        if let Some(path) = &self.root_password_file {
            let password =
                catena_text::read_file(path).context("cannot read --root-password-file")?;
            let password =
                utf8_percent_encode(password.trim_end_matches(['\r', '\n']), NON_ALPHANUMERIC);
            for endpoint in &mut store.endpoints {
                let user = format!("://root:{password}@");
                *endpoint = catena_text::without_user(endpoint).replacen("://", &user, 1);
            }
        }
        Ok(store)
    }

    pub(crate) fn open(&self) -> Result<(App, Remote)> {
        let store = self.store()?.connect()?;
        parse::namespace(self.namespace()).map_err(anyhow::Error::msg)?;
        let settings = Settings::new("catena").namespace(self.namespace());
        let settings = settings.services_ca(given_or(self.services_ca.as_deref(), ""));
        Ok((App::with_store(Arc::new(store.clone()), settings)?, store))
    }
}
