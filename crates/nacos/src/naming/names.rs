//! Namespaces, groups, service names and instance ids.
//!
//! | Nacos | here |
//! |---|---|
//! | `Orders` in `DEFAULT_GROUP` | the service `orders` |
//! | `Orders` in the group `SHOP` | the service `shop.orders` |
//! | `providers:demo.Greeter::` | the service `providers-demo.greeter-HASH` |
//! | the instance at `10.0.0.3:80` | the id `nacos-10.0.0.3-80`; over gRPC, `nacos2-10.0.0.3-80` |
//!
//! An instance has the client's spelling of its service in the label [`NAME_LABEL`]. Because of the
//! prefix of the id, clients cannot replace or deregister instances that registered in other ways.

use catena_app::instance_id;
use catena_config::{AppName, SHARED, is_valid_name};
use catena_middleware::error::Error;
use catena_registry::{Endpoint, Instance, Scheme, ServiceName};

use super::router::Naming;
use crate::{
    access::Rights,
    config::md5,
    error::Result,
    groups::DEFAULT_GROUP,
    params::{Params, refuse_second_name, refused},
};

/// Separates the group from the name of a service.
pub(super) const SEPARATOR: &str = "@@";

/// The label with `GROUP@@NAME`, as the client has written it.
pub(super) const NAME_LABEL: &str = "nacos.service";

/// The longest group and the longest name of a service, as in Nacos.
const GROUP_BYTES_MAX: usize = 128;
const NAME_BYTES_MAX: usize = 512;

/// The characters that stay of a name that the registry does not allow. With the hash, they fit into
/// a valid name.
const READABLE_CHARS_MAX: usize = 100;

/// The API of a request.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Api {
    /// Names that have the same name in the registry are one service, as in earlier releases.
    Http,
    /// Each spelling is a service of its own, as in Nacos.
    Grpc,
}

/// The service of a request.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Service {
    /// The namespace and the name in the registry.
    pub(crate) namespace: String,
    pub(crate) name: ServiceName,
    /// The group and the name, as the client has written them. Clients recognise responses by them.
    pub(super) group: String,
    pub(super) written_name: String,
    pub(super) api: Api,
}

impl Service {
    /// Parses `NAME`, or `GROUP@@NAME`, whose group takes precedence over `group`.
    pub(crate) fn parse(namespace: String, group: &str, text: &str, api: Api) -> Result<Self> {
        let (group, name) = text.split_once(SEPARATOR).unwrap_or((group, text));
        let group = or_default_group(group);
        let is_valid = |text: &str, bytes_max| {
            (1..=bytes_max).contains(&text.len())
                && !text.contains(SEPARATOR)
                && !text.contains(|c: char| c.is_whitespace() || c.is_control())
        };

        if !is_valid(group, GROUP_BYTES_MAX) || !is_valid(name, NAME_BYTES_MAX) {
            let message = format!(
                "the name of a service must have 1 to {NAME_BYTES_MAX} bytes, and its group up to \
                 {GROUP_BYTES_MAX}, without spaces and {SEPARATOR:?}"
            );
            return Err(Error::new(400, "BAD_NAME", message).into());
        }

        let mut mapped = group_prefix(group) + &name.to_ascii_lowercase();
        if !is_valid_name(&mapped) {
            mapped = with_hash(&mapped, &format!("{group}{SEPARATOR}{name}"));
        }

        Ok(Self {
            namespace,
            name: ServiceName::new(&mapped)?,
            group: group.to_owned(),
            written_name: name.to_owned(),
            api,
        })
    }

    /// `GROUP@@NAME`.
    pub(super) fn grouped_name(&self) -> String {
        format!("{}{SEPARATOR}{}", self.group, self.written_name)
    }

    /// An instance of the service, with default properties.
    pub(super) fn instance_at(&self, endpoint: Endpoint) -> Instance {
        let id = format!("nacos-{}", instance_id(&endpoint.address()));
        let mut instance = Instance::new(self.name.clone(), &id, vec![endpoint]);
        let labels = &mut instance.metadata;
        labels.insert(NAME_LABEL.to_owned(), self.grouped_name());
        instance
    }

    /// The id of an instance that a client registers over gRPC.
    ///
    /// It differs from the id over HTTP, where a change revokes the lease of the instance: over gRPC,
    /// instances share their lease. Nacos distinguishes instances at one address by their spelling of
    /// the service and by their cluster, so the id has a hash of these, unless they are the usual ones.
    pub(super) fn connected_id(&self, address: &str, cluster: Option<&str>) -> String {
        let id = format!("nacos2-{}", instance_id(address));
        let is_usual = self.group == DEFAULT_GROUP && self.written_name == self.name.as_str();
        if is_usual && cluster.is_none() && is_valid_name(&id) {
            return id;
        }
        let cluster = cluster.unwrap_or_default();
        with_hash(&id, &format!("{} {address} {cluster}", self.grouped_name()))
    }
}

/// A valid name that resembles `text`, and is unique to `original`. It must be the same in every
/// release.
pub(super) fn with_hash(text: &str, original: &str) -> String {
    let readable: String = instance_id(text).chars().take(READABLE_CHARS_MAX).collect();
    let hash = md5(original.as_bytes());
    let name = format!("{}-{}", readable.trim_matches(['-', '.']), &hash[..8]);
    name.trim_start_matches('-').to_owned()
}

/// The namespace of the registry for a namespace of Nacos. `public` is the gateway's namespace.
pub fn registry_namespace(public: &str, name: &str) -> Result<String> {
    if ["", "public", public]
        .iter()
        .any(|own| own.eq_ignore_ascii_case(name))
    {
        return Ok(public.to_owned());
    }
    // The same names are valid as for documents.
    AppName::new(name, SHARED)?;
    Ok(match is_valid_name(name) {
        true => name.to_owned(),
        false => with_hash(name, name),
    })
}

impl Naming {
    /// The namespace in the registry, if the request may use it.
    pub(crate) fn namespace(&self, name: &str, rights: &Rights) -> Result<String> {
        let namespace = registry_namespace(self.app.namespace(), name)?;
        refuse_second_name(self.app.namespace(), name, &namespace)?;
        rights.check_registry(&namespace)?;
        Ok(namespace)
    }

    /// The service of an HTTP request.
    pub(super) fn service(&self, params: &mut Params) -> Result<Service> {
        let (namespace, group) = self.group(params)?;
        Service::parse(
            namespace,
            &group,
            &params.take_required("serviceName")?,
            Api::Http,
        )
    }

    /// The namespace and the group of an HTTP request.
    pub(super) fn group(&self, params: &mut Params) -> Result<(String, String)> {
        let namespace = params.take_optional("namespaceId").unwrap_or_default();
        let group = params.take_optional("groupName").unwrap_or_default();
        Ok((self.namespace(&namespace, &params.rights)?, group))
    }
}

pub(super) fn or_default_group(group: &str) -> &str {
    match group {
        "" => DEFAULT_GROUP,
        group => group,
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
    let port = port.trim().parse::<u16>().ok();
    let port = port.ok_or_else(|| refused("port", "must be a number from 0 to 65535"))?;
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
            ("a b", DEFAULT_GROUP, None),
            ("A@@b@@c", DEFAULT_GROUP, None),
            (
                "providers:demo.Greeter::",
                "",
                Some("providers-demo.greeter-5b167248"),
            ),
            ("orders", "../x", Some("x.orders-88566851")),
            ("订单", "", Some("179b51f7")),
        ] {
            let service = Service::parse(String::new(), group, text, Api::Grpc);
            let name = service.ok().map(|service| service.name);
            assert_eq!(name.as_ref().map(ServiceName::as_str), expected, "{text}");
        }
    }

    #[test]
    fn namespaces_that_differ_in_case_stay_apart() {
        let of = |name| registry_namespace("prod", name).ok();
        for name in ["", "public", "PROD"] {
            assert_eq!(of(name).as_deref(), Some("prod"));
        }
        assert_eq!(of("dev").as_deref(), Some("dev"));
        assert!(of("Dev").is_some_and(|name| name.starts_with("dev-")));
        assert_eq!(of("a/b"), None);
    }

    #[test]
    fn spellings_of_a_host_give_one_endpoint() {
        for host in ["fd00::A", "[fd00::a]"] {
            let endpoint = endpoint(host, "80").ok().unwrap();
            assert_eq!(endpoint.address(), "[fd00::a]:80");
        }
    }
}
