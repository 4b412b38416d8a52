//! The requests in `requests.txt` to Nacos and to Catena, and each server's archive to the other one.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use framework::{Tool, eventually, http_request, programs::NacosServer};
use serde_json::{Value, json};

use crate::{cluster::Cluster, differential::AGREEMENT_TIMEOUT, messages};

/// The status and the body, without the text of an error.
async fn send(address: &str, line: &str, token: &str) -> Result<Value> {
    let (method, path) = line.split_once(' ').context("a method and a path")?;
    let separator = if path.contains('?') { '&' } else { '?' };
    let response = http_request(
        address,
        method,
        &format!("/nacos{path}{separator}accessToken={token}"),
        "",
    )
    .await?;
    let mut body = serde_json::from_str(&response.body).unwrap_or(Value::from(response.body));
    if response.status != 200 && body.is_object() {
        body["data"].take();
    }
    Ok(json!({"status": response.status, "body": body}))
}

pub(crate) async fn compare(token: &str, dir: &Path) -> Result<()> {
    let servers = [NacosServer::HTTP, &Cluster::address(0)];
    // `ID` in a request is the id of the first item on the last page.
    let mut ids = [String::new(), String::new()];
    let mut differences = Vec::new();
    for line in include_str!("requests.txt").lines() {
        let compare = async || {
            let nacos = send(servers[0], &line.replace("=ID", &ids[0]), token).await?;
            let catena = send(servers[1], &line.replace("=ID", &ids[1]), token).await?;
            messages::check(&nacos, &catena).map(|()| [nacos, catena])
        };

        let limit = if differences.is_empty() {
            AGREEMENT_TIMEOUT
        } else {
            AGREEMENT_TIMEOUT / 20
        };

        let responses = match line.starts_with("GET") {
            true => eventually("the same response", limit, compare).await,
            false => compare().await,
        };
        let responses = responses.map_err(|error| differences.push(format!("{line}: {error:#}")));
        for (id, response) in ids.iter_mut().zip(responses.unwrap_or_default()) {
            let page = response["body"].get("data").unwrap_or(&response["body"]);
            if let Some(first) = page["pageItems"][0]["id"].as_str() {
                *id = format!("={first}");
            }
        }
    }
    ensure!(differences.is_empty(), differences.join("\n"));
    archives_are_exchanged(servers, token, dir).await
}

async fn archives_are_exchanged(servers: [&str; 2], token: &str, dir: &Path) -> Result<()> {
    let curl = |server: &str, path: &str, flag: &str, value: &str| {
        let url = format!("http://{server}/nacos{path}&accessToken={token}");
        Tool::new("curl".into())
            .run(&["-sS", "--noproxy", "*", &url, flag, value])?
            .ok()
    };

    let files = ["nacos.zip", "catena.zip"].map(|name| dir.join(name).display().to_string());
    for (server, file) in servers.iter().zip(&files) {
        send(
            server,
            "POST /v3/admin/core/namespace?namespaceId=to&namespaceName=to",
            token,
        )
        .await?;
        send(
            server,
            "POST /v1/cs/configs?tenant=from&dataId=b&group=G&type=xml&appName=app&content=b",
            token,
        )
        .await?;

        curl(
            server,
            "/v1/cs/configs?exportV2=true&tenant=from&ids=",
            "-o",
            file,
        )?;
    }

    for path in [
        "/v3/admin/cs/config/import?namespaceId=to",
        "/v1/cs/configs?import=true&namespace=to",
        "/v1/cs/configs?import=true&namespace=to&policy=SKIP",
        "/v1/cs/configs?import=true&namespace=to&policy=OVERWRITE",
    ] {
        let [nacos, catena] = [0, 1].map(|index| {
            curl(
                servers[index],
                path,
                "-F",
                &format!("file=@{}", files[1 - index]),
            )
        });
        messages::check(&nacos?.parse()?, &catena?.parse()?).context(path)?;
    }

    for server in servers {
        let found = &send(
            server,
            "GET /v1/cs/configs?show=all&tenant=to&dataId=b&group=G",
            token,
        )
        .await?["body"];
        ensure!(
            found["content"] == "b" && found["type"] == "xml" && found["appName"] == "app",
            "{server}: {found}"
        );
    }
    Ok(())
}
