//! Selects the routes that the gateway serves itself.

use axum::Router;
use catena_app::{
    Outbound, StartError, balanced_transport,
    module::{Context, Offer},
};
use catena_config::ConfigCenter;

use crate::{
    LiveFeatures, chat, config_api, nacos,
    routes::{Group, auth, openapi, prometheus},
    settings::NACOS,
};

/// The routes that the gateway serves itself, apart from those for users.
#[inline]
pub(super) fn own_routes(
    context: &Context<'_>,
    features: &LiveFeatures,
    center: ConfigCenter,
    nacos: &nacos::Server,
) -> Result<Router, StartError> {
    let app = context.app();
    let offer = Offer::of(context.values());
    let mut groups = vec![
        Group::Process,
        Group::Documentation,
        Group::Config,
        Group::Jobs,
    ];

    let mut routes =
        config_api::router(center, app.closing()).merge(prometheus::router(app.registry()));
    if offer.has("user") {
        groups.push(Group::Users);
    }
    if offer.has("chat") {
        let service = balanced_transport(app.built_in_channel("chat")?, &Outbound::without_limit());
        groups.push(Group::Chat);
        routes = routes.merge(chat::router(service, app.closing()));
    }

    if context.settings.get(&NACOS) {
        groups.push(Group::Nacos);
        routes = routes.merge(nacos.router());
    }
    if let Some(authenticator) = app.authenticator() {
        groups.push(Group::Login);
        routes = routes.merge(auth::router(authenticator));
    }

    Ok(routes.merge(openapi::router_of(
        groups,
        features.routing.annotated.clone(),
    )))
}
