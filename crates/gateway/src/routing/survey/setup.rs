//! [`Setup`]: how the gateways were started.

use std::path::PathBuf;

use catena_app::{
    auth::AuthSettings,
    module::{Module, Offer, Values},
};

use crate::{
    annotated_routes,
    endpoints::{Group, ServiceRoutes},
    routing::RouteRow,
};

/// The beginnings of paths that the gateway serves only with a flag.
const FLAGS: [(&str, &str); 2] = [("/auth/", "--auth"), ("/.well-known/", "--auth")];

/// The flags of the gateways, as far as another process can know them.
#[derive(Default)]
pub struct Setup {
    /// `None` if the gateways are assumed to check no tokens.
    pub(super) auth: Option<AuthSettings>,
    /// The value of `--gateway-folders`.
    pub(super) folders: Vec<PathBuf>,
    pub(super) served: Vec<Group>,
    pub(super) services: ServiceRoutes,
    pub(super) built_in: Vec<BuiltIn>,
}

/// A route that no document configures.
pub(super) struct BuiltIn {
    pub(super) row: RouteRow,
    /// The registered service behind it.
    pub(super) service: Option<&'static str>,
    /// The method whose annotation declares it, as `package.Service/Method`.
    pub(super) grpc_method: Option<String>,
}

impl Setup {
    /// `values` are the settings of this process. `offer` tells which of the `modules` the gateways have
    /// routes to.
    pub fn new(
        values: &Values,
        modules: &[&'static dyn Module],
        offer: &Offer,
        auth: Option<AuthSettings>,
    ) -> Self {
        let services = ServiceRoutes::new(modules, |module| !offer.omits(module));
        let mut offered = modules.to_vec();
        offered.retain(|module| !offer.omits(*module));

        let served = vec![
            Group::Login,
            Group::Process,
            Group::Documentation,
            Group::Jobs,
        ];

        let folders = catena_text::list(values.text("gateway.folders"));
        Self {
            auth,
            folders: folders.map(PathBuf::from).collect(),
            served,
            built_in: with_handlers(&services, &offered)
                .chain(annotated(&offered))
                .collect(),
            services,
        }
    }

    /// A setup without built-in routes.
    #[cfg(test)]
    pub(crate) fn with_auth(auth: Option<AuthSettings>) -> Self {
        Self {
            auth,
            ..Self::default()
        }
    }
}

fn row(method: &str, path: &str, target: String) -> RouteRow {
    RouteRow {
        methods: method.to_owned(),
        host: "*".to_owned(),
        path: path.to_owned(),
        target,
        ..RouteRow::default()
    }
}

/// The routes that the gateway has handlers for on its public port.
fn with_handlers(
    services: &ServiceRoutes,
    offered: &[&'static dyn Module],
) -> impl Iterator<Item = BuiltIn> {
    services.with_own_endpoints().into_iter().map(|route| {
        let group_of =
            |module: &dyn Module| module.routes().map(|routes| Group::Service(routes.tag));
        let module = offered
            .iter()
            .find(|module| group_of(**module) == Some(route.group));
        let service = module.map(|module| module.registered_name());

        let mut row = row(route.method, route.path, "built in".to_owned());
        if let Some((_, flag)) = FLAGS
            .iter()
            .find(|(beginning, _)| route.path.starts_with(beginning))
        {
            row.conditions = (*flag).to_owned();
        }
        BuiltIn {
            row,
            service,
            grpc_method: None,
        }
    })
}

fn annotated(offered: &[&'static dyn Module]) -> impl Iterator<Item = BuiltIn> {
    offered.iter().flat_map(|module| {
        // A gateway does not start with invalid annotations.
        let routes = annotated_routes(module.descriptors(), module.grpc_services());
        let service = module.registered_name();
        routes
            .unwrap_or_default()
            .into_iter()
            .map(move |(method, path, grpc)| BuiltIn {
                row: row(&method, &path, format!("{service} {grpc}")),
                service: Some(service),
                grpc_method: Some(grpc),
            })
    })
}
