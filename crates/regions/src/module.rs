//! The region service as a part of the `catena` program.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use axum::{Json, Router, routing::get};
use catena_app::{
    App, RunningService, Service, StartError,
    module::{
        Context, DocumentResult, Key, Module, ModuleSettings, Reader, TypedKey, clap,
        election::Candidate, global_store,
    },
};
use catena_client::Kv;
use catena_util::task::spawn;
use tokio::sync::watch;

use crate::{
    controller::Controller, ctl, logins::Logins, mirror::Mirror, plan::Plan, snapshot::key,
    view::View,
};

/// The name in the registry.
pub const REGION: &str = "catena-region";

/// The first round of a mirror transfers all values of a prefix in one response.
const MIRROR_TIMEOUT: Duration = Duration::from_secs(30);

const NAME: TypedKey<String> = Key::new(
    "name",
    "NAME",
    "Region in which this process runs, as in the document of the regions",
)
.parse(global_store::region_name)
.typed();

const ENDPOINTS: TypedKey<Vec<String>> = global_store::ENDPOINTS.typed();

const DNS_LISTEN: TypedKey<Option<String>> = Key::new(
    "dns-listen",
    "IP:PORT",
    "Address on which to answer DNS queries, over UDP and TCP, such as 192.0.2.1:53",
)
.parse(dns_listen)
.typed();

fn dns_listen(text: &str) -> Result<String, String> {
    let problem = match text.parse::<SocketAddr>() {
        _ if text.is_empty() => return Ok(String::new()),
        _ if !cfg!(feature = "dns") => {
            "this program was built without the DNS server; build it with `--features dns`"
        }
        Ok(address) if address.ip().is_unspecified() => {
            "name one address of this machine: a response could otherwise come from another \
             address than the one that was asked"
        }
        Ok(address) if address.port() != 0 => return Ok(address.to_string()),
        Ok(_) | Err(_) => "expected an IP address and a port above 0, such as 192.0.2.1:53",
    };
    Err(problem.to_owned())
}

/// The region service.
pub struct RegionModule;

#[tonic::async_trait]
impl Module for RegionModule {
    fn name(&self) -> &'static str {
        "region"
    }

    fn registered_name(&self) -> &'static str {
        REGION
    }

    fn title(&self) -> &'static str {
        "Region service"
    }

    fn serves(&self) -> &'static str {
        "/serving, /readyz, /metrics"
    }

    fn is_local(&self) -> bool {
        false
    }

    fn settings(&self) -> Vec<Key> {
        vec![NAME.key, ENDPOINTS.key, DNS_LISTEN.key]
    }

    fn check(&self, settings: &ModuleSettings) -> Result<(), String> {
        let missing = if settings.get(&NAME).is_empty() {
            NAME.key.name
        } else if settings.get(&ENDPOINTS).is_empty() {
            ENDPOINTS.key.name
        } else {
            return Ok(());
        };
        Err(format!("the region service needs --region-{missing}"))
    }

    fn tables(&self) -> &'static [&'static str] {
        &["regions", "probe", "dns", "mirror"]
    }

    fn check_tables(&self, documents: &Reader<'_>) -> DocumentResult<()> {
        Plan::read(documents).map(drop)
    }

    async fn start(&self, context: &Context<'_>) -> Result<RunningService, StartError> {
        let (documents, document) = watch::channel(None);
        let controller = new_controller(context, document)?;
        let (app, region, view) = (
            context.app(),
            &controller.region,
            controller.view.subscribe(),
        );

        let global: Arc<dyn Kv> = Arc::new(global_store::connect(context, MIRROR_TIMEOUT)?);
        let logins = Logins::new(app.namespace(), &app.kv(), &global);
        let mirror = Mirror::new(region, app.namespace(), app.kv(), global);
        #[cfg(feature = "dns")]
        if let Some(address) = context.settings.get(&DNS_LISTEN) {
            let server = super::dns::Server::bind(app, &address, region, view.clone()).await?;
            context.spawn(server.run());
        }

        let routes = Router::new().route("/serving", get(async move || serving(&view.borrow())));
        let served = context.serve_with_documents(
            Service::new(REGION).http(routes),
            Plan::read,
            move |_, it| {
                documents.send_replace(it.tables.clone());
            },
        );
        let running = served.await?;
        let task = spawn(controller.run(running.id().to_owned(), mirror, logins));
        context.after_shutdown(async { drop(task.await) });
        Ok(running)
    }

    fn commands(&self) -> Vec<clap::Command> {
        vec![ctl::command()]
    }

    fn read_only_commands(&self) -> Vec<&'static str> {
        ctl::READ_ONLY.to_vec()
    }

    async fn run_command(
        &self,
        app: &App,
        _command: &str,
        flags: &clap::ArgMatches,
    ) -> Result<String, StartError> {
        let text = ctl::run(app, flags).await;
        text.map_err(|error| StartError::Setting(format!("{error:#}")))
    }
}

/// The regions that get clients, for other DNS providers and load balancers.
fn serving(view: &View) -> Json<serde_json::Value> {
    let regions = Vec::from_iter(view.state.serving().into_iter().map(|it| &it.name));
    Json(serde_json::json!({"regions": regions, "is_cut_off": view.is_cut_off}))
}

fn new_controller(
    context: &Context<'_>,
    document: watch::Receiver<Option<Plan>>,
) -> Result<Controller, StartError> {
    let (app, settings, metrics) = (context.app(), &context.settings, context.app().metrics());
    let endpoints = settings.get(&ENDPOINTS);
    let endpoints = endpoints.iter().map(|url| catena_text::without_user(url));
    Ok(Controller {
        app: app.clone(),
        region: settings.get(&NAME),
        global: Arc::new(global_store::connect(
            context,
            global_store::REQUEST_TIMEOUT,
        )?),
        global_endpoints: Vec::from_iter(endpoints).join(","),
        roots: global_store::gateway_roots(context),
        candidate: Candidate::new(app.kv(), key(app.namespace(), "leader")),
        document,
        view: watch::Sender::default(),
        shared: Default::default(),
        states: metrics.gauges(
            "catena_region_state",
            "Whether a region is down, is drained, or is the writer.",
            &["region", "state"],
        )?,
        lags: metrics.gauges(
            "catena_region_mirror_lag_seconds",
            "Age of the oldest change that a region may lack; 0 while the mirror keeps up.",
            &["region"],
        )?,
    })
}
