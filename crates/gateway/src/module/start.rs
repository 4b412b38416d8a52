//! Starts the gateway.

use std::sync::Arc;

use catena_app::{
    Outbound, RunningService, StartError,
    module::{Context, Offer},
};
use catena_middleware::{observe::AccessLog, serve::Threads};
use catena_redis::Redis;
use tokio_util::sync::CancellationToken;

use super::{
    access_log::open_access_log, own_routes::own_routes, redis::connect_redis, tables::table_reader,
};
use crate::{
    LiveFeatures, NAME, ServiceRoutes, admin, definition,
    https::{Certificates, redirect_address, redirect_service},
    nacos,
    obstacles::Obstacles,
    readiness,
    routing::{RouteOptions, StartPage, holes::Monitor},
    settings::{
        CALL_TIMEOUT, REGION, START_PAGE, connection_limits, head_limits, limits, route_options,
    },
};

#[inline]
pub(super) async fn start(context: &Context<'_>) -> Result<RunningService, StartError> {
    let (app, settings) = (context.app(), &context.settings);
    head_limits(settings).set();
    let (offer, has_routes) = (Offer::of(context.values()), CancellationToken::new());
    context.spawn(offer.clone().record(app.kv(), app.namespace().to_owned()));
    context.spawn(offer.clone().record_omitted(
        app.kv(),
        app.namespace().to_owned(),
        context.modules(),
    ));
    readiness::wait_for_upstreams(context, &offer, has_routes.clone())?;

    let services = ServiceRoutes::new(context.modules(), |module| offer.has(module.name()));
    let outbound = Outbound::default();
    let redis = connect_redis(context)?;
    let features = LiveFeatures::with_redis(app, redis.clone());
    for module in context
        .modules()
        .iter()
        .filter(|module| offer.has(module.name()))
    {
        let (descriptors, services) = (module.descriptors(), module.grpc_services());
        let served = features.serve_annotated(module.registered_name(), descriptors, services);
        served.map_err(StartError::Setting)?;
    }

    if settings.get(&START_PAGE) {
        features
            .routing
            .start_page
            .get_or_init(|| StartPage::new(context.values()));
    }
    if let Some(region) = settings.get(&REGION) {
        features.routing.join_region(context, region)?;
    }

    let center = catena_app::module::config_center(app.kv(), context.modules(), Some(app));
    let holes = Monitor::start(context, center.clone());
    let modules = context.modules().iter().map(|module| module.name());
    let nacos = nacos::Server::new(app, center.clone(), modules.collect());
    let routes = own_routes(context, &services, &outbound, &features)?;
    let admin = admin::definition(app, center, &features)
        .listen(&admin::address(context.values()), admin::LISTEN_FLAG)
        .connection_limits(connection_limits(settings))
        .limits(limits(settings))
        .audited(app);

    let certificates = Certificates::open(context)
        .await
        .map_err(StartError::Setting)?;
    if let Some(acme) = &certificates.acme {
        features.routing.acme.get_or_init(|| acme.clone());
    }
    let obstacles = report_obstacles(context, &certificates, redis);

    let access_log = open_access_log(context)?;
    let definition = definition(services, routes, Some(features.clone()))
        .threads(Threads::PerCore)
        .connection_limits(connection_limits(settings))
        .limits(limits(settings))
        .access_log(access_log.clone())
        .admin(admin);

    let for_hosts = certificates.clone();
    let served = context.serve_with_documents(
        certificates.add_to(definition),
        table_reader(context, obstacles.clone()),
        move |running, documents| {
            let (tables, auth) = &documents.tables;
            running.set_limits(limits(&documents.settings));
            outbound.set_limit(documents.settings.get(&CALL_TIMEOUT));
            let options = RouteOptions {
                auth: auth.clone(),
                ..route_options(&documents.settings)
            };
            features.apply_with(tables, options);
            obstacles.apply(tables);
            holes.apply(tables);
            for_hosts.set_hosts(tables.routes.hosts());
            if !tables.routes.rows().is_empty() {
                has_routes.cancel();
            }
        },
    );

    let running = served.await?;
    serve_plain_http(context, &running, &certificates, access_log).await?;

    let ports = nacos::Ports {
        app,
        server: &nacos,
        certificates: &certificates,
    };
    if let Some(address) = nacos::address(context.values()) {
        ports.serve_at(&address, limits(settings)).await?;
    }
    Ok(running)
}

fn report_obstacles(
    context: &Context<'_>,
    certificates: &Certificates,
    redis: Option<Redis>,
) -> Arc<Obstacles> {
    let obstacles = Obstacles::new(
        route_options(&context.settings).folders,
        certificates.clone(),
    );
    if let Some(redis) = redis {
        context.spawn(obstacles.clone().check_redis(redis));
    }

    let measured = obstacles.clone();
    context
        .app()
        .report_failing_settings(NAME, Box::new(move || measured.current()));
    obstacles
}

/// Opens the port for plain HTTP. Orders of certificates begin when it can answer their challenges.
async fn serve_plain_http(
    context: &Context<'_>,
    gateway: &RunningService,
    certificates: &Certificates,
    access_log: Option<AccessLog>,
) -> Result<(), StartError> {
    let (app, acme) = (context.app(), &certificates.acme);
    if let Some(address) = redirect_address(context.values()) {
        let service = redirect_service(app, &address, gateway.address().port(), acme.clone());
        let (service, limits) = (
            service.with_access_log(access_log),
            connection_limits(&context.settings),
        );
        app.serve_plain(&address, "--gateway-redirect-listen", service, limits)
            .await?;
    }
    if let Some(acme) = acme {
        context.spawn(acme.clone().run());
    }
    Ok(())
}
