//! [`Setup`]: how the gateways were started.

use std::path::PathBuf;

use catena_app::{
    auth::AuthSettings,
    module::{Module, Values},
};

use crate::{
    annotated_routes,
    endpoints::{DOCUMENTED, Group},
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
    /// `values` are the settings of this process. `offered` are the built-in services that the gateways
    /// have routes to.
    pub fn new(
        values: &Values,
        offered: &[&'static dyn Module],
        auth: Option<AuthSettings>,
    ) -> Self {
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
            built_in: own_routes(offered).chain(annotated(offered)).collect(),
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
fn own_routes(offered: &[&'static dyn Module]) -> impl Iterator<Item = BuiltIn> {
    DOCUMENTED.iter().filter_map(|route| {
        let find = |name| offered.iter().find(|module| module.name() == name);
        let service = match route.group {
            Group::Users => Some(find("user")?.registered_name()),
            Group::Chat => Some(find("chat")?.registered_name()),
            group if group.is_management() => return None,
            _ => None,
        };

        let mut row = row(route.method, route.path, "built in".to_owned());
        if let Some((_, flag)) = FLAGS
            .iter()
            .find(|(beginning, _)| route.path.starts_with(beginning))
        {
            row.conditions = (*flag).to_owned();
        }
        Some(BuiltIn {
            row,
            service,
            grpc_method: None,
        })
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
