//! [`RouteSettings`]: the settings of one route.

use std::{collections::BTreeMap, num::NonZeroU64, time::Duration};

use catena_middleware::path::{Methods, PathPattern, RuleCheck};
use catena_registry::ServiceName;
use http::HeaderName;
use serde::{Deserialize, Deserializer};

use super::{
    conditions::{Conditions, Host},
    parsed::{Parsed, invalid},
    rewrite::Rewrite,
    target::{BaseUrl, GrpcTarget, Target, WeightedService},
};
use crate::{
    invalid::{method_names, table, value},
    routing::RESERVED_PATHS,
    transcode::GrpcMethod,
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
    pub(in crate::routing) timeout: Option<Duration>,
    pub(in crate::routing) body_bytes_max: Option<u64>,
    pub(super) check: RuleCheck,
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
    services: Option<Vec<WeightedService>>,
    url: Option<Parsed<BaseUrl>>,
    grpc: Option<Parsed<GrpcTarget>>,
    mirror: Option<Parsed<ServiceName>>,
    rewrite: Option<Parsed<Rewrite>>,
    timeout: Option<Parsed<Duration>>,
    #[serde(default, deserialize_with = "byte_count")]
    body_bytes_max: Option<NonZeroU64>,
}

fn byte_count<'de, D: Deserializer<'de>>(from: D) -> Result<Option<NonZeroU64>, D::Error> {
    value(from, "a number of bytes above 0, such as 1048576")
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
            (None, None, Some(Parsed(url)), None) => Target::Url(url),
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
            timeout: fields.timeout.map(|Parsed(timeout)| timeout),
            body_bytes_max: fields.body_bytes_max.map(NonZeroU64::get),
        })
    }
}
