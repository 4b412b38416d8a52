//! [`RouteSettings`]: the settings of one route.

use std::{collections::BTreeMap, num::NonZeroU64, time::Duration};

use catena_middleware::{
    chain::RouteRules,
    path::{Methods, PathPattern, RuleCheck},
};
use catena_registry::ServiceName;
use catena_transcode::GrpcMethod;
use catena_util::de::quantity;
use http::HeaderName;
use serde::{Deserialize, Deserializer, de::Error};

use super::{
    conditions::{Conditions, Host},
    parsed::{Parsed, invalid},
    rewrite::Rewrite,
    servers::{Servers, Trust, Urls},
    target::{GrpcTarget, Target, WeightedService},
};
use crate::{
    invalid::{method_names, table},
    routing::{RESERVED_PATHS, single_writer},
};

/// The settings of one route.
#[derive(Clone, Debug)]
pub struct RouteSettings {
    pub(in crate::routing) path: PathPattern,
    pub(in crate::routing) conditions: Conditions,
    pub(in crate::routing) target: Target,
    /// A service that gets a copy of each request.
    pub(in crate::routing) mirror: Option<ServiceName>,
    pub(in crate::routing) rewrite: Option<Rewrite>,
    /// The path in `url`, without a trailing slash. It is put before the path of each request.
    pub(in crate::routing) base_path: String,
    pub(in crate::routing) forwarding: Forwarding,
    pub(in crate::routing) timeout: Option<Duration>,
    pub(in crate::routing) body_bytes_max: Option<u64>,
    /// Whether only the writing region serves the route. It then has a `timeout`.
    pub(in crate::routing) is_single_writer: bool,
    /// Whether the settings say `single-writer: false`.
    allows_all_writers: bool,
    pub(super) check: RuleCheck,
}

impl RouteSettings {
    /// The rules that the middleware applies to the requests of the route.
    pub(crate) fn rules(&self) -> RouteRules {
        RouteRules {
            timeout: self.timeout,
            body_bytes_max: self.body_bytes_max,
            is_for_host: self.conditions.host.is_some(),
            is_forwarded: matches!(self.target, Target::Services(_) | Target::Url(_)),
        }
    }

    /// The method that `grpc` names, as `package.Service/Method`.
    pub(crate) fn grpc_method(&self) -> Option<&str> {
        match &self.target {
            Target::Grpc(grpc) => Some(&grpc.method),
            Target::Services(_) | Target::Url(_) | Target::Annotated(_) => None,
        }
    }

    /// Whether this route passes writes on to the target of a route with a single writer, in all regions.
    pub(super) fn bypasses(&self, other: &Self) -> bool {
        let methods = &self.conditions.methods;
        other.is_single_writer
            && !self.is_single_writer
            && !self.allows_all_writers
            && (methods.is_empty() || methods.iter().any(|it| !it.is_safe()))
            && self.target.overlaps(&other.target)
    }

    /// The route that passes the same requests on to the gateways of another region, unchanged.
    pub(in crate::routing) fn to_gateways(&self, gateways: Servers) -> Self {
        Self {
            target: Target::Url(gateways),
            mirror: None,
            rewrite: None,
            base_path: String::new(),
            forwarding: Forwarding {
                preserve_host: true,
                ..self.forwarding
            },
            ..self.clone()
        }
    }
}

/// The optional changes to the requests and responses of a route.
#[derive(Clone, Copy, Debug)]
pub(in crate::routing) struct Forwarding {
    /// Whether the service gets the `Host` of the client, in place of its own address.
    pub(in crate::routing) preserve_host: bool,
    pub(in crate::routing) decompress_requests: bool,
    pub(in crate::routing) compress_responses: bool,
    /// Whether requests without `Accept-Language` get the language of the gateway.
    pub(in crate::routing) default_language: bool,
}

impl Default for Forwarding {
    fn default() -> Self {
        Self {
            preserve_host: false,
            decompress_requests: true,
            compress_responses: true,
            default_language: true,
        }
    }
}

/// The settings as they are written.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
struct Fields {
    path: Parsed<PathPattern>,
    host: Option<Parsed<Host>>,
    #[serde(default, deserialize_with = "method_names")]
    methods: Vec<String>,
    #[serde(default)]
    headers: BTreeMap<String, String>,
    #[serde(default)]
    cookies: BTreeMap<String, String>,
    service: Option<Parsed<ServiceName>>,
    #[serde(default, deserialize_with = "super::target::services")]
    services: Option<Vec<WeightedService>>,
    url: Option<Urls>,
    trust: Option<Trust>,
    grpc: Option<Parsed<GrpcTarget>>,
    mirror: Option<Parsed<ServiceName>>,
    rewrite: Option<Parsed<Rewrite>>,
    timeout: Option<Parsed<Duration>>,
    #[serde(default, deserialize_with = "byte_count")]
    body_bytes_max: Option<NonZeroU64>,
    preserve_host: Option<bool>,
    decompress_requests: Option<bool>,
    compress_responses: Option<bool>,
    default_language: Option<bool>,
    single_writer: Option<bool>,
}

impl Fields {
    fn timeout<E: Error>(&self) -> Result<Option<Duration>, E> {
        match self.timeout.as_ref().map(|Parsed(timeout)| *timeout) {
            timeout if self.single_writer != Some(true) => Ok(timeout),
            Some(timeout) if timeout > single_writer::TIMEOUT_MAX => Err(invalid(&format!(
                "a `timeout` of at most {:?} together with `single-writer`",
                single_writer::TIMEOUT_MAX
            ))),
            timeout => Ok(timeout.or(Some(single_writer::TIMEOUT_DEFAULT))),
        }
    }

    fn forwarding<E: Error>(&self) -> Result<Forwarding, E> {
        let switches = [
            ("preserve-host", self.preserve_host),
            ("decompress-requests", self.decompress_requests),
            ("compress-responses", self.compress_responses),
            ("default-language", self.default_language),
        ];
        if self.grpc.is_some()
            && let Some((name, _)) = switches.iter().find(|(_, value)| value.is_some())
        {
            return Err(invalid(&format!("no `{name}` together with `grpc`")));
        }
        let default = Forwarding::default();
        Ok(Forwarding {
            preserve_host: self.preserve_host.unwrap_or(default.preserve_host),
            decompress_requests: self
                .decompress_requests
                .unwrap_or(default.decompress_requests),
            compress_responses: self
                .compress_responses
                .unwrap_or(default.compress_responses),
            default_language: self.default_language.unwrap_or(default.default_language),
        })
    }
}

fn byte_count<'de, D: Deserializer<'de>>(from: D) -> Result<Option<NonZeroU64>, D::Error> {
    let parse = |text: &str| NonZeroU64::new(catena_text::bytes(text).ok()?);
    quantity(from, parse, "a number of bytes above 0, such as 1MiB")
}

/// Finds the settings of a route that cannot work.
fn check(path: &PathPattern, methods: &Methods, rewrite: Option<&Rewrite>) -> RuleCheck {
    let mut check = RuleCheck::new(path, methods);
    if RESERVED_PATHS.contains(&path.as_str()) {
        let message = "the gateway answers this path itself: choose another `path`, and set `rewrite` to this one";
        check.warn("path", message);
    }
    if let Some(message) = rewrite.and_then(Rewrite::warning) {
        check.warn("rewrite", message);
    }
    check
}

impl<'de> Deserialize<'de> for RouteSettings {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let fields: Fields = table(from, "a table with a `path` and a `service`")?;
        let (forwarding, timeout) = (fields.forwarding()?, fields.timeout()?);
        if fields.trust.is_some() && !fields.url.as_ref().is_some_and(Urls::has_https) {
            return Err(invalid(
                "`trust` only with a `url` that starts with https://",
            ));
        }
        let base_path = fields.url.as_ref().map(|urls| urls.path.clone());
        let Parsed(path) = fields.path;
        let rewrite = fields
            .rewrite
            .map(|Parsed(rewrite)| rewrite.with_aliases_of(&path));
        if rewrite
            .as_ref()
            .is_some_and(|rewrite| !rewrite.is_valid_for(&path))
        {
            return Err(invalid(
                "a `rewrite` that uses only the parameters in `path`",
            ));
        }
        let mirror = fields.mirror.map(|Parsed(mirror)| mirror);
        let target = match (fields.service, fields.services, fields.url, fields.grpc) {
            (Some(Parsed(service)), None, None, None) => {
                Target::Services(vec![WeightedService::new(service)])
            }
            (None, Some(services), None, None) => {
                if services.iter().all(|service| service.weight == 0) {
                    return Err(invalid("`services` with at least one weight above 0"));
                }
                Target::Services(services)
            }
            (None, None, Some(urls), None) => Target::Url(urls.into_servers(fields.trust)),
            (Some(Parsed(service)), None, None, Some(Parsed(grpc))) => {
                if rewrite.is_some() || mirror.is_some() {
                    return Err(invalid("no `rewrite` and no `mirror` together with `grpc`"));
                }
                match grpc {
                    GrpcTarget::Method(method) => Target::Grpc(GrpcMethod {
                        service: service.as_str().to_owned(),
                        method,
                    }),
                    GrpcTarget::Annotated => Target::Annotated(service),
                }
            }
            _ => {
                return Err(invalid(
                    "either `service`, `services` or `url`, and `grpc` only with `service`",
                ));
            }
        };
        let headers = fields.headers.into_iter();
        let headers = headers.map(|(name, value)| Some((HeaderName::try_from(name).ok()?, value)));
        let Some(mut headers) = headers.collect::<Option<Vec<_>>>() else {
            return Err(invalid("`headers` with the names of HTTP headers"));
        };
        // The settings are sorted by the names as written. In lower case, their order can differ.
        headers.sort_by(|(a, _), (b, _)| a.as_str().cmp(b.as_str()));
        let Some(methods) = Methods::parse(&fields.methods) else {
            return Err(invalid("`methods` with HTTP methods such as GET"));
        };
        Ok(Self {
            check: check(&path, &methods, rewrite.as_ref()),
            path,
            conditions: Conditions {
                host: fields.host.map(|Parsed(Host(host))| host),
                methods: methods.into_list(),
                headers,
                cookies: fields.cookies,
            },
            target,
            mirror,
            rewrite,
            base_path: base_path.unwrap_or_default(),
            forwarding,
            timeout,
            is_single_writer: fields.single_writer == Some(true),
            allows_all_writers: fields.single_writer == Some(false),
            body_bytes_max: fields.body_bytes_max.map(NonZeroU64::get),
        })
    }
}
