//! `catena routes`: prints the routes of the gateways with their states, or explains one request.

use std::{collections::BTreeSet, net::IpAddr, process::ExitCode, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use axum::http::Request;
use catena_app::{
    App, AuthSource, Settings,
    auth::AuthSettings,
    module::{Module, Offer},
};
use catena_client::Kv;
use catena_collector::{Client, health::failing_settings};
use catena_ctl::AUTH_VARIABLE;
use catena_gateway::{
    GatewayModule, STEPS,
    routing::survey::{Explanation, ListedRoute, Outcome, Setup, Survey, describe_request},
};
use catena_text::printable;
use tokio::time::timeout;

use super::{
    documents, read_values,
    report::table,
    settings::{RunOptions, RunSettings},
    store::Store,
};
use crate::modules;

/// The time for the collector to say what the gateways have reported.
const COLLECTOR_TIMEOUT: Duration = Duration::from_secs(2);

const TITLES: [&str; 8] = [
    "METHOD", "HOST", "PATH", "IF", "TARGET", "WEIGHT", "STATE", "WHO",
];

const NO_AUTH: &str =
    "This assumes gateways without --auth; if they have it, give this command the same flag";

/// Arguments of `catena routes`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct RoutesOptions {
    #[command(flatten)]
    run: RunOptions,
    /// Explain one request for this path or URL: its route, each restriction, and the result
    #[arg(long, value_name = "PATH")]
    path: Option<String>,
    /// Method of the request for --path
    #[arg(long, value_name = "METHOD", default_value = "GET", requires = "path")]
    method: String,
    /// Host of the request for --path
    #[arg(long, value_name = "HOST", requires = "path")]
    host: Option<String>,
    /// Header of the request for --path; can be given several times
    #[arg(long = "header", value_name = "NAME: VALUE", requires = "path")]
    headers: Vec<String>,
    /// IP address of the client that sends the request for --path
    #[arg(long, value_name = "ADDRESS", requires = "path")]
    client: Option<IpAddr>,
}

/// Prints the routes.
pub(crate) fn main(options: &RoutesOptions) -> Result<ExitCode> {
    let mut values = read_values(&options.run)?;
    values.default_to_local_services();
    let settings = values.settings()?;

    let headers = Vec::from_iter(options.headers.iter().map(String::as_str));
    let host = options.host.as_deref();
    let request = options
        .path
        .as_ref()
        .map(|path| describe_request(&options.method, path, host, &headers, options.client));
    let request = request.transpose().map_err(anyhow::Error::msg)?;

    print(&settings, request)?;
    Ok(ExitCode::SUCCESS)
}

#[tokio::main(flavor = "current_thread")]
async fn print(settings: &RunSettings, request: Option<Request<()>>) -> Result<()> {
    let read = documents::read(
        &GatewayModule,
        settings,
        "this command",
        GatewayModule::read_tables,
    );
    let stored = read.await?.context("the gateway follows no documents")?;

    let (_store, kv) = Store::open_running(&settings.store, "this command").await?;
    let namespace = settings.values.text("namespace");
    let client_settings = Settings::new("catena")
        .namespace(namespace)
        .services_ca(settings.values.text("services-ca"));
    let app = App::with_store(kv.clone(), client_settings)?;

    let offer = read_offer(settings, &*kv).await;
    let setup = Setup::new(
        &settings.values,
        modules::all(),
        &offer,
        read_auth(settings, kv.clone()).await?,
    );
    let tables = stored.documents.tables.clone();
    let has_folders = tables.routes.has_folders();
    let mut survey = Survey::new(tables, setup, app.registry());
    if has_folders {
        let processes = timeout(COLLECTOR_TIMEOUT, Client::new(&app).processes()).await;
        let processes = processes.ok().and_then(Result::ok).unwrap_or_default();
        match failing_settings(&processes, GatewayModule.name()) {
            Some(failing) => survey.set_failing_settings(failing),
            None => survey.read_failing_settings(kv, namespace).await,
        }
    }

    match request {
        Some(request) => {
            let name = format!("{} {}", request.method(), request.uri().path());
            print_explanation(&name, &survey.explain(request).await);
        }
        None => print_all(&survey).await,
    }
    for line in stored.rejected {
        crate::print(&line);
    }
    Ok(())
}

async fn print_all(survey: &Survey) {
    let routes = survey.list().await;
    crate::print(&route_table(&routes));

    let causes = routes
        .iter()
        .map(|route| route.summary.state.cause().to_owned());
    let closed = survey.closed_sites().into_iter();
    let closed = closed.map(|hosts| format!("the site for {hosts} is in maintenance"));
    let problems = BTreeSet::from_iter(causes.chain(closed).filter(|cause| !cause.is_empty()));
    print_list("Why routes do not serve:", problems);
    print_list("Warnings:", survey.warnings());

    crate::print("\nSteps of a request, in their order:");
    let order = STEPS.map(|(step, effect)| [format!("  {step}"), effect.to_owned()]);
    crate::print(table(&order).trim_end());

    if !survey.has_authentication() {
        crate::print_to_stderr(NO_AUTH);
    }
}

/// An empty line separates the hosts, and the built-in routes.
fn route_table(routes: &[ListedRoute]) -> String {
    let mut rows = vec![TITLES.map(str::to_owned)];
    for (index, route) in routes.iter().enumerate() {
        let previous = routes[..index].last();
        if previous
            .is_some_and(|other| other.host != route.host || other.is_built_in != route.is_built_in)
        {
            rows.push(Default::default());
        }

        for row in route.rows.iter().cloned() {
            let (state, callers) = (
                route.summary.state.to_string(),
                route.summary.callers.clone(),
            );
            rows.push([
                row.methods,
                row.host,
                row.path,
                row.conditions,
                row.target,
                row.weight,
                state,
                callers,
            ]);
        }
    }
    table(&rows).trim_end().to_owned()
}

fn print_explanation(request: &str, explanation: &Explanation) {
    match (&explanation.route, &explanation.outcome) {
        (Some(route), _) => crate::print(&route_table(std::slice::from_ref(route))),
        (None, Outcome::Served(_)) => {}
        (None, _) => crate::print(&format!("no route for {request}")),
    }

    for finding in &explanation.findings {
        let title = match finding.step {
            "rate limits" => "Limited",
            _ => "Restricted, whatever the token",
        };
        crate::print(&format!("{title}: {}", printable(&finding.text)));
    }
    match &explanation.token {
        Some(token) => crate::print(&format!("\nWho may call it: {token}")),
        None if explanation.route.is_some() => crate::print_to_stderr(NO_AUTH),
        None => {}
    }

    crate::print(&format!(
        "\nResult: {}",
        printable(&explanation.outcome.to_string())
    ));
    print_list("This command cannot know:", explanation.unknowns.clone());
}

/// Prints nothing for an empty list.
fn print_list(title: &str, lines: impl IntoIterator<Item = String>) {
    for (index, line) in lines.into_iter().enumerate() {
        if index == 0 {
            crate::print(&format!("\n{title}"));
        }
        crate::print(&format!("  {}", printable(&line)));
    }
}

/// The settings that `--auth` or the variable of `ctl auth` names, or else those in the store.
async fn read_auth(settings: &RunSettings, kv: Arc<dyn Kv>) -> Result<Option<AuthSettings>> {
    let of_ctl = std::env::var(AUTH_VARIABLE).unwrap_or_default();
    let named = AuthSource::parse(settings.values.text("auth")).or(AuthSource::parse(&of_ctl));
    let namespace = settings.values.text("namespace");
    let keys = settings.app.keyring().clone();
    let Some(source) = named else {
        // The documents can be missing, sealed or forbidden, and the route is still shown.
        let stored = AuthSource::Store.read(kv, namespace, keys).await.ok();
        if stored.is_some() {
            crate::print_to_stderr("assuming that the gateways have --auth store");
        }
        return Ok(stored);
    };

    let auth = source.read(kv, namespace, keys).await;
    auth.map(Some)
        .context("cannot read the settings for authentication")
}

/// The built-in services that the gateways have routes to.
async fn read_offer(settings: &RunSettings, kv: &dyn Kv) -> Offer {
    let offer = match settings.values.given(Offer::SETTING) {
        Some(_) => None,
        // The user may lack the right to read it.
        None => Offer::read(kv, settings.values.text("namespace"))
            .await
            .ok(),
    };
    offer.unwrap_or_else(|| Offer::of(&settings.values))
}
