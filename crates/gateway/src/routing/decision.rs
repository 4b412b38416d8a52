//! [`Decider`]: which route gets a request, and whether a restriction or maintenance refuses it.
//!
//! The decision needs only the settings and the request. So commands that explain a request run the same
//! code as the gateway.

use std::{path::PathBuf, sync::Arc};

use catena_app::auth::AuthSettings;
use catena_middleware::{Result, path::HostMap};
use http::{Method, Request};

use super::{
    RouteSettings, RoutingSettings, files, own_endpoints::is_own_path, preflight,
    restrictions::Restrictions, site::Site, table::RouteTable,
};
use crate::{endpoints::Group, web::SiteSettings};

/// The routes and sites of one version of the settings.
#[derive(Default)]
pub(super) struct Decider {
    routes: Vec<Arc<RouteSettings>>,
    pub(super) table: RouteTable,
    restrictions: Restrictions,
    sites: HostMap<Arc<Site>>,
    /// The routes that serve files.
    folder_routes: HostMap<Arc<RouteSettings>>,
    /// The value of `--gateway-folders`.
    allowed_folders: Vec<PathBuf>,
}

/// What a decision must know about the gateway, besides its documents.
#[derive(Clone, Copy)]
pub(super) struct GatewayFacts<'a> {
    /// The groups of its own routes that it serves.
    pub(super) served: &'a [Group],
    /// Whether it checks tokens. The settings for that can still be missing.
    pub(super) has_authentication: bool,
    pub(super) auth: Option<&'a AuthSettings>,
}

/// Where a request comes from.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Sender {
    Client,
    /// For explanations: a client of which only this is known.
    AnyAllowedClient,
    /// The address of a job was checked when the job was stored, and jobs have their own timeout.
    Job,
}

/// What answers a request.
pub(crate) enum Choice<'a> {
    /// The route at this position.
    Route(usize),
    /// The gateway, with the methods that routes accept at this path. The route is one of them.
    Methods(&'a Arc<RouteSettings>, Vec<Method>),
    /// A built-in route, if there is one.
    BuiltIn,
}

/// The route and the site of one request.
pub(crate) struct Decision<'a> {
    decider: &'a Decider,
    pub(super) sender: Sender,
    pub(crate) choice: Choice<'a>,
    /// `None` also for the requests that maintenance does not refuse.
    closable_site: Option<&'a Arc<Site>>,
    site: Option<&'a Arc<Site>>,
    has_authentication: bool,
}

impl Decider {
    pub(super) fn new(
        settings: &RoutingSettings,
        sites: &[SiteSettings],
        allowed_folders: &[PathBuf],
    ) -> Self {
        let routes = &settings.routes;

        let mut sites_by_host = HostMap::default();
        for settings in sites {
            let site = Site {
                settings: settings.clone(),
                folders: allowed_folders.to_vec(),
            };
            sites_by_host.add(&settings.hosts, Arc::new(site));
        }

        let mut folder_routes = HostMap::default();
        for route in routes.iter().filter(|route| route.folder().is_some()) {
            folder_routes.add(&route.conditions.hosts, route.clone());
        }

        Self {
            routes: routes.clone(),
            table: RouteTable::new(routes),
            restrictions: Restrictions::new(routes),
            sites: sites_by_host,
            folder_routes,
            allowed_folders: allowed_folders.to_vec(),
        }
    }

    /// Finds the route and the site of a request.
    pub(super) fn decide<B>(
        &self,
        gateway: GatewayFacts<'_>,
        sender: Sender,
        request: &Request<B>,
    ) -> Decision<'_> {
        let site = self
            .sites
            .closest(request)
            .filter(|_| sender != Sender::Job);
        let found = self.table.find(request);
        let found = found
            .filter(|index| !self.routes[*index].yields(request, gateway.served, gateway.auth));

        let (choice, is_always_open) = match found {
            // A browser can show the refusal of a request only if its preflight has succeeded.
            Some(index) => match self.preflight_of_other_route(index, request) {
                Some(choice) => (choice, true),
                None => (Choice::Route(index), false),
            },
            // Operators need to log in to end a maintenance.
            None if is_own_path(request.uri(), gateway.served) => (Choice::BuiltIn, true),
            None => (self.other_methods(request), false),
        };

        Decision {
            decider: self,
            sender,
            choice,
            closable_site: site.filter(|_| !is_always_open),
            site,
            has_authentication: gateway.has_authentication,
        }
    }

    /// Whether the site of a request is in maintenance.
    pub(super) fn is_closed<B>(&self, request: &Request<B>) -> bool {
        self.sites
            .closest(request)
            .is_some_and(|site| site.settings.maintenance)
    }

    /// The routes whose restrictions hold for a request that `route` gets, in the order of the settings.
    pub(super) fn restrictions_for<'a>(
        &'a self,
        route: &'a Arc<RouteSettings>,
        request: &Request<()>,
    ) -> Result<Vec<&'a Arc<RouteSettings>>> {
        let mut holding = self.restrictions.holding(route, &mut request.clone())?;
        holding.push(route);
        holding.retain(|route| route.is_restriction());
        holding.sort_by_key(|route| route.position);
        holding.dedup_by_key(|route| route.position);
        Ok(holding)
    }

    /// The answer to a preflight that matches the route at `index`, but announces a request for another.
    fn preflight_of_other_route<B>(
        &self,
        index: usize,
        request: &Request<B>,
    ) -> Option<Choice<'_>> {
        let method = preflight::announced_method(request)?;
        let announced = &self.routes[self.table.find_as(&method, request)?];
        let may_answer = preflight::may_answer(&self.routes[index], announced);
        (!may_answer).then(|| Choice::Methods(announced, vec![method]))
    }

    /// Keeps a request with a wrong method from reaching a built-in service with the same path.
    fn other_methods<B>(&self, request: &Request<B>) -> Choice<'_> {
        let routes = self.table.other_methods(request);
        let announced = preflight::announced_method(request).and_then(|method| {
            routes
                .iter()
                .find(|route| route.conditions.methods.contains(&method))
        });
        let Some(deciding) = announced.or(routes.first()) else {
            return Choice::BuiltIn;
        };

        let methods = routes
            .iter()
            .flat_map(|route| route.conditions.methods.clone());
        Choice::Methods(deciding, methods.collect())
    }
}

impl<'a> Decision<'a> {
    /// The configured route that answers.
    pub(super) fn route(&self) -> Option<&'a Arc<RouteSettings>> {
        match self.choice {
            Choice::Route(index) => Some(&self.decider.routes[index]),
            Choice::Methods(..) | Choice::BuiltIn => None,
        }
    }

    /// Lets a browser get the site's pages in place of errors.
    pub(crate) fn offer_error_pages<B>(&self, request: &Request<B>) {
        if let Some(site) = self.site {
            site.offer_pages(request);
        }
    }

    /// Fails unless the client may send the request. If a block holds for it, the block becomes its route.
    ///
    /// For a file, it also leaves the other paths of that file in the request, for the access rules.
    pub(crate) fn check_restrictions<B>(&mut self, request: &mut Request<B>) -> Result<()> {
        let Choice::Route(index) = self.choice else {
            return Ok(());
        };
        let decider = self.decider;
        let route = &decider.routes[index];

        if let Some(folder) = route.folder()
            && (self.has_authentication || !decider.restrictions.is_empty())
            && let Some(name) = folder.locate(route, &decider.allowed_folders, request)
        {
            let aliases = files::aliases(&name, route, &decider.folder_routes, request);
            request.extensions_mut().insert(aliases);
        }

        if let Some(block) = decider.restrictions.check(self.sender, route, request)? {
            self.choice = Choice::Route(block);
        }
        Ok(())
    }

    /// Fails if the site is closed for this client.
    pub(crate) fn check_maintenance<B>(&self, request: &Request<B>) -> Result<()> {
        match self.closable_site {
            Some(site) => site.check_open(request),
            None => Ok(()),
        }
    }

    /// Fails if a page of the site takes the place of the route's empty error.
    pub(super) fn check_fixed_error<B>(
        &self,
        route: &RouteSettings,
        request: &Request<B>,
    ) -> Result<()> {
        match self.site {
            Some(site) => site.check_fixed_error(route, request),
            None => Ok(()),
        }
    }
}
