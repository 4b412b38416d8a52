//! `catena routes`: prints the routes of the gateways, who may call them, and the order of the middleware.

use std::{borrow::Cow, process::ExitCode};

use anyhow::{Context, Result};
use axum::http::Request;
use catena_app::{AuthSource, auth::AuthSettings, module::Offer};
use catena_ctl::AUTH_VARIABLE;
use catena_gateway::{
    GatewayModule, STEPS, annotated_routes, explain_access,
    routes::{Group, TABLE, matches},
    routing::{RouteRow, RoutingSettings},
};

use super::{
    documents, read_values,
    report::table,
    settings::{RunOptions, RunSettings},
    store::Store,
};
use crate::modules;

/// The target of the routes that the gateway answers itself.
const BUILT_IN: &str = "built in";

/// The beginnings of paths that the gateway serves only with a flag.
const FLAGS: [(&str, &str); 3] = [
    ("/nacos/", "--gateway-nacos"),
    ("/auth/", "--auth"),
    ("/.well-known/", "--auth"),
];

/// Arguments of `catena routes`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct RoutesOptions {
    #[command(flatten)]
    run: RunOptions,
    /// Show only the route that gets requests for this path, who may call it, and which rule decides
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
}

/// Prints the routes.
pub(crate) fn main(options: &RoutesOptions) -> Result<ExitCode> {
    let mut values = read_values(&options.run)?;
    values.default_to_local_services();
    let settings = values.settings()?;
    let (routes, rejected) = read_routes(&settings)?;
    let unused = read_unused(&settings)?;
    match &options.path {
        Some(path) => print_route(&routes, options.request(path)?, &settings, &unused)?,
        None => print_all(&routes, &unused),
    }
    for line in rejected {
        crate::print(&line);
    }
    Ok(ExitCode::SUCCESS)
}

fn print_all(routes: &RoutingSettings, unused: &[&str]) {
    let mut rows = configured(routes.rows());
    rows.extend(built_in(unused));
    crate::print(table(&with_titles(rows)).trim_end());
    crate::print("\nSteps of a request, in their order:");
    let order = STEPS.map(|(step, effect)| [format!("  {step}"), effect.to_owned()]);
    crate::print(table(&order).trim_end());
}

/// Prints the route that gets a request, and who may send it.
fn print_route(
    routes: &RoutingSettings,
    request: Request<()>,
    settings: &RunSettings,
    unused: &[&str],
) -> Result<()> {
    let auth = read_auth(settings)?;
    let mut served = vec![
        Group::Config,
        Group::Login,
        Group::Process,
        Group::Documentation,
        Group::Jobs,
    ];
    if settings.values.text("gateway.nacos") == "true" {
        served.push(Group::Nacos);
    }

    let route = routes.find(&request);
    let route = route.filter(|route| !route.yields(&request, &served, auth.as_ref()));
    let (method, path) = (request.method().as_str(), request.uri().path());
    let applies = |[of_route, _, pattern, ..]: &[String; 6]| {
        (of_route == method || (of_route == "GET" && method == "HEAD")) && matches(pattern, path)
    };
    let rows = match route {
        Some(route) => configured(route.rows()),
        None if routes.hides_built_in(&request, &served) => Vec::new(),
        None => built_in(unused).filter(applies).collect(),
    };

    let Some([.., target, _]) = rows.first().cloned() else {
        crate::print(&format!("no route for {method} {path}"));
        if !request.headers().contains_key("host")
            && routes.rows().iter().any(|row| row.host != "*")
        {
            crate::print_to_stderr("some routes apply only with --host");
        }
        return Ok(());
    };
    crate::print(table(&with_titles(rows)).trim_end());

    if let Some(route) = route {
        for line in routes.explain_restrictions(route, request.clone())? {
            crate::print(&format!("Restricted, whatever the token: {line}"));
        }
    }

    let Some(auth) = auth else {
        crate::print_to_stderr(
            "Who may call it: anyone, unless the gateways have --auth; if so, give this command the same flag",
        );
        return Ok(());
    };

    let is_annotated = route.is_none() && target != BUILT_IN;
    let grpc_method = target.rsplit(' ').next().filter(|_| is_annotated);
    if request.uri().host().is_none() && !request.headers().contains_key("host") {
        crate::print_to_stderr(format_args!(
            "this is for {method} without a host; other routes and rules can apply with --method and --host"
        ));
    }

    let required = explain_access(request, route, grpc_method, &auth)?;
    crate::print(&format!("\nWho may call it: {required}"));
    Ok(())
}

/// The settings that `--auth` or the variable of `ctl auth` names, or else those in the store.
#[tokio::main(flavor = "current_thread")]
async fn read_auth(settings: &RunSettings) -> Result<Option<AuthSettings>> {
    let of_ctl = std::env::var(AUTH_VARIABLE).unwrap_or_default();
    let named = AuthSource::parse(settings.values.text("auth")).or(AuthSource::parse(&of_ctl));
    let (_store, kv) = Store::open_running(&settings.store, "this command").await?;
    let (namespace, keys) = (
        settings.values.text("namespace"),
        settings.app.keyring().clone(),
    );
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

#[tokio::main(flavor = "current_thread")]
async fn read_routes(settings: &RunSettings) -> Result<(RoutingSettings, Vec<String>)> {
    let read = documents::read(
        &GatewayModule,
        settings,
        "this command",
        GatewayModule::read_tables,
    );
    let stored = read.await?.context("the gateway follows no documents")?;
    Ok((stored.documents.tables.routes.clone(), stored.rejected))
}

/// The built-in services that the gateways have no routes to.
#[tokio::main(flavor = "current_thread")]
async fn read_unused(settings: &RunSettings) -> Result<Vec<&'static str>> {
    let (_store, kv) = Store::open_running(&settings.store, "this command").await?;
    let offer = match settings.values.given(Offer::SETTING) {
        Some(_) => None,
        // The user may lack the right to read it.
        None => Offer::read(&*kv, settings.values.text("namespace"))
            .await
            .ok(),
    };
    let offer = offer.unwrap_or_else(|| Offer::of(&settings.values));
    let omitted = modules::all().iter().filter(|module| offer.omits(**module));
    Ok(omitted.map(|module| module.name()).collect())
}

impl RoutesOptions {
    /// The request that `--path` and the other flags describe.
    fn request(&self, path: &str) -> Result<Request<()>> {
        let method = self.method.to_ascii_uppercase();
        let target = target(path);
        let mut request = Request::builder().method(method.as_str()).uri(&*target);
        if let Some(host) = &self.host {
            request = request.header("host", host);
        }
        for header in &self.headers {
            let (name, value) = header
                .split_once(':')
                .with_context(|| format!("--header {header:?} has no colon after the name"))?;
            request = request.header(name.trim(), value.trim());
        }
        request.body(()).context("this is not a valid request")
    }
}

/// The target of a request for a path. The slash at the beginning of the path may be missing.
fn target(path: &str) -> Cow<'_, str> {
    let is_complete = ["/", "http://", "https://"]
        .iter()
        .any(|beginning| path.starts_with(beginning));
    match is_complete {
        true => path.into(),
        false => format!("/{path}").into(),
    }
}

fn configured(rows: Vec<RouteRow>) -> Vec<[String; 6]> {
    let cells = |row: RouteRow| {
        [
            row.methods,
            row.host,
            row.path,
            row.conditions,
            row.target,
            row.weight,
        ]
    };
    rows.into_iter().map(cells).collect()
}

/// The routes that the gateway serves itself.
fn built_in(unused: &[&str]) -> impl Iterator<Item = [String; 6]> {
    let offered = modules::all()
        .iter()
        .filter(|module| !unused.contains(&module.name()));
    let annotated = offered.flat_map(|module| {
        // A gateway does not start with invalid annotations.
        let routes = annotated_routes(module.descriptors(), module.grpc_services());
        routes
            .unwrap_or_default()
            .into_iter()
            .map(|(method, path, grpc)| {
                let target = format!("{} {grpc}", module.registered_name());
                [&*method, "*", &path, "", &target, ""].map(str::to_owned)
            })
    });

    // The paths of `user` and `chat` begin with their names.
    let own = TABLE
        .iter()
        .filter(|route| !unused.iter().any(|name| route.path[1..].starts_with(name)));
    let own = own.map(|route| {
        let mut flags = FLAGS.iter();
        let flag = flags.find(|(beginning, _)| route.path.starts_with(beginning));
        let flag = flag.map_or("", |(_, flag)| *flag);
        [route.method, "*", route.path, flag, BUILT_IN, ""].map(str::to_owned)
    });
    own.chain(annotated)
}

fn with_titles(mut rows: Vec<[String; 6]>) -> Vec<[String; 6]> {
    let titles = ["METHOD", "HOST", "PATH", "IF", "TARGET", "WEIGHT"];
    rows.insert(0, titles.map(str::to_owned));
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_may_lack_its_slash() {
        for (path, expected) in [
            ("users", "/users"),
            ("/users", "/users"),
            ("users/7?to=http://a/", "/users/7?to=http://a/"),
            ("http://localhost/users", "http://localhost/users"),
        ] {
            assert_eq!(target(path), expected);
        }
    }
}
