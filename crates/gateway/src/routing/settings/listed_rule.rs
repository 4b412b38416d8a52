//! What the search for holes knows about a route.

use catena_middleware::path::{
    PathPattern, Scope,
    holes::{Inside, ListedRule, Role, RuleKind},
};
use http::StatusCode;

use super::{RouteSettings, Target, auth_request::AuthRequestSetting};
use crate::routing::reply::Reply;

impl ListedRule for RouteSettings {
    const KIND: RuleKind = RuleKind::Route;

    fn scope(&self) -> Scope<'_> {
        Scope {
            path: &self.path,
            hosts: &self.conditions.hosts,
            methods: &self.conditions.methods,
        }
    }

    fn written_path(&self) -> &str {
        self.path.as_str()
    }

    fn key(&self) -> String {
        format!("gateway.{}.path", self.place)
    }

    fn name(&self) -> String {
        format!("the restriction of {}", self.place)
    }

    fn role(&self) -> Role {
        match &self.target {
            // This status only answers the methods that have no route.
            Target::Reply(Reply::Text(StatusCode::METHOD_NOT_ALLOWED, _))
                if self.conditions.methods.is_empty() =>
            {
                Role::Other
            }
            _ if self.is_restriction() => Role::Restricts,
            Target::Services(_) | Target::Url(_) | Target::Annotated(_) | Target::Folder(_) => {
                Role::Serves
            }
            Target::Grpc(_) | Target::Reply(_) => Role::Other,
        }
    }

    fn conditions(&self) -> Vec<String> {
        let headers = self.conditions.headers.iter();
        let headers = headers.map(|(name, value)| format!("header {name}={value}"));
        let cookies = self.conditions.cookies.iter();
        let cookies = cookies.map(|(name, value)| format!("cookie {name}={value}"));
        headers.chain(cookies).collect()
    }

    fn differs_from(&self, other: &Self) -> bool {
        !self.has_target_of(other)
    }

    fn is_stricter_than(&self, other: Option<&Self>) -> bool {
        let Some(other) = other else {
            return true;
        };
        let asks_more = self.auth_request().is_some() && self.auth_request != other.auth_request;
        !other.is_block()
            && (self.is_block() || asks_more || self.networks.is_stricter_than(&other.networks))
    }

    fn inside(&self, other: &Self) -> Inside {
        let names_clients = !other.networks.allow.is_empty();
        let is_silent = other.auth_request == AuthRequestSetting::Absent;
        if other.is_block() {
            Inside::Intended
        } else if self.auth_request().is_some() && is_silent {
            Inside::Lost(
                "repeat its `auth-request` here, or write `auth-request: off` if that is intended",
            )
        } else if self.networks.has_allowlist() && !names_clients {
            Inside::Lost("repeat its `allow` here, or write `allow: \"::/0\"` if that is intended")
        } else if self.networks.loses_denial_in(&other.networks) {
            Inside::Lost("repeat its `deny` here, or write `allow: \"::/0\"` if that is intended")
        } else if !self.is_block() || names_clients || other.auth_request().is_some() {
            Inside::Intended
        } else if self.path.is_catch_all() && self.conditions().is_empty() {
            // Such a block only refuses the requests that no other route takes.
            Inside::NeedsMethod
        } else {
            Inside::Lost("say who may pass with `allow`; `allow: \"::/0\"` admits everyone")
        }
    }

    fn exception_for(&self, path: &PathPattern) -> String {
        let setting = if self.auth_request().is_some() {
            "auth-request: off"
        } else {
            "allow: \"::/0\""
        };
        format!("add a route for exactly {} with `{setting}`", path.as_str())
    }
}
