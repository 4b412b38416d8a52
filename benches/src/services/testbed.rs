//! [`Testbed`]: the servers that are compared, and what they need.

use std::{fs, net::SocketAddr, path::Path, sync::Arc, time::Duration};

use anyhow::{Context, Result, bail};
use catena_app::{AuthSource, Keyring, Kv, auth::AuthSettings};
use catena_services::user::{UserFields, UserIds, UserRules, UserStore};
use framework::{Cluster, Setup, Target};
use hyper::header::HeaderValue;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::{
    catena::{AUTH_FILE, GATEWAYS},
    load::Call,
    server_process::{ServerProcess, database},
};
use crate::process::Servers;

/// The goal for the throughput of the gateway, relative to minimal axum.
const GATEWAY_GOAL: f64 = 0.6;

/// The goal for the throughput of the user service, relative to minimal tonic.
const USER_GOAL: f64 = 0.8;

/// How long the token is valid: longer than any benchmark takes.
const TOKEN_TTL: Duration = Duration::from_secs(24 * 60 * 60);

/// Running servers. Dropping them ends all processes and deletes their data.
pub(crate) struct Testbed {
    /// After each minimal server come the servers that are compared with it.
    pub(crate) servers: Vec<Server>,
    _processes: [ServerProcess; 2],
    /// Runs in this process, because it is idle during the measurements.
    _store: Cluster,
    _directory: TempDir,
}

/// A server, and how it is measured.
pub(crate) struct Server {
    /// The name in tables.
    pub(crate) title: String,
    /// Whether the next servers are compared with this one.
    pub(crate) is_minimal: bool,
    /// The goal for the throughput, relative to the minimal server.
    pub(crate) goal: Option<f64>,
    /// The request that clients send.
    pub(crate) call: Call,
    /// The address.
    pub(crate) address: SocketAddr,
    /// Its process.
    pub(crate) process: Servers,
}

impl Testbed {
    /// Starts all servers.
    pub(crate) fn start() -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let (store, token) = Runtime::new()?.block_on(prepare(directory.path()))?;
        let path = directory.path().display().to_string();
        let minimal = ServerProcess::start(&["minimal", &path])?;
        let [axum, tonic] = minimal.addresses[..] else {
            bail!("the minimal servers did not start");
        };

        let catena = ServerProcess::start(&["catena", &path, &store.endpoints()])?;
        let (users, gateways) = catena.addresses.split_first().context("no user service")?;
        let minimal_server = |title: &str, call, address| Server {
            title: title.to_owned(),
            is_minimal: true,
            goal: None,
            call,
            address,
            process: minimal.servers(),
        };

        let mut servers = Vec::new();
        for has_token in [false, true] {
            let call = || Call::Ping(has_token.then(|| token.clone()));
            // Minimal axum gets the same requests as the gateways, and ignores the token.
            let minimal_title = title("minimal axum", has_token);
            servers.push(minimal_server(&minimal_title, call(), axum));

            for ((mode, needs_token), address) in GATEWAYS.into_iter().zip(gateways) {
                if needs_token != has_token {
                    continue;
                }
                servers.push(Server {
                    title: title(mode.title(), has_token),
                    is_minimal: false,
                    goal: Some(GATEWAY_GOAL),
                    call: call(),
                    address: *address,
                    process: catena.servers(),
                });
            }
        }

        servers.push(minimal_server("minimal tonic", Call::GetUser, tonic));
        servers.push(Server {
            title: "user service".to_owned(),
            is_minimal: false,
            goal: Some(USER_GOAL),
            call: Call::GetUser,
            address: *users,
            process: catena.servers(),
        });

        Ok(Self {
            servers,
            _processes: [minimal, catena],
            _store: store,
            _directory: directory,
        })
    }
}

/// The name of a server in tables. `has_token` says whether the requests to it have a token.
fn title(server: &str, has_token: bool) -> String {
    match has_token {
        true => format!("{server}, with a token"),
        false => server.to_owned(),
    }
}

/// Starts the store, and creates the database and the settings for authentication. Returns the value of
/// `Authorization` for clients.
async fn prepare(directory: &Path) -> Result<(Cluster, HeaderValue)> {
    let store = Cluster::start(Setup::new(Target::InProcess, 1)).await?;
    let kv = store.members[0]
        .embedded()
        .context("the store is not running")?;
    create_user(&database(directory)).await?;
    let token = create_token(&directory.join(AUTH_FILE), kv).await?;
    Ok((store, token))
}

/// Creates the database with a user, whose id is 1.
async fn create_user(database: &str) -> Result<()> {
    let rules = UserRules {
        ids: UserIds::Counted,
        ..UserRules::default()
    };
    let users = UserStore::open(database, rules).await?;
    let user = UserFields {
        name: Some("Alice".to_owned()),
        email: Some("alice@example.com".to_owned()),
        age: Some(30),
    };
    users.create(user, None).await?;
    users.database().close().await;
    Ok(())
}

/// Writes the settings for authentication, and signs a token with them.
pub(crate) async fn create_token(file: &Path, kv: Arc<dyn Kv>) -> Result<HeaderValue> {
    // By default, `/ping` needs no token.
    let settings = AuthSettings::template("benches")? + "  access: [{ path: /ping }]\n";
    fs::write(file, settings)?;
    let source = AuthSource::File(file.to_owned());
    let settings = source.read(kv, "default", Keyring::default()).await?;
    let token = settings.sign("client", &[], TOKEN_TTL)?;
    Ok(HeaderValue::try_from(format!("Bearer {token}"))?)
}
