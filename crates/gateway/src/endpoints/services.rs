//! [`ServiceRoutes`]: the routes that built-in services have declared for a gateway.

use catena_app::{
    auth::Operation,
    module::{Module, rest::Routes},
};

use super::{Endpoint, Group, own_endpoints};

/// The declarations of the services that a gateway has handlers for.
#[derive(Clone, Debug, Default)]
pub struct ServiceRoutes {
    offered: Vec<&'static Routes>,
    /// Those of all services. A configured route can lead to the gRPC methods of a service that is not
    /// offered, and their rules must hold there too.
    operations: Vec<Operation>,
}

impl ServiceRoutes {
    /// The routes of those `modules` that are offered.
    pub fn new(modules: &[&dyn Module], is_offered: impl Fn(&dyn Module) -> bool) -> Self {
        let offered = modules.iter().filter(|module| is_offered(**module));
        let all = modules.iter().filter_map(|module| module.routes());
        Self {
            offered: offered.filter_map(|module| module.routes()).collect(),
            operations: all.flat_map(|routes| (routes.operations)()).collect(),
        }
    }

    pub(crate) fn offered(&self) -> &[&'static Routes] {
        &self.offered
    }

    pub(crate) fn operations(&self) -> &[Operation] {
        &self.operations
    }

    /// The routes of the offered services.
    pub(crate) fn endpoints(&self) -> impl Iterator<Item = Endpoint> {
        self.offered.iter().flat_map(|routes| {
            let group = Group::Service(routes.tag);
            routes
                .table
                .iter()
                .map(move |&route| Endpoint { group, route })
        })
    }

    /// All routes that the public port can have.
    pub fn with_own_endpoints(&self) -> Vec<Endpoint> {
        let own = own_endpoints().filter(|endpoint| !endpoint.group.is_management());
        own.chain(self.endpoints()).collect()
    }
}
