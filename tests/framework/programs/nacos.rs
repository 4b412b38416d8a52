//! [`NacosServer`]: the real Nacos 3.1.0, without authentication.

use std::{path::PathBuf, time::Duration};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tempfile::TempDir;

use super::{MissingProgram, RunningTool, Tool, maven_project, peers_dir};
use crate::{NacosClient, eventually, http_get};

/// Time limit for the start, on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(600);

fn project() -> PathBuf {
    peers_dir().join("nacos/server")
}

/// A running server. It listens on all addresses and on fixed ports, so it needs a
/// [network namespace](super::rerun_in_network_namespace).
pub struct NacosServer {
    /// The process.
    pub running: RunningTool,
    _home: TempDir,
}

impl NacosServer {
    /// The address of the HTTP API.
    pub const HTTP: &str = "127.0.0.1:18848";
    /// The address for gRPC.
    pub const GRPC: &str = "127.0.0.1:19848";

    /// Returns the program, installing it if necessary.
    pub fn install() -> Result<Tool, MissingProgram> {
        maven_project("nacos-server", &project(), &[])
    }

    /// Starts the program, and waits until it serves.
    pub async fn start(java: &Tool) -> Result<Self> {
        let home = tempfile::tempdir()?;
        let opened = ["lang", "lang.reflect", "util"]
            .map(|it| format!("--add-opens=java.base/java.{it}=ALL-UNNAMED"));
        let arguments = [
            "-Dnacos.standalone=true".to_owned(),
            format!("-Dnacos.home={}", home.path().display()),
            format!("-Duser.home={}", home.path().display()),
            format!("-Dderby.system.home={}", home.path().display()),
            "NacosServer".to_owned(),
        ];
        let running = java.spawn(&[&opened[..], &arguments].concat())?;

        let ready = eventually("Nacos is ready", START_TIMEOUT, async || {
            let status = http_get(Self::HTTP, "/nacos/v1/ns/operator/metrics").await?;
            ensure!(status.body.contains("UP"), "{status:?}");
            let client = NacosClient::connect(Self::GRPC, json!({})).await?;
            client
                .ok(
                    "ServiceList",
                    json!({"namespace": "public", "groupName": "A", "pageNo": 1, "pageSize": 1}),
                )
                .await
        });

        ready.await.with_context(|| running.output())?;
        Ok(Self {
            running,
            _home: home,
        })
    }
}
