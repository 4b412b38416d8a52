//! Selects the routes that the gateway answers with handlers.

use axum::Router;
use catena_app::{Outbound, StartError, module::Context};

use crate::{
    LiveFeatures, ServiceRoutes,
    handlers::{auth, openapi},
};

/// The handlers of the public port. Those of `services` make their calls with `outbound`.
#[inline]
pub(super) fn own_routes(
    context: &Context<'_>,
    services: &ServiceRoutes,
    outbound: &Outbound,
    features: &LiveFeatures,
) -> Result<Router, StartError> {
    let authenticator = context.app().authenticator();
    let mut router = openapi::router(services, features, authenticator.is_some());
    for routes in services.offered() {
        router = router.merge((routes.handlers)(context, outbound)?);
    }
    if let Some(authenticator) = authenticator {
        router = router.merge(auth::router(authenticator));
    }
    Ok(router)
}
