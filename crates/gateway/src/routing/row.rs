//! [`RouteRow`]: the configured routes as a table, for `catena routes`.

use http::{Method, Request};

use super::{
    RouteSettings, RoutingSettings,
    reply::Reply,
    settings::{Target, WeightedService},
    table::RouteTable,
};

/// A row of the table: a service that gets requests of a route.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouteRow {
    /// The methods, or `*`.
    pub methods: String,
    /// The hosts, or `*`.
    pub host: String,
    /// The path.
    pub path: String,
    /// The names of the headers and cookies that a request must have. Their values can be
    /// confidential.
    pub conditions: String,
    /// The service, the URL or the gRPC method.
    pub target: String,
    /// The share of requests, or `copy` for a mirror.
    pub weight: String,
}

impl RoutingSettings {
    /// The rows for all routes, in the order of the settings.
    pub fn rows(&self) -> Vec<RouteRow> {
        let routes = self.routes.iter();
        routes.flat_map(|route| route.rows()).collect()
    }

    /// The route that applies to a request; `None` if the request goes to a built-in route.
    pub fn find<B>(&self, request: &Request<B>) -> Option<&RouteSettings> {
        let index = RouteTable::new(&self.routes).find(request)?;
        self.routes.get(index).map(|route| &**route)
    }
}

impl RouteSettings {
    /// The rows for the services of the route.
    pub fn rows(&self) -> Vec<RouteRow> {
        self.rows_on(&or_wildcard(
            Vec::from_iter(self.conditions.hosts.iter()).join(","),
        ))
    }

    /// The rows with this text in place of the hosts.
    pub(super) fn rows_on(&self, host: &str) -> Vec<RouteRow> {
        let conditions = &self.conditions;
        let methods: Vec<_> = conditions.methods.iter().map(Method::as_str).collect();
        let headers = conditions.headers.iter();
        let headers = headers.map(|(name, _)| format!("header {name}"));

        let cookies = conditions.cookies.keys();
        let cookies = cookies.map(|name| format!("cookie {name}"));
        let networks = self
            .networks
            .restricts()
            .then(|| "client address".to_owned());
        let common = RouteRow {
            methods: or_wildcard(methods.join(",")),
            host: host.to_owned(),
            path: self.path.as_str().to_owned(),
            conditions: headers
                .chain(cookies)
                .chain(networks)
                .collect::<Vec<_>>()
                .join(", "),
            ..RouteRow::default()
        };

        let mut targets: Vec<(String, String)> = match &self.target {
            Target::Services(services) => services.iter().map(describe).collect(),
            Target::Url(servers) => {
                let row = |url| (format!("{url}{}", self.base_path), "1".to_owned());
                servers.urls.iter().map(row).collect()
            }
            Target::Folder(folder) => {
                vec![(format!("folder {}", folder.path.display()), String::new())]
            }
            Target::Reply(Reply::Redirect(location, _)) => {
                vec![(format!("redirect {}", location.text), String::new())]
            }
            Target::Reply(Reply::Text(status, _)) => {
                vec![(format!("status {}", status.as_u16()), String::new())]
            }
            Target::Grpc(grpc) => {
                let target = format!("{} {}", grpc.service, grpc.method);
                vec![(target, "1".to_owned())]
            }
            Target::Annotated(service) => {
                vec![(
                    format!("{service} (annotated gRPC methods)"),
                    "1".to_owned(),
                )]
            }
        };

        if self.is_single_writer {
            for (target, _) in &mut targets {
                target.push_str(" (single writer)");
            }
        }

        let mirror = self.mirror.iter();
        targets.extend(mirror.map(|mirror| (mirror.to_string(), "copy".to_owned())));

        let row = |(target, weight)| RouteRow {
            target,
            weight,
            ..common.clone()
        };
        targets.into_iter().map(row).collect()
    }
}

/// The text, or `*` if it is empty.
fn or_wildcard(text: String) -> String {
    match text.as_str() {
        "" => "*".to_owned(),
        _ => text,
    }
}

/// The name of a service with its version and labels, and its weight.
fn describe(service: &WeightedService) -> (String, String) {
    let mut target = service.name.to_string();
    if let Some(version) = &service.selector.version {
        target.push_str(&format!(" version={version}"));
    }
    for (name, value) in &service.selector.labels {
        target.push_str(&format!(" {name}={value}"));
    }
    (target, service.weight.to_string())
}
