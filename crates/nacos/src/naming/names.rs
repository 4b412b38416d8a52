//! Namespaces, groups, service names and instance ids.
//!
//! | Nacos | here |
//! |---|---|
//! | `Orders` in `DEFAULT_GROUP` | the service `orders` |
//! | `Orders` in the group `SHOP` | the service `shop.orders` |
//! | the instance at `10.0.0.3:80` | the id `nacos-10.0.0.3-80` |
//!
//! Because of the prefix of the id, clients cannot change instances that registered in other ways.

use catena_app::instance_id;
use catena_config::is_valid_name;
use catena_middleware::error::Error;
use catena_registry::{Endpoint, Instance, Scheme, ServiceName};

use super::router::Naming;
use crate::{
    error::Result,
    params::{DEFAULT_GROUP, Params, refused},
};

/// Separates the group from the name of a service.
const SEPARATOR: &str = "@@";

/// The service of a request.
pub(super) struct Service {
    /// The name in the registry.
    pub(super) name: ServiceName,
    /// The group, as the client has written it.
    pub(super) group: String,
    /// `GROUP@@NAME`, as the client has written it. Clients recognise responses by it.
    pub(super) grouped_name: String,
}

impl Service {
    /// Parses `NAME`, or `GROUP@@NAME`, whose group takes precedence over `group`.
    fn parse(text: &str, group: &str) -> Result<Self> {
        let (group, name) = text.split_once(SEPARATOR).unwrap_or((group, text));
        let mapped = group_prefix(group) + &name.to_ascii_lowercase();
        if !is_valid_name(&mapped) {
            let message = "the group and the name of a service must have 1 to 128 letters, digits, \
                           '-', '.' and '_' together, with a letter or digit first and last";
            return Err(Error::new(400, "BAD_NAME", message).into());
        }
        Ok(Self {
            name: ServiceName::new(&mapped)?,
            group: group.to_owned(),
            grouped_name: format!("{group}{SEPARATOR}{name}"),
        })
    }

    /// An instance of the service, with default properties.
    pub(super) fn instance_at(&self, endpoint: Endpoint) -> Instance {
        let id = format!("nacos-{}", instance_id(&endpoint.address()));
        Instance::new(self.name.clone(), &id, vec![endpoint])
    }
}

impl Naming {
    /// The service of a request.
    pub(super) fn service(&self, params: &mut Params) -> Result<Service> {
        let group = self.group(params)?;
        Service::parse(&params.take_required("serviceName")?, &group)
    }

    /// The group of a request. Fails if the request is for another namespace, in which the routes
    /// of this gateway would not find the instance.
    pub(super) fn group(&self, params: &mut Params) -> Result<String> {
        let own = &*self.namespace;
        if let Some(namespace) = params.take_optional("namespaceId")
            && !namespace.eq_ignore_ascii_case("public")
            && !namespace.eq_ignore_ascii_case(own)
        {
            let message = format!(
                "must be empty, \"public\" or {own:?}: for another namespace, start a gateway with \
                 that --namespace"
            );
            return Err(refused("namespaceId", &message));
        }
        let group = params.take_optional("groupName");
        Ok(group.unwrap_or_else(|| DEFAULT_GROUP.to_owned()))
    }
}

/// The common prefix of the names of a group's services.
pub(super) fn group_prefix(group: &str) -> String {
    match group.is_empty() || group.eq_ignore_ascii_case(DEFAULT_GROUP) {
        true => String::new(),
        false => format!("{}.", group.to_ascii_lowercase()),
    }
}

/// The endpoint in the parameters `ip` and `port`.
pub(super) fn take_endpoint(params: &mut Params) -> Result<Endpoint> {
    endpoint(&params.take_required("ip")?, &params.take_required("port")?)
}

/// Parses a host and a port. An IPv6 address may have brackets.
pub(super) fn endpoint(host: &str, port: &str) -> Result<Endpoint> {
    let port = port.trim().parse::<u16>().ok().filter(|port| *port != 0);
    let port = port.ok_or_else(|| refused("port", "must be a number from 1 to 65535"))?;
    let host = host.trim().to_ascii_lowercase();
    let address = match host.contains(':') && !host.starts_with('[') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    };
    Endpoint::at(Scheme::Http, &address)
        .map_err(|_invalid| refused("ip", "must be an IP address or a host name"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_is_a_prefix_of_the_name() {
        for (text, group, expected) in [
            ("Orders", DEFAULT_GROUP, Some("orders")),
            ("DEFAULT_GROUP@@orders", "SHOP", Some("orders")),
            ("SHOP@@Orders", DEFAULT_GROUP, Some("shop.orders")),
            ("orders", "SHOP_GROUP", Some("shop_group.orders")),
            ("SHOP@@", DEFAULT_GROUP, None),
            ("a/b", DEFAULT_GROUP, None),
            ("orders", "../x", None),
        ] {
            let name = Service::parse(text, group).ok().map(|service| service.name);
            assert_eq!(name.as_ref().map(ServiceName::as_str), expected, "{text}");
        }
    }

    #[test]
    fn spellings_of_a_host_give_one_endpoint() {
        for host in ["fd00::A", "[fd00::a]"] {
            let endpoint = endpoint(host, "80").ok().unwrap();
            assert_eq!(endpoint.address(), "[fd00::a]:80");
        }
    }
}
