//! Explains which access rules apply to a request.

use catena_app::{
    auth::{AccessRules, AuthSettings, BuiltInRoute, Requirement},
    common_access,
};
use catena_middleware::Result;
use http::Request;

use crate::{
    access::{with_admin_defaults, with_defaults},
    endpoints::ServiceRoutes,
    routing::RouteSettings,
};

/// Who may send a request to a gateway, and why. `route` is the configured route that gets the request.
/// `built_in_method` is the gRPC method, `package.Service/Method`, whose annotation matches instead.
pub(super) fn explain_access(
    mut request: Request<()>,
    route: Option<&RouteSettings>,
    built_in_method: Option<&str>,
    settings: &AuthSettings,
    services: &ServiceRoutes,
) -> Result<Requirement> {
    if let Some(route) = route {
        request.extensions_mut().insert(route.rules());
        route.mark_token_use(request.extensions_mut());
    } else if built_in_method.is_some() {
        request.extensions_mut().insert(BuiltInRoute);
    }

    let (mut required, own) = (
        Requirement::with_reasons(),
        with_defaults(AccessRules::new(), services),
    );
    required.add_request(&request, Some(settings), &own, &common_access())?;

    let method = route.and_then(RouteSettings::grpc_method);
    if let Some(method) = method.or(built_in_method) {
        required.add_grpc_method(
            &format!("/{method}"),
            &request,
            Some(settings),
            services.operations(),
        );
    }

    // The handlers make these checks.
    let path = request.uri().path();
    if built_in_method.is_some() && path.starts_with("/admin/") {
        required.add(&["admin".to_owned()], &"the service");
    } else if built_in_method.is_some() && !required.needs_token {
        required.explain(|| "the service requires a token if it acts for a user".to_owned());
    }
    Ok(required)
}

/// Who may send a request to the admin port, and why.
pub(super) fn explain_admin_access(
    request: &Request<()>,
    settings: &AuthSettings,
) -> Result<Requirement> {
    let mut required = Requirement::with_reasons();
    let own = with_admin_defaults(AccessRules::new());
    required.add_request(request, Some(settings), &own, &common_access())?;
    Ok(required)
}
