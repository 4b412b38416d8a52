//! The servers, with their default settings. They use fixed ports, and so need a network namespace.

use std::{path::PathBuf, time::Duration};

use anyhow::Result;
use framework::{
    NacosClient, Tool, eventually,
    programs::{NacosServer, cargo, install_once, run_install_command},
};
use serde_json::json;

use super::load::{Figures, Size, measure};
use crate::{process::Servers, program};

const R_NACOS: &str = "rnacos@0.8.8";

/// The address of Catena and of r-nacos.
const GRPC: &str = "127.0.0.1:9848";

const START_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Server {
    Catena,
    Nacos,
    RNacos,
}

pub(crate) struct Programs {
    pub(crate) catena: PathBuf,
    nacos: Tool,
    r_nacos: Tool,
}

impl Programs {
    pub(crate) fn install() -> Result<Self> {
        let r_nacos = install_once("r-nacos", R_NACOS.as_bytes(), |dir| {
            let mut cargo = cargo();
            cargo
                .args(["install", "--locked", "--quiet", R_NACOS, "--root"])
                .arg(dir);
            run_install_command(cargo, "cargo")
        })?;
        Ok(Self {
            catena: program::of_working_tree()?,
            nacos: NacosServer::install()?,
            r_nacos: Tool::new(r_nacos.join("bin/rnacos")),
        })
    }

    /// Starts a server without data, and measures it.
    pub(crate) async fn measure(&self, server: Server, size: Size) -> Result<Figures> {
        let dir = tempfile::tempdir()?;
        let data = &*dir.path().to_string_lossy();
        let running = match server {
            Server::Nacos => {
                let nacos = NacosServer::start(&self.nacos).await?;
                return measure(
                    NacosServer::GRPC,
                    &Servers::new(vec![nacos.running.id()]),
                    size,
                )
                .await;
            }
            Server::Catena => {
                let args = [
                    "run",
                    "gateway",
                    "--nacos",
                    "--registry=embedded",
                    "--data-dir",
                    data,
                ];
                Tool::new(self.catena.clone()).spawn(&args)?
            }
            Server::RNacos => self
                .r_nacos
                .clone()
                .env("RNACOS_DATA_DIR", data)
                .spawn::<&str>(&[])?,
        };

        eventually("the server takes a document", START_TIMEOUT, async || {
            let client = NacosClient::connect_unconfirmed(GRPC, json!({})).await?;
            let document = json!({"tenant": "", "group": "A", "dataId": "a", "content": "a", "additionMap": {}});
            client.ok("ConfigPublish", document).await
        })
        .await?;
        measure(GRPC, &Servers::new(vec![running.id()]), size).await
    }
}
