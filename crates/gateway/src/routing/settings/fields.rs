//! Turns the keys of one route into its settings, and refuses those that contradict each other.

use std::{num::NonZeroU64, sync::Arc, time::Duration};

use catena_middleware::path::{Methods, RuleCheck};
use catena_registry::Scheme;
use catena_transcode::{CallRules, GrpcMethod};
use http::{HeaderName, StatusCode};
use serde::{Deserialize, Deserializer, de::Error};

use super::{
    Forwarding, RouteSettings, Template,
    auth_request::AuthRequestSetting,
    calls::{Conventions, UnknownFields},
    conditions::{Conditions, Host},
    header_changes::{HeaderFields, is_unlikely_condition},
    keys::Fields,
    networks::Networks,
    rewrite::Rewrite,
    servers::Urls,
    target::{GrpcTarget, Target, WeightedService},
    template::{PLACEHOLDERS, has_nginx_variable},
};
use crate::{
    endpoints::RESERVED_PATHS,
    invalid::table,
    parsed::{Parsed, invalid},
    routing::{
        files::{Folder, relative_path},
        forward::headers::is_reserved,
        reply::Reply,
        single_writer,
    },
};

/// What answers the requests of a route.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TargetKind {
    Grpc,
    Service,
    Url,
    Folder,
    Redirect,
    Status,
}

impl TargetKind {
    /// The key that selects this target.
    fn key(self) -> &'static str {
        match self {
            Self::Grpc => "grpc",
            Self::Service => "service",
            Self::Url => "url",
            Self::Folder => "folder",
            Self::Redirect => "redirect",
            Self::Status => "status",
        }
    }
}

/// An option of a route, and the targets that it applies to.
struct RouteOption {
    key: &'static str,
    is_set: bool,
    targets: &'static [TargetKind],
}

impl RouteOption {
    fn new<T>(key: &'static str, value: &Option<T>, targets: &'static [TargetKind]) -> Self {
        Self {
            key,
            is_set: value.is_some(),
            targets,
        }
    }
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

    /// Refuses the settings that would have no effect.
    fn refuse_unused<E: Error>(&self) -> Result<(), E> {
        if self.trust.is_some() && !self.url.as_ref().is_some_and(Urls::has_https) {
            return Err(invalid(
                "`trust` only with a `url` that starts with https://",
            ));
        }
        if self.grpc.is_none() && (self.from_token.is_some() || self.unknown_fields.is_some()) {
            return Err(invalid(
                "`from-token` and `unknown-fields` only with `grpc`",
            ));
        }
        if self.grpc.is_none() && (self.conventions.is_some() || self.envelope.is_some()) {
            return Err(invalid("`conventions` and `envelope` only with `grpc`"));
        }
        if self.grpc.is_some() && self.protocol() == Some(Scheme::Http) {
            return Err(invalid("no `protocol: http` together with `grpc`"));
        }
        if self.grpc.is_some() && (self.rewrite.is_some() || self.mirror.is_some()) {
            return Err(invalid("no `rewrite` and no `mirror` together with `grpc`"));
        }
        if self.grpc.is_some()
            && self
                .request_headers
                .as_ref()
                .is_some_and(HeaderFields::adds_other_than_metadata)
        {
            return Err(invalid(
                "`request-headers` named grpc-metadata-… together with `grpc`",
            ));
        }

        let Some(target) = self.target_kind() else {
            return Ok(());
        };
        if let AuthRequestSetting::On(request) = &self.auth_request
            && target == TargetKind::Grpc
            && !request
                .headers
                .iter()
                .all(|name| name.as_str().starts_with("grpc-metadata-"))
        {
            return Err(invalid(
                "`auth-request.headers` named grpc-metadata-… together with `grpc`",
            ));
        }

        match self.unused_option(target) {
            Some(key) => Err(invalid(&format!(
                "no `{key}` together with `{}`",
                target.key()
            ))),
            None => Ok(()),
        }
    }

    /// The first target that is set. `grpc` goes with a `service`, and `redirect` with a `status`.
    fn target_kind(&self) -> Option<TargetKind> {
        let has_service = self.service.is_some() || self.services.is_some();
        let kinds = [
            (TargetKind::Grpc, self.grpc.is_some()),
            (TargetKind::Service, has_service),
            (TargetKind::Url, self.url.is_some()),
            (TargetKind::Folder, self.folder.is_some()),
            (TargetKind::Redirect, self.redirect.is_some()),
            (TargetKind::Status, self.status.is_some()),
        ];
        kinds
            .into_iter()
            .find_map(|(kind, is_set)| is_set.then_some(kind))
    }

    /// The key of the first option that is set, but does not apply to `target`.
    ///
    /// The pattern names every field, so a new option compiles only once it has a place here.
    #[deny(unused_variables)]
    fn unused_option(&self, target: TargetKind) -> Option<&'static str> {
        use TargetKind::{Folder, Grpc, Redirect, Service, Status, Url};

        let Self {
            // Every target accepts these options.
            path: _,
            host: _,
            hosts: _,
            methods: _,
            headers: _,
            cookies: _,
            timeout: _,
            body_bytes_max: _,
            allow: _,
            deny: _,
            auth_request: _,
            pass_headers: _,
            response_headers: _,
            // `take_target` and `refuse_unused` have rules of their own for these.
            service: _,
            services: _,
            url: _,
            grpc: _,
            trust: _,
            // The others apply only to some targets.
            protocol,
            idempotent,
            from_token,
            unknown_fields,
            conventions,
            envelope,
            preserve_host,
            buffer_requests,
            decompress_requests,
            compress_responses,
            default_language,
            request_headers,
            single_writer,
            mirror,
            rewrite,
            folder,
            name,
            fallback,
            html_pages,
            redirect,
            status,
            body,
        } = self;

        let options = [
            RouteOption::new("protocol", protocol, &[Service, Grpc]),
            RouteOption::new("idempotent", idempotent, &[Service, Url, Grpc]),
            RouteOption::new("from-token", from_token, &[Grpc]),
            RouteOption::new("unknown-fields", unknown_fields, &[Grpc]),
            RouteOption::new("conventions", conventions, &[Grpc]),
            RouteOption::new("envelope", envelope, &[Grpc]),
            RouteOption::new("preserve-host", preserve_host, &[Service, Url]),
            RouteOption::new("buffer-requests", buffer_requests, &[Service, Url]),
            RouteOption::new("decompress-requests", decompress_requests, &[Service, Url]),
            RouteOption::new(
                "compress-responses",
                compress_responses,
                &[Service, Url, Folder],
            ),
            RouteOption::new("default-language", default_language, &[Service, Url]),
            RouteOption::new("request-headers", request_headers, &[Service, Url, Grpc]),
            RouteOption::new("single-writer", single_writer, &[Service, Url, Grpc]),
            RouteOption::new("mirror", mirror, &[Service, Url]),
            RouteOption::new("rewrite", rewrite, &[Service, Url, Folder]),
            RouteOption::new("folder", folder, &[Folder]),
            RouteOption::new("fallback", fallback, &[Folder]),
            RouteOption::new("html-pages", html_pages, &[Folder]),
            RouteOption::new("name", name, &[Url]),
            RouteOption::new("redirect", redirect, &[Redirect]),
            RouteOption::new("status", status, &[Redirect, Status]),
            RouteOption::new("body", body, &[Status]),
        ];
        options
            .into_iter()
            .find(|option| option.is_set && !option.targets.contains(&target))
            .map(|option| option.key)
    }

    fn take_target<E: Error>(&mut self) -> Result<Target, E> {
        let service = self.service.take().map(|Parsed(service)| service);
        let grpc = self.grpc.take().map(|Parsed(grpc)| grpc);
        match (service, self.services.take(), self.url.take(), grpc) {
            (Some(service), None, None, None) => {
                Ok(Target::Services(vec![WeightedService::new(service)]))
            }
            (None, Some(services), None, None) => {
                match services.iter().any(|service| service.weight > 0) {
                    true => Ok(Target::Services(services)),
                    false => Err(invalid("`services` with at least one weight above 0")),
                }
            }
            (None, None, Some(urls), None) => {
                let name = self.name.take().map(|Parsed(name)| name);
                Ok(Target::Url(urls.into_servers(self.trust.take(), name)))
            }
            (Some(service), None, None, Some(GrpcTarget::Method(method))) => {
                let service = service.as_str().to_owned();
                Ok(Target::Grpc(GrpcMethod { service, method }))
            }
            (Some(service), None, None, Some(GrpcTarget::Annotated)) => {
                Ok(Target::Annotated(service))
            }
            (None, None, None, None) if self.folder.is_some() => self.folder().map(Target::Folder),
            (None, None, None, None) if self.redirect.is_some() || self.status.is_some() => {
                self.reply().map(Target::Reply)
            }
            _ => Err(invalid(
                "either `service`, `services` or `url`, and `grpc` only with `service`; or else \
                 `folder`, `redirect` or `status`",
            )),
        }
    }

    fn folder<E: Error>(&self) -> Result<Folder, E> {
        let path = self.folder.as_deref().unwrap_or_default().trim();
        if path.is_empty() || path.contains(['{', '$']) {
            return Err(invalid(
                "a `folder` without placeholders, such as /srv/www/shop",
            ));
        }

        let fallback = self.fallback.as_deref().map(|text| {
            let file = relative_path(text.trim())
                .filter(|file| file.extension().is_some() && !text.contains(['{', '$']));
            file.ok_or_else(|| {
                invalid("a `fallback` with one file of the folder, such as /index.html")
            })
        });
        Ok(Folder {
            path: path.into(),
            fallback: fallback.transpose()?,
            has_html_pages: self.html_pages.unwrap_or(self.fallback.is_none()),
        })
    }

    fn reply<E: Error>(&self) -> Result<Reply, E> {
        let status = self.status.and_then(|code| StatusCode::from_u16(code).ok());
        let Some(redirect) = &self.redirect else {
            let body = self.body.clone().unwrap_or_default();
            return match status.filter(|status| matches!(status.as_u16(), 200..300 | 400..600)) {
                Some(StatusCode::NO_CONTENT) if !body.is_empty() => {
                    Err(invalid("no `body` with the `status` 204"))
                }
                Some(status) => Ok(Reply::Text(status, body.into())),
                None => Err(invalid(
                    "a `status` from 200 to 599, and `redirect` with those from 300 to 399",
                )),
            };
        };

        if !matches!(self.status, None | Some(301..=303 | 307 | 308)) {
            return Err(invalid(
                "the `status` 301, 302, 303, 307 or 308 together with `redirect`",
            ));
        }

        let Parsed(path) = &self.path;
        let template =
            Template::parse(redirect.trim(), path).filter(|_| !has_nginx_variable(redirect));
        let template =
            template.ok_or_else(|| invalid(&format!("a `redirect` with {PLACEHOLDERS}")))?;
        match template.is_location(path) {
            true => Ok(Reply::Redirect(template, status)),
            false => Err(invalid(
                "a percent-encoded `redirect` such as /new/{id} or https://example.com{path}, \
                 with no parameter in its host",
            )),
        }
    }

    /// Finds the settings that cannot work as they are meant.
    fn check(
        &self,
        methods: &Methods,
        rewrite: Option<&Rewrite>,
        headers: &[(HeaderName, String)],
    ) -> RuleCheck {
        let Parsed(path) = &self.path;
        let mut check = RuleCheck::new(path, methods);
        if RESERVED_PATHS.contains(&path.as_str()) {
            let message = "the gateway answers this path itself: choose another `path`, and set \
                `rewrite` to this one";
            check.warn("path", message);
        }
        if let Some(message) = rewrite.and_then(Rewrite::warning) {
            check.warn("rewrite", message);
        }

        let mut passed = self.pass_headers.0.iter().map(HeaderName::as_str);
        if passed.any(is_reserved) {
            let message = "no client can send x-user-…, x-original-url or x-rewrite-url: remove it \
                from this list";
            check.warn("pass-headers", message);
        }

        if headers
            .iter()
            .any(|(name, value)| is_unlikely_condition(name, value))
        {
            let message = "this is a condition that requests must meet: to set a header, write \
                `response-headers: { set: … }` or `request-headers: { set: … }`";
            check.warn("headers", message);
        }

        for (key, changes) in [
            ("request-headers", &self.request_headers),
            ("response-headers", &self.response_headers),
        ] {
            if changes
                .as_ref()
                .is_some_and(HeaderFields::has_nginx_variable)
            {
                let message = "a variable of nginx is sent as it is: headers of requests can have \
                    {client}, {host}, {scheme} and {path}";
                check.warn(key, message);
            }
        }
        check
    }

    fn protocol(&self) -> Option<Scheme> {
        self.protocol.as_ref().map(|Parsed(protocol)| *protocol)
    }

    fn call_rules(&self) -> Option<Arc<CallRules>> {
        let follows_gin = matches!(self.conventions, Some(Parsed(Conventions::Gin)));
        let rules = CallRules {
            follows_gin,
            omits_envelope: !self.envelope.unwrap_or(!follows_gin),
            claims: self.from_token.clone().unwrap_or_default(),
            refuses_unknown_fields: matches!(
                self.unknown_fields,
                Some(Parsed(UnknownFields::Refuse))
            ),
            assumes_grpc: self.protocol() == Some(Scheme::Grpc),
        };
        (rules != CallRules::default()).then(|| Arc::new(rules))
    }

    fn forwarding(&self) -> Forwarding {
        let default = Forwarding::default();
        Forwarding {
            preserve_host: self.preserve_host.unwrap_or(default.preserve_host),
            buffer_requests: self.buffer_requests.unwrap_or(default.buffer_requests),
            decompress_requests: self
                .decompress_requests
                .unwrap_or(default.decompress_requests),
            compress_responses: self
                .compress_responses
                .unwrap_or(default.compress_responses),
            default_language: self.default_language.unwrap_or(default.default_language),
        }
    }
}

impl<'de> Deserialize<'de> for RouteSettings {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut fields: Fields = table(from, "a table with a `path` and a `service`")?;
        fields.refuse_unused()?;

        let (forwarding, timeout) = (fields.forwarding(), fields.timeout()?);
        let protocol = fields.protocol();
        let call_rules = fields.call_rules();
        let base_path = fields.url.as_ref().map(|urls| urls.path.clone());
        let target = fields.take_target()?;
        let Parsed(path) = &fields.path;
        let rewrite = fields
            .rewrite
            .take()
            .map(|Parsed(rewrite)| rewrite.with_aliases_of(path));

        if rewrite
            .as_ref()
            .is_some_and(|rewrite| !rewrite.is_valid_for(path))
        {
            return Err(invalid(
                "a `rewrite` that uses only the parameters in `path`",
            ));
        }

        let headers = fields.headers.clone().into_iter();
        let headers = headers.map(|(name, value)| Some((HeaderName::try_from(name).ok()?, value)));
        let Some(mut headers) = headers.collect::<Option<Vec<_>>>() else {
            return Err(invalid("`headers` with the names of HTTP headers"));
        };

        // The settings are sorted by the names as written. In lower case, their order can differ.
        headers.sort_by(|(a, _), (b, _)| a.as_str().cmp(b.as_str()));
        let Some(methods) = Methods::parse(&fields.methods) else {
            return Err(invalid("`methods` with HTTP methods such as GET"));
        };

        let check = fields.check(&methods, rewrite.as_ref(), &headers);
        let hosts = fields
            .host
            .unwrap_or_default()
            .0
            .into_iter()
            .chain(fields.hosts.0);

        Ok(Self {
            position: 0,
            place: String::new(),
            check,
            path: path.clone(),
            auth_request: fields.auth_request,
            passed_headers: fields.pass_headers.0,
            networks: Networks {
                allow: fields.allow.0,
                deny: fields.deny.0,
            },
            request_headers: fields
                .request_headers
                .map(|changes| changes.for_requests(path))
                .transpose()?,
            response_headers: fields
                .response_headers
                .map(|changes| changes.for_responses(path))
                .transpose()?,
            conditions: Conditions {
                hosts: hosts.map(|Host(host)| host).collect(),
                methods: methods.into_list(),
                headers,
                cookies: fields.cookies,
            },
            target,
            protocol,
            idempotent: fields.idempotent.unwrap_or_default(),
            call_rules,
            mirror: fields.mirror.map(|Parsed(mirror)| mirror),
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
