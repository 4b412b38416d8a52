//! `catena ctl mesh`.

use anyhow::{Context, Result, bail, ensure};
use axum::http::HeaderMap;
use catena_app::{
    App, ServiceName,
    module::{
        clap::{Arg, ArgAction, ArgMatches, Command},
        table,
    },
};
use catena_client::request;
use catena_mesh::{Call, ControlPlane, Keys, Token};

use crate::{Overview, ServiceSummary, status::read_rules};

const NO_MESH: &str = "this namespace has no mesh: start `catena run mesh`";

/// The commands that the audit log does not record.
pub(crate) const READ_ONLY: &[&str] = &["mesh ls", "mesh check", "mesh authority"];

pub(crate) fn command() -> Command {
    let service = Arg::new("service")
        .value_name("SERVICE")
        .help("Name in the registry");
    Command::new("mesh")
        .about("Manage the tokens of the mesh, and see its proxies and rules")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(
            Command::new("ls")
                .about(
                    "List the services and problems of the mesh, or the proxies and rules of one \
                     service",
                )
                .arg(service.clone())
                .arg(
                    Arg::new("json")
                        .long("json")
                        .action(ArgAction::SetTrue)
                        .help("Print JSON"),
                ),
        )
        .subcommand(
            Command::new("token")
                .about("Print a new token, with which processes get the certificate of a service")
                .arg(service.clone().required(true)),
        )
        .subcommand(
            Command::new("revoke")
                .about(
                    "Revoke the tokens of a service. Its certificates stay valid until they \
                     expire",
                )
                .arg(service.clone().required(true))
                .arg(
                    Arg::new("keep")
                        .long("keep")
                        .value_name("FILE")
                        .help("Keep the token in this file valid"),
                ),
        )
        .subcommand(
            Command::new("check")
                .about("Say whether the rules admit a call; exits with code 1 if they deny it")
                .arg(
                    Arg::new("caller")
                        .value_name("CALLER")
                        .required(true)
                        .help("The calling service"),
                )
                .arg(service.required(true).help("The called service"))
                .arg(
                    Arg::new("method")
                        .value_name("METHOD")
                        .required(true)
                        .help("HTTP method; POST for gRPC"),
                )
                .arg(
                    Arg::new("path")
                        .value_name("PATH")
                        .required(true)
                        .help("Such as /items/7 or /shop.Items/Get"),
                ),
        )
        .subcommand(Command::new("authority").about(
            "Print the CA certificate, for programs that verify the certificates of services",
        ))
}

pub(crate) async fn run(app: &App, flags: &ArgMatches) -> Result<String> {
    let (name, flags) = flags.subcommand().context("a command is required")?;
    let text = |name| flags.get_one::<String>(name).map(String::as_str);
    let required = |name| text(name).unwrap_or_default();
    match name {
        "ls" => list(app, text("service"), flags.get_flag("json")).await,
        "token" => {
            let token = Token::generate(required("service"))?;
            let key = token.key(&Keys::of(app.namespace()));
            app.kv().put(request::put(key, "")).await?;
            Ok(token.reveal())
        }
        "revoke" => revoke(app, required("service"), text("keep")).await,
        "check" => check(app, ["caller", "service", "method", "path"].map(required)).await,
        _ => {
            let plane = ControlPlane::new(app.kv(), app.registry(), app.namespace());
            plane.authority().await?.context(NO_MESH)
        }
    }
}

async fn revoke(app: &App, service: &str, keep: Option<&str>) -> Result<String> {
    let (keys, service) = (Keys::of(app.namespace()), ServiceName::new(service)?);
    let prefix = format!("{}{service}/", keys.tokens());
    let found = app.kv().range(request::get_prefix(prefix)).await?.kvs;
    let mut revoked = Vec::from_iter(found.iter().map(|it| it.key().to_vec()));
    ensure!(!revoked.is_empty(), "{service} has no tokens");

    if let Some(file) = keep {
        let kept = Token::read(file.as_ref())?.key(&keys);
        let index = revoked.iter().position(|key| key == kept.as_bytes());
        revoked.remove(index.with_context(|| format!("{file} has no valid token of {service}"))?);
    }

    for key in &revoked {
        app.kv().delete_range(request::delete(key.clone())).await?;
    }

    Ok(format!(
        "tokens revoked: {}. Certificates stay valid until they expire; a deny rule stops the \
         calls of {service} at once",
        revoked.len()
    ))
}

async fn check(app: &App, [caller, service, method, path]: [&str; 4]) -> Result<String> {
    let mut known = Overview::default();
    known.add_tokens(app).await?;
    for name in [caller, service] {
        ensure!(
            known.services.contains_key(name),
            "{name} has no token of the mesh"
        );
    }
    ensure!(path.starts_with('/'), "the path must begin with /");

    let rules = read_rules(app).await?.0.of(service);
    let call = Call {
        caller,
        method: &method.to_ascii_uppercase(),
        path: path.split('?').next().unwrap_or_default(),
        headers: &HeaderMap::new(),
    };
    if !rules.enforced().holds(&call) {
        bail!(
            "denied by the rules of {service}: {}",
            rules.lines().join("; ")
        );
    }

    Ok(match rules.dry_run() {
        Some(dry_run) if !dry_run.holds(&call) => "allowed, but the dry run denies it".to_owned(),
        _ => "allowed".to_owned(),
    })
}

async fn list(app: &App, service: Option<&str>, is_json: bool) -> Result<String> {
    let overview = Overview::read(app).await?;
    let text = match (service, &overview) {
        (None, _) if is_json => {
            return Ok(serde_json::to_string_pretty(&overview.unwrap_or_default())?);
        }
        (None, None) => return Ok(NO_MESH.to_owned()),
        (None, Some(overview)) => services(overview),
        (Some(name), overview) => {
            let service = overview.as_ref().and_then(|it| it.services.get(name));
            let service = service.with_context(|| format!("{name} has no token of the mesh"))?;
            if is_json {
                return Ok(serde_json::to_string_pretty(service)?);
            }
            one_service(service)
        }
    };

    let problems = overview.iter().flat_map(|it| &it.problems);
    let problems = String::from_iter(problems.map(|it| format!("\nproblem: {it}")));
    Ok(format!("{}{problems}", text.trim_end()))
}

fn services(overview: &Overview) -> String {
    let head = [
        "SERVICE",
        "TOKENS",
        "INSTANCES",
        "PROXIES",
        "CURRENT",
        "RULES",
    ]
    .map(str::to_owned);

    let rows = overview.services.iter().map(|(name, it)| {
        let counts = [it.tokens, it.instances, it.proxies.len(), it.current()];
        let [tokens, instances, proxies, current] = counts.map(|count| count.to_string());
        [
            name.clone(),
            tokens,
            instances,
            proxies,
            current,
            it.rules.join("; "),
        ]
    });
    table(&Vec::from_iter([head].into_iter().chain(rows)))
}

fn one_service(service: &ServiceSummary) -> String {
    let head = ["PROXY", "PROGRAM", "CALLS", "STATE"].map(str::to_owned);
    let rows = service.proxies.iter().map(|it| {
        let (calls, state) = (it.calls.join(","), it.state.to_string());
        [it.id.clone(), it.program.clone(), calls, state]
    });
    let proxies = table(&Vec::from_iter([head].into_iter().chain(rows)));
    let rules = String::from_iter(service.rules.iter().map(|it| format!("\nrule: {it}")));
    format!("{}{rules}", proxies.trim_end())
}
