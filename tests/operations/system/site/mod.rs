//! The gateway as the public entry of a team's own site. `cluster::own_site` follows `docs/gateway/site.md`.

mod certificates;
mod login_proxy;
pub(crate) mod pebble;
mod routes;
mod upstream;

use std::{env, fs, path::PathBuf};

use anyhow::Result;
use framework::{Tool, case, catena_binary, programs::MissingProgram};

use crate::{Case, fixture::Chain, poll};

pub(crate) const CASES: &[Case] = &[case!(setups_of_nginx_and_caddy_give_the_same_responses)];
pub(crate) use {
    certificates::CASES as CERTIFICATE_CASES, login_proxy::CASES as LOGIN_CASES,
    routes::CASES as ROUTE_CASES,
};

async fn setups_of_nginx_and_caddy_give_the_same_responses(_chain: &Chain) -> Result<()> {
    program("nginx")?;
    program("caddy")?;
    let script = framework::root().join("tests/operations/system/site/setups/compare.py");
    let output = program("python3")?.run(&[script.as_os_str(), catena_binary().as_os_str()])?;
    anyhow::ensure!(output.code == 0, "{}{}", output.stdout, output.stderr);
    Ok(())
}

fn program(name: &'static str) -> Result<Tool, MissingProgram> {
    find_program(name).map(Tool::new)
}

fn find_program(name: &'static str) -> Result<PathBuf, MissingProgram> {
    let path = env::var_os("PATH").unwrap_or_default();
    let folders = env::split_paths(&path).chain(["/usr/sbin".into()]);
    let found = folders
        .map(|folder| folder.join(name))
        .find(|file| file.is_file());
    found.ok_or_else(|| MissingProgram::new(name, "no such program on the PATH"))
}

/// The head and the body of a response. Spaces separate the arguments.
fn curl(arguments: &str) -> Result<String> {
    let arguments = format!("-sSi --noproxy * --path-as-is --max-time 200 {arguments}");
    program("curl")?
        .run(&Vec::from_iter(arguments.split_whitespace()))?
        .ok()
}

/// Repeats a request until its response has a text.
async fn curl_until(arguments: &str, text: &str) -> Result<String> {
    let found = async || {
        curl(arguments)
            .ok()
            .filter(|response| response.contains(text))
    };
    poll(&format!("{arguments} gives {text}"), found).await
}

async fn publish(chain: &Chain, routes: &str) -> Result<String> {
    let file = chain.path("routes.yaml");
    fs::write(&file, format!("gateway: {{ routes: [{routes}] }}"))?;
    chain
        .catena(&format!("ctl config put gateway routes.yaml {file}"))
        .await?
        .ok()
}

async fn etcdctl(chain: &Chain, arguments: &str) -> Result<String> {
    let command = format!(
        "etcdctl --endpoints={} {arguments}",
        chain.store.endpoints()
    );
    chain.catena(&command).await?.ok()
}
