//! Selects the routes that the gateway serves itself.

use axum::Router;
use catena_app::{
    Outbound, StartError, balanced_transport,
    module::{Context, Offer},
};

use crate::{
    LiveFeatures, chat,
    routes::{Group, auth, openapi},
};

/// The routes that the gateway serves itself on its public port, apart from those for users.
#[inline]
pub(super) fn own_routes(
    context: &Context<'_>,
    features: &LiveFeatures,
) -> Result<Router, StartError> {
    let app = context.app();
    let offer = Offer::of(context.values());
    let mut groups = vec![Group::Process, Group::Documentation, Group::Jobs];

    let mut routes = Router::new();
    if offer.has("user") {
        groups.push(Group::Users);
    }
    if offer.has("chat") {
        let service = balanced_transport(app.built_in_channel("chat")?, &Outbound::without_limit());
        groups.push(Group::Chat);
        routes = routes.merge(chat::router(service, app.closing()));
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
