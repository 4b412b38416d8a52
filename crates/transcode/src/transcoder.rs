//! [`Transcoder`]: calls gRPC methods with JSON.

use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use arc_swap::ArcSwap;
use axum::{
    body::Body,
    response::{IntoResponse, Response},
};
use catena_app::{App, balanced_transport, module::built_in};
use catena_middleware::{
    Outbound, RequestContext,
    error::{Error, Result, reasons},
    protocol::is_websocket,
};
use catena_registry::channel::Channel;
use http::{HeaderMap, HeaderValue, Request, header};

use super::{
    AnnotatedMatch, CallRules, DescriptorSets, GrpcMethod, UNKNOWN_METHOD, binding::Binding,
    schema::methods::Methods, transcoded_service::TranscodedService,
};

/// Calls gRPC methods with JSON. Clones share the cached methods.
#[derive(Clone)]
pub struct Transcoder {
    shared: Arc<Shared>,
}

struct Shared {
    app: App,
    /// The services that were called, by name. Their number is limited, because clients can only
    /// call services that a route names.
    upstreams: ArcSwap<HashMap<String, Arc<TranscodedService>>>,
    /// The same for routes with [`CallRules::assumes_grpc`].
    assumed_upstreams: ArcSwap<HashMap<String, Arc<TranscodedService>>>,
    /// The same for the methods of built-in services whose names a team can use too.
    built_in_upstreams: ArcSwap<HashMap<String, Arc<TranscodedService>>>,
    descriptor_sets: ArcSwap<DescriptorSets>,
}

impl Transcoder {
    /// Creates a transcoder that finds the services in the registry.
    pub fn new(app: &App) -> Self {
        Self {
            shared: Arc::new(Shared {
                app: app.clone(),
                upstreams: ArcSwap::default(),
                assumed_upstreams: ArcSwap::default(),
                built_in_upstreams: ArcSwap::default(),
                descriptor_sets: ArcSwap::default(),
            }),
        }
    }

    /// Uses these descriptor sets in place of reflection, from the next request on.
    pub fn set_descriptor_sets(&self, sets: &DescriptorSets) {
        self.shared.descriptor_sets.store(Arc::new(sets.clone()));
    }

    /// Calls a method with the fields in the body, the query and the path. `parameters` are the
    /// decoded parameters of the path.
    pub async fn call(
        &self,
        target: &GrpcMethod,
        parameters: &[(String, String)],
        mut request: Request<Body>,
    ) -> Result<Response> {
        pass_on_authorization(request.headers());
        let GrpcMethod { service, method } = target;
        let upstream = self.upstream(service, Some(method), &request)?;
        let mut methods = self.methods(service, &upstream).await?;
        if methods.get(method).is_none() {
            methods = self.read_methods_again(service, &upstream).await?;
        }

        let binding = methods.get(method).ok_or_else(|| {
            let cause = format!(
                "{service} has no method {method:?}, \
                 or has neither gRPC reflection nor a descriptor set"
            );
            Error::of(&UNKNOWN_METHOD).with_source(cause)
        })?;
        self.check_access(binding, &mut request).await?;
        upstream.call(binding, parameters, request).await
    }

    /// Calls the method of a service whose annotation `google.api.http` matches the request.
    pub async fn call_annotated(
        &self,
        service: &str,
        mut request: Request<Body>,
    ) -> Result<Response> {
        pass_on_authorization(request.headers());
        let upstream = self.upstream(service, None, &request)?;
        let (http_method, path) = (request.method(), request.uri().path());
        let is_websocket = is_websocket(request.headers());

        let cached = self.methods(service, &upstream).await?;
        let current;
        let (route, parameters) = match cached.find_route(http_method, path, is_websocket) {
            Some(found) => found,
            None => {
                current = self.read_methods_again(service, &upstream).await?;
                match current.find_route(http_method, path, is_websocket) {
                    Some(found) => found,
                    None => return Ok(refuse(&current.http_methods(path))),
                }
            }
        };

        if let Some(context) = RequestContext::current() {
            context.set_route(route.label.clone());
        }
        self.check_access(&route.binding, &mut request).await?;
        upstream.call(&route.binding, &parameters, request).await
    }

    /// The middleware has applied the access rules for the path of the request, but not for the method.
    async fn check_access(&self, binding: &Binding, request: &mut Request<Body>) -> Result<()> {
        let Some(authenticator) = self.shared.app.authenticator() else {
            return Ok(());
        };
        let path = binding.path.path();
        authenticator.check_grpc_method(path, request).await
    }

    /// Responds to a request for a path that a built-in service has declared.
    #[doc(hidden)]
    pub async fn call_built_in(
        &self,
        found: AnnotatedMatch,
        request: Request<Body>,
    ) -> Result<Response> {
        let route = match found {
            AnnotatedMatch::Route(route) => route,
            AnnotatedMatch::OtherMethods(routes) => {
                let allowed = routes.iter().map(|route| route.rule.http_method.as_str());
                return Ok(refuse(&allowed.collect::<Vec<_>>()));
            }
        };
        pass_on_authorization(request.headers());
        let parameters = route.rule.path.parameters(request.uri().path());
        let parameters = parameters.ok_or_else(|| Error::of(&reasons::ROUTE_NOT_FOUND))?;
        let method = route.binding.path.path();
        let upstream = self.upstream(&route.service, Some(method), &request)?;
        upstream.call(&route.binding, &parameters, request).await
    }

    /// Returns the methods of a service: those in its descriptor set if it has one, otherwise those
    /// in the cache, which are read by reflection.
    async fn methods(&self, service: &str, upstream: &TranscodedService) -> Result<Arc<Methods>> {
        match self.methods_in_descriptor_set(service) {
            Some(methods) => Ok(methods),
            None => upstream.methods.get().await,
        }
    }

    /// Like [`methods`](Self::methods), but reads the methods again if the cache is a few seconds
    /// old.
    async fn read_methods_again(
        &self,
        service: &str,
        upstream: &TranscodedService,
    ) -> Result<Arc<Methods>> {
        match self.methods_in_descriptor_set(service) {
            Some(methods) => Ok(methods),
            None => Box::pin(upstream.methods.refresh()).await,
        }
    }

    fn methods_in_descriptor_set(&self, service: &str) -> Option<Arc<Methods>> {
        self.shared.descriptor_sets.load().get(service)
    }

    fn upstream(
        &self,
        service: &str,
        method: Option<&str>,
        request: &Request<Body>,
    ) -> Result<Arc<TranscodedService>> {
        let shared = &*self.shared;
        let app = &shared.app;
        let is_built_in = method.is_some_and(|method| built_in::takes_method(service, method));
        let (upstreams, open): (_, fn(&App, &str) -> _) =
            if CallRules::of(request.extensions()).assumes_grpc {
                (&shared.assumed_upstreams, App::assumed_channel)
            } else if is_built_in {
                (&shared.built_in_upstreams, App::built_in_channel)
            } else {
                (&shared.upstreams, App::channel)
            };
        if let Some(upstream) = upstreams.load().get(service) {
            return Ok(upstream.clone());
        }

        let channel = open(app, service).map_err(Error::internal)?;
        let transport = balanced_transport(channel.clone(), &Outbound::without_limit());
        let instances = move || hash_instances(&channel);
        // The clients of a built-in service resume their streams at another gateway.
        let closing = if is_built_in {
            app.closing()
        } else {
            app.stop_deadline()
        };
        let upstream = TranscodedService::new(service, transport, instances, closing);
        let upstream = Arc::new(upstream);
        // If several requests get here at once, the last service stays. All share the channel.
        upstreams.rcu(|known| {
            let mut all = HashMap::clone(known);
            all.insert(service.to_owned(), upstream.clone());
            all
        });
        Ok(upstream)
    }
}

/// Adds the `Authorization` header of the current request to its calls. If the gateway has not
/// verified the header, the service may do so.
fn pass_on_authorization(headers: &HeaderMap) {
    if let Some(value) = headers.get(header::AUTHORIZATION)
        && let Some(context) = RequestContext::current()
    {
        // This changes nothing if the gateway has verified the header.
        context.set_authorization(value.clone());
    }
}

fn hash_instances(channel: &Channel) -> u64 {
    let mut hasher = DefaultHasher::new();
    for instance in channel.instances() {
        instance.key.hash(&mut hasher);
    }
    hasher.finish()
}

/// The response to a request that no annotation matches. `allowed` are the HTTP methods of its
/// path.
fn refuse(allowed: &[&str]) -> Response {
    if allowed.is_empty() {
        return Error::of(&reasons::ROUTE_NOT_FOUND).into_response();
    }
    let mut response = Error::of(&reasons::METHOD_NOT_ALLOWED).into_response();
    if let Ok(allowed) = HeaderValue::try_from(allowed.join(", ")) {
        response.headers_mut().insert(header::ALLOW, allowed);
    }
    response
}
