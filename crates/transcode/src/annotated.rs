//! [`AnnotatedRoutes`]: the routes that built-in services declare with `google.api.http`.
//!
//! They need no configuration document and no reflection, because the descriptors are a part of the
//! program. An invalid annotation is therefore an error at the start.

use std::sync::Arc;

use catena_middleware::{path::PathTree, protocol::is_websocket};
use catena_registry::ServiceName;
use http::Request;
use prost_reflect::{DescriptorPool, MethodDescriptor};

use super::{
    binding::Binding,
    fields::resolve,
    schema::any_types::AnyTypes,
    schema::http_rule::{self, HttpRule, InvalidPath},
};

/// A route that an annotation declares.
#[derive(Debug)]
pub struct AnnotatedRoute {
    /// The name of the service in the registry.
    pub service: String,
    /// The annotation.
    pub rule: HttpRule,
    /// The gRPC method that is called.
    pub method: MethodDescriptor,
    /// How requests and responses are converted.
    pub binding: Arc<Binding>,
    /// The path, as it is shown in logs and metrics.
    pub label: Arc<str>,
}

/// The annotated routes of all services.
#[derive(Clone, Debug, Default)]
pub struct AnnotatedRoutes {
    /// In the order in which they were added.
    pub routes: Vec<Arc<AnnotatedRoute>>,
    paths: PathTree<Vec<Arc<AnnotatedRoute>>>,
}

/// What the annotations declare for the path of a request.
#[derive(Clone)]
pub enum AnnotatedMatch {
    /// The route for the request.
    Route(Arc<AnnotatedRoute>),
    /// The routes for other HTTP methods.
    OtherMethods(Vec<Arc<AnnotatedRoute>>),
}

/// Reads the routes that the annotations of gRPC services declare. `own_paths` are the paths of the
/// gateway's own routes, which no annotation may hide.
pub fn read(
    service: &str,
    descriptors: &[u8],
    grpc_services: &[&str],
    own_paths: &[&str],
) -> Result<Vec<AnnotatedRoute>, String> {
    // This pool has the files of `google/protobuf`.
    let mut pool = DescriptorPool::global();
    let decoded = pool.decode_file_descriptor_set(descriptors);
    decoded.map_err(|error| format!("invalid gRPC descriptors: {error}"))?;

    let types = Arc::new(AnyTypes::new(pool.clone()));
    let mut routes = Vec::new();
    for name in grpc_services {
        let found = pool.get_service_by_name(name);
        let found = found.ok_or_else(|| format!("the descriptors have no service {name}"))?;
        for method in found.methods() {
            for rule in http_rule::of_method(&method) {
                let rule =
                    rule.map_err(|InvalidPath(path)| format!("{path:?} is not a valid path"));
                let route = rule.and_then(|rule| {
                    AnnotatedRoute::new(service, rule, method.clone(), &types, own_paths)
                });
                let name = http_rule::method_name(&method);
                routes.push(route.map_err(|error| format!("the annotation of {name}: {error}"))?);
            }
        }
    }
    Ok(routes)
}

impl AnnotatedRoute {
    /// Fails if the rule names a field that does not exist, or would hide a route of the gateway.
    fn new(
        service: &str,
        rule: HttpRule,
        method: MethodDescriptor,
        types: &Arc<AnyTypes>,
        own_paths: &[&str],
    ) -> Result<Self, String> {
        let input = method.input();
        let is_missing = |name: &&str| resolve(&input, name).is_none();
        if let Some(field) = rule.path.field_names().find(is_missing) {
            return Err(format!("{} has no field {field:?}", input.full_name()));
        }

        let binding = Binding::of_rule(method.clone(), &rule, types.clone())?;
        if let Some(own) = own_paths
            .iter()
            .find(|own| rule.path.parameters(own).is_some())
        {
            return Err(format!("{} would hide the gateway's {own}", rule.path));
        }

        Ok(Self {
            service: service.to_owned(),
            label: rule.path.to_string().into(),
            binding: Arc::new(binding),
            rule,
            method,
        })
    }
}

impl AnnotatedRoutes {
    /// Adds the routes of a service. After an error, some of them may have been added.
    pub fn add(
        &mut self,
        service: &str,
        descriptors: &[u8],
        grpc_services: &[&str],
        own_paths: &[&str],
    ) -> Result<(), String> {
        ServiceName::new(service).map_err(|error| error.to_string())?;
        for route in read(service, descriptors, grpc_services, own_paths)? {
            let new = &route.rule;
            let invalid = || format!("{} of {} is not a valid path", new.path, new.grpc_method);
            let similar = self.paths.entry(&new.path.pattern().ok_or_else(invalid)?);
            if let Some(known) = similar.iter().map(|known| &known.rule).find(|known| {
                known.http_method == new.http_method && known.path.shape() == new.path.shape()
            }) {
                return Err(format!(
                    "{} and {} both declare {} {}",
                    known.grpc_method, new.grpc_method, new.http_method, new.path
                ));
            }

            let route = Arc::new(route);
            similar.push(route.clone());
            self.routes.push(route);
        }
        Ok(())
    }

    /// Finds the most specific route for a request. `None` if no annotation has its path.
    pub fn find<B>(&self, request: &Request<B>) -> Option<AnnotatedMatch> {
        let path = request.uri().path();
        let mut matching = Vec::new();
        let has_path = |route: &&Arc<AnnotatedRoute>| route.rule.path.parameters(path).is_some();
        self.paths.find(path, |similar| {
            matching.extend(similar.iter().filter(has_path).cloned());
            None::<()>
        });
        if matching.is_empty() {
            return None;
        }
        matching.sort_by_cached_key(|route| route.rule.path.priority());

        // Every WebSocket begins with GET, whatever the annotation says.
        let accepts = |route: &AnnotatedRoute| {
            route.rule.accepts(request.method())
                || (route.method.is_client_streaming() && is_websocket(request.headers()))
        };
        Some(match matching.iter().find(|route| accepts(route)) {
            Some(route) => AnnotatedMatch::Route(route.clone()),
            None => AnnotatedMatch::OtherMethods(matching),
        })
    }
}
