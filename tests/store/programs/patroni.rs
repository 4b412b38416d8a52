//! Patroni, which elects the primary of a PostgreSQL cluster through the JSON gateway.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use framework::{
    RunningTool, Tool, free_port, http_get, http_request,
    programs::{self, MissingProgram},
    wait_until,
};
use rustix::process::{Pid, Signal, geteuid, kill_process};
use serde_json::{Value, json};
use sqlx::{Connection, PgConnection};
use tokio::time::Instant;

use crate::{STEP_TIMEOUT, store::Store};

const PACKAGES: &str = "patroni==4.1.5 click==8.5.1 dnspython==2.9.2 prettytable==3.19.0 \
    psutil==7.2.2 psycopg2-binary==2.9.13 python-dateutil==4.0.0 python-etcd==0.4.5 \
    PyYAML==6.0.5 tzdata==2026.6 urllib3==2.8.1 wcwidth==0.9.6";

/// The programs of Debian's package `postgresql-15`.
const POSTGRES_DIR: &str = "/usr/lib/postgresql/15/bin";

/// Time to live of the primary's lease. It is Patroni's default.
const TTL: Duration = Duration::from_secs(30);

pub(crate) async fn patroni_keeps_its_primary_after_the_leader_is_lost(
    store: &mut Store,
) -> Result<()> {
    let first = Node::start(store, "first")?;
    first.wait_for("/primary", |_| true).await?;
    let second = Node::start(store, "second")?;
    second
        .wait_for("/replica", |state| {
            state["replication_state"] == "streaming"
        })
        .await?;
    first.execute("CREATE TABLE orders (id int)").await?;
    let lock = read_lock(store).await?;

    store.kill_leader().await?;
    let killed = Instant::now();
    // One node writes the configuration to the store, and the other one watches it.
    wait_until("the configuration is changed", STEP_TIMEOUT, async || {
        let response = http_request(&first.api, "PATCH", "/config", r#"{"loop_wait":1}"#).await;
        (response.ok()?.status == 200).then_some(())
    })
    .await?;
    second
        .wait_for("/config", |config| config["loop_wait"] == 1)
        .await?;
    // Unless the lease is renewed, it expires in this time.
    while killed.elapsed() < TTL + TTL / 2 {
        first.execute("INSERT INTO orders VALUES (1)").await?;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    ensure!(
        read_lock(store).await? == lock,
        "the lock was lost: {}",
        first.output()
    );

    drop(first);
    second
        .wait_for("/primary", |state| state["timeline"] == 2)
        .await?;
    second.execute("INSERT INTO orders VALUES (2)").await
}

/// The holder of the lock of the primary, and the revision at which it was taken.
async fn read_lock(store: &Store) -> Result<(Value, Value)> {
    let output = store
        .run_etcdctl(&["get", "/service/shop/leader", "--write-out=json"])
        .await?;
    let mut kv = serde_json::from_str::<Value>(&output)?["kvs"][0].take();
    ensure!(kv.is_object(), "there is no lock: {output}");
    Ok((kv["value"].take(), kv["create_revision"].take()))
}

/// Patroni with its PostgreSQL server. Dropping it kills both.
struct Node {
    patroni: Option<RunningTool>,
    /// `host:port` of Patroni's REST API.
    api: String,
    /// `host:port` of PostgreSQL.
    postgres: String,
    data_dir: PathBuf,
}

impl Node {
    fn start(store: &Store, name: &str) -> Result<Self> {
        let mut node = Self {
            patroni: None,
            api: format!("127.0.0.1:{}", free_port()),
            postgres: format!("127.0.0.1:{}", free_port()),
            data_dir: store.dir.path().join(name),
        };
        // JSON is also YAML.
        let file = node.data_dir.with_extension("yml");
        fs::write(&file, node.configuration(store, name).to_string())?;
        node.patroni = Some(patroni()?.spawn(&[file])?);
        Ok(node)
    }

    fn configuration(&self, store: &Store, name: &str) -> Value {
        let hosts = store.urls.iter().filter_map(|url| url.split("://").nth(1));
        let mut etcd = json!({"hosts": hosts.collect::<Vec<_>>()});
        if let Some(credentials) = &store.credentials {
            etcd["protocol"] = json!("https");
            etcd["username"] = json!(credentials.user);
            etcd["password"] = json!(credentials.password);
            etcd["cacert"] = json!(credentials.authority_file);
            etcd["cert"] = json!(credentials.certificate_file);
            etcd["key"] = json!(credentials.key_file);
        }

        json!({
            "scope": "shop",
            "name": name,
            "etcd3": etcd,
            "restapi": {"listen": self.api, "connect_address": self.api},
            "watchdog": {"mode": "off"},
            "bootstrap": {
                "dcs": {"ttl": TTL.as_secs(), "loop_wait": 2, "retry_timeout": 14},
                "initdb": ["no-sync", {"auth": "trust"}, {"locale": "C"}],
            },
            "postgresql": {
                "listen": self.postgres,
                "connect_address": self.postgres,
                "bin_dir": POSTGRES_DIR,
                "data_dir": self.data_dir,
                "pgpass": self.data_dir.with_extension("pgpass"),
                "authentication": {
                    "superuser": {"username": "postgres"},
                    "replication": {"username": "replicator"},
                },
                "basebackup": {"checkpoint": "fast"},
                "parameters": {"unix_socket_directories": store.dir.path(), "fsync": "off"},
            },
        })
    }

    /// Waits until a GET of `path` succeeds with a body that fulfils `condition`.
    async fn wait_for(&self, path: &str, condition: fn(&Value) -> bool) -> Result<()> {
        let waited = wait_until(path, STEP_TIMEOUT, async || {
            tokio::time::sleep(Duration::from_millis(200)).await;
            let response = http_get(&self.api, path).await.ok()?;
            let body = serde_json::from_str(&response.body).ok()?;
            (response.status == 200 && condition(&body)).then_some(())
        });
        waited.await.with_context(|| self.output())
    }

    async fn execute(&self, statement: &'static str) -> Result<()> {
        let url = format!("postgres://postgres@{}/postgres", self.postgres);
        let executed = async {
            let mut connection = PgConnection::connect(&url).await?;
            sqlx::query(statement).execute(&mut connection).await?;
            connection.close().await
        };
        executed
            .await
            .with_context(|| format!("{statement}: {}", self.output()))
    }

    fn output(&self) -> String {
        let output = self.patroni.as_ref().map(RunningTool::output);
        format!("Patroni printed: {}", output.unwrap_or_default())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // Patroni would start PostgreSQL again.
        drop(self.patroni.take());
        let file = fs::read_to_string(self.data_dir.join("postmaster.pid")).unwrap_or_default();
        let pid = file.lines().next().and_then(|pid| pid.parse().ok());
        if let Some(pid) = pid.and_then(Pid::from_raw) {
            let _already_ended = kill_process(pid, Signal::QUIT);
        }
    }
}

fn patroni() -> Result<Tool, MissingProgram> {
    if !Path::new(POSTGRES_DIR).exists() {
        return Err(MissingProgram::new(
            "PostgreSQL 15",
            format!("{POSTGRES_DIR} is missing"),
        ));
    }

    let packages = programs::python_packages(PACKAGES)?;

    // PostgreSQL refuses to run as root. In a user namespace, root has another id but keeps its
    // files.
    let python = match geteuid().is_root() {
        true => Tool::new("unshare".into())
            .leading_arg("--map-user=65534")
            .leading_arg("--map-group=65534")
            .leading_arg("python3"),
        false => Tool::new("python3".into()),
    };
    let python = python.env("PYTHONPATH", &packages.display().to_string());
    Ok(python.leading_arg("-m").leading_arg("patroni"))
}
