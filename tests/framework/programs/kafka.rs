//! [`Kafka`]: a real broker, from Maven's packages.

use std::{fs, path::PathBuf, process::Command, time::Duration};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::{MissingProgram, RunningTool, Tool, install_once, peers_dir, run_install_command};
use crate::{Authority, free_port, wait_until};

/// Time limit for the broker to start, on a busy machine.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(180);

const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qk";

/// A running broker that is its own controller. Dropping it kills the process.
///
/// Unlike a broker with default settings, it accepts sessions from 1 second on, and does not delay the
/// first rebalance of a group.
pub struct Kafka {
    port: u16,
    secure_port: u16,
    controller: String,
    authority: Authority,
    running: RunningTool,
    dir: TempDir,
}

impl Kafka {
    /// The user of [`secure_address`](Self::secure_address).
    pub const USER: &str = "catena";
    /// This user's password, for SASL PLAIN and SCRAM-SHA-512.
    pub const PASSWORD: &str = "open-sesame";

    /// Installs the broker if necessary, and starts it on free loopback ports. The error can be a
    /// [`MissingProgram`].
    pub async fn start() -> Result<Self> {
        let java = java()?;
        let (dir, authority) = (tempfile::tempdir()?, Authority::new("kafka")?);
        let (port, secure_port) = (free_port(), free_port());
        let path = dir.path().to_str().context("the path is UTF-8")?;
        let file = format!("{path}/server.properties");
        let controller = format!("127.0.0.1:{}", free_port());
        let settings = settings(path, port, secure_port, &controller) + &security(&authority)?;
        fs::write(&file, settings)?;

        let (user, password) = (Self::USER, Self::PASSWORD);
        let scram = format!("--add-scram=SCRAM-SHA-512=[name={user},password={password}]");
        let id = format!("--cluster-id={CLUSTER_ID}");
        let mut format = java.spawn(&[
            "kafka.tools.StorageTool",
            "format",
            &id,
            &scram,
            "-c",
            &file,
        ])?;

        let has_ended = async || format.output().contains("Formatting").then_some(());
        (wait_until("Kafka formats its directory", STARTUP_TIMEOUT, has_ended).await)
            .with_context(|| format.output())?;
        let (code, output) = format.wait().await?;
        ensure!(code == 0, "cannot format Kafka's directory: {output}");

        let running = run_broker(&java, &file).await?;
        Ok(Self {
            port,
            secure_port,
            controller,
            authority,
            running,
            dir,
        })
    }

    /// Starts a further broker without TLS, with an id from 2 on. Dropping the result kills it.
    pub async fn add_broker(&self, id: u32) -> Result<RunningTool> {
        let dir = format!("{}/broker-{id}", self.dir.path().display());
        let (port, controller, file) = (free_port(), &self.controller, format!("{dir}.properties"));

        // This is all that a broker needs of the formatting, which would start another Java process.
        fs::create_dir(&dir)?;
        let identity = format!("version=1\ncluster.id={CLUSTER_ID}\nnode.id={id}\n");
        fs::write(format!("{dir}/meta.properties"), identity)?;

        let settings = format!(
            "
            process.roles=broker
            node.id={id}
            log.dirs={dir}
            listeners=PLAINTEXT://127.0.0.1:{port}
            controller.listener.names=CONTROLLER
            controller.quorum.voters=1@{controller}
            log.cleaner.dedupe.buffer.size=4194304
            "
        );

        fs::write(&file, settings)?;
        run_broker(&java()?, &file).await
    }

    /// The URL for `--queue-url`, without TLS and login.
    pub fn url(&self) -> String {
        format!("kafka://{}", self.address())
    }

    /// `HOST:PORT` without TLS and login.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// `HOST:PORT` with TLS. It demands a client certificate, and a login with SASL.
    pub fn secure_address(&self) -> String {
        format!("127.0.0.1:{}", self.secure_port)
    }

    /// The authority of the broker's certificate, and of the client certificates that it accepts.
    pub fn authority(&self) -> &Authority {
        &self.authority
    }

    /// The process, for its log and for signals.
    pub fn process(&self) -> &RunningTool {
        &self.running
    }
}

async fn run_broker(java: &Tool, settings_file: &str) -> Result<RunningTool> {
    let running = java.spawn(&["kafka.Kafka", settings_file])?;
    let has_started = async || running.output().contains("Server started").then_some(());
    (wait_until("Kafka has started", STARTUP_TIMEOUT, has_started).await)
        .with_context(|| running.output())?;
    Ok(running)
}

/// Java with Kafka's libraries.
fn java() -> Result<Tool, MissingProgram> {
    let pom = peers_dir().join("kafka/pom.xml");
    let install = || -> std::io::Result<PathBuf> {
        install_once("kafka", &fs::read(&pom)?, |dir| {
            // Libraries of another version must not stay on the class path.
            let _missing_at_first = fs::remove_dir_all(dir.join("lib"));
            let mut mvn = Command::new("mvn");
            mvn.args(["--batch-mode", "--quiet", "--file"])
                .arg(&pom)
                .args(["dependency:copy-dependencies", "-DincludeScope=runtime"])
                .arg(format!("-DoutputDirectory={}/lib", dir.display()));
            run_install_command(mvn, "java 25 and mvn")
        })
    };

    let dir = install().map_err(|error| MissingProgram::new("Kafka", error))?;
    let libraries = format!("{}/lib/*", dir.display());
    let arguments = [
        "-Xmx384m",
        "-XX:TieredStopAtLevel=1",
        "-XX:+UseSerialGC",
        "-cp",
        &libraries,
    ];
    Ok(arguments
        .into_iter()
        .fold(Tool::new("java".into()), Tool::leading_arg))
}

fn settings(dir: &str, port: u16, secure_port: u16, controller: &str) -> String {
    format!(
        "
        process.roles=broker,controller
        node.id=1
        log.dirs={dir}/data
        listeners=PLAINTEXT://127.0.0.1:{port},SASL_SSL://127.0.0.1:{secure_port},CONTROLLER://{controller}
        listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT
        controller.listener.names=CONTROLLER
        controller.quorum.voters=1@{controller}
        broker.session.timeout.ms=120000
        offsets.topic.replication.factor=1
        offsets.topic.num.partitions=1
        transaction.state.log.replication.factor=1
        transaction.state.log.min.isr=1
        transaction.state.log.num.partitions=1
        group.initial.rebalance.delay.ms=0
        group.min.session.timeout.ms=1000
        log.cleaner.dedupe.buffer.size=4194304
        "
    )
}

fn security(authority: &Authority) -> Result<String> {
    let pair = authority.issue("broker", &["127.0.0.1"])?;
    let both = fs::read_to_string(pair.key)? + &fs::read_to_string(pair.certificate)?;
    let (keys, ca) = (
        authority.write("keys.pem", &both)?,
        authority.path("ca.pem"),
    );

    let (user, password) = (Kafka::USER, Kafka::PASSWORD);
    let (listener, modules) = ("listener.name.sasl_ssl", "org.apache.kafka.common.security");
    Ok(format!(
        r#"
        ssl.keystore.type=PEM
        ssl.keystore.location={keys}
        ssl.truststore.type=PEM
        ssl.truststore.location={ca}
        sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512
        {listener}.ssl.client.auth=required
        {listener}.plain.sasl.jaas.config={modules}.plain.PlainLoginModule required user_{user}="{password}";
        {listener}.scram-sha-512.sasl.jaas.config={modules}.scram.ScramLoginModule required;
        "#
    ))
}
