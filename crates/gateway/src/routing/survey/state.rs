//! [`RouteState`]: whether a route can serve.

use std::fmt;

use catena_app::module::built_in;
use catena_registry::{Discovery, Instance, ServiceName, Status, balance::Selector};

use super::Survey;
use crate::routing::{
    RouteSettings,
    settings::{Address, Target},
};

/// Whether a route can serve. The texts say why not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RouteState {
    /// Nothing that is known keeps it from serving. The servers of a `url` are not checked.
    Serving,
    /// Its site is closed.
    Maintenance,
    /// Its service, or that of its `auth-request`, has no instance that is up.
    NoInstance(String),
    /// A gateway cannot open its folder.
    MissingFolder(String),
    /// The registry or the gateways have not answered.
    Unknown(String),
}

impl RouteState {
    /// Why the route cannot serve; empty if its name says all.
    pub fn cause(&self) -> &str {
        match self {
            Self::Serving | Self::Maintenance => "",
            Self::NoInstance(cause) | Self::MissingFolder(cause) | Self::Unknown(cause) => cause,
        }
    }
}

impl fmt::Display for RouteState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Serving => "serving",
            Self::Maintenance => "maintenance",
            Self::NoInstance(_) => "no instance",
            Self::MissingFolder(_) => "missing folder",
            Self::Unknown(_) => "unknown",
        })
    }
}

impl Survey {
    /// The state of a route's upstreams, or of its folder.
    pub(super) async fn state_of_target(&self, route: &RouteSettings) -> RouteState {
        if let Some(Address::Service(name, _)) =
            route.auth_request().map(|request| &request.address)
        {
            let state = self.state_of_services(&[name.as_str()], "").await;
            if state != RouteState::Serving {
                return state;
            }
        }
        let method = match &route.target {
            Target::Grpc(target) => target.method.as_str(),
            _ => route.path.as_str(),
        };
        if let Target::Services(services) = &route.target {
            let selections = services
                .iter()
                .map(|it| (it.name.as_str(), it.selector.clone()));
            return self.state_of_selections(selections.collect(), method).await;
        }
        if route.folder().is_none() {
            return self
                .state_of_services(&route.target.service_names(), method)
                .await;
        }

        match &self.folder_problems {
            None => RouteState::Unknown("no gateway has reported on its folders".to_owned()),
            Some(problems) => match problems.get(&route.place) {
                Some(cause) => RouteState::MissingFolder(cause.clone()),
                None => RouteState::Serving,
            },
        }
    }

    /// The state of a route of a built-in service, or of the gateway itself.
    pub(super) async fn state_of_built_in(&self, service: Option<&str>) -> RouteState {
        self.state_of_services(service.as_slice(), built_in::PACKAGES)
            .await
    }

    async fn state_of_services(&self, names: &[&str], method: &str) -> RouteState {
        let selections = names.iter().map(|name| (*name, Selector::default()));
        self.state_of_selections(selections.collect(), method).await
    }

    /// One selection is enough, because a route passes a request on to its next service. `method` is the
    /// gRPC method or the path that the route calls.
    async fn state_of_selections(
        &self,
        selections: Vec<(&str, Selector)>,
        method: &str,
    ) -> RouteState {
        let mut absent = Vec::new();
        let mut failed_lookup = None;
        for (name, selector) in selections {
            match self.has_instance(name, &selector, method).await {
                Ok(true) => return RouteState::Serving,
                Ok(false) if selector.is_empty() => absent.push(name.to_owned()),
                Ok(false) => absent.push(format!("{name} with the route's version and labels")),
                Err(error) => failed_lookup = Some(format!("cannot look up {name}: {error}")),
            }
        }

        match failed_lookup {
            Some(cause) => RouteState::Unknown(cause),
            None if absent.is_empty() => RouteState::Serving,
            None => RouteState::NoInstance(format!("no instance of {} is up", absent.join(" or "))),
        }
    }

    async fn has_instance(
        &self,
        name: &str,
        selector: &Selector,
        method: &str,
    ) -> catena_registry::Result<bool> {
        let found = self
            .registry
            .instances(&ServiceName::lenient(name)?)
            .await?;
        let is_selected =
            |instance: &Instance| instance.status == Status::Up && selector.matches(instance);
        let reached = built_in::reached_by(name, method, &found.instances);
        Ok(reached.into_iter().any(is_selected))
    }
}
