//! Metrics of requests by route: rate, errors, duration, and requests in progress.

use std::{
    collections::BTreeSet,
    convert::Infallible,
    sync::{Arc, PoisonError, RwLock},
};

use catena_telemetry::metrics::{
    Buckets, Registry,
    prometheus::{Error, Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge},
};
use http::Method;
use quick_cache::sync::Cache;

use super::Outcome;
use crate::{protocol::Protocol, request::RequestContext};

/// The most routes with their own time series. All further routes share one series, so that the
/// number of series is limited.
const ROUTES_MAX: usize = 200;

/// The capacity of the cache of time series. Few services have more of them.
const CACHED_SERIES_MAX: usize = 1000;

/// Buckets from 0.25 ms to 8 s.
const SECONDS: Buckets = Buckets::doubling(0.000_25, 16);

/// The metrics of requests.
pub struct RequestMetrics {
    total: IntCounterVec,
    seconds: HistogramVec,
    http_in_flight: IntGauge,
    grpc_in_flight: IntGauge,
    panics: IntCounter,
    /// The routes with their own time series.
    routes: RwLock<BTreeSet<Arc<str>>>,
    /// Saves the lookup of a series by its labels, which is slower.
    series_cache: Cache<SeriesKey, Arc<Series>>,
}

/// The properties of a request that determine its time series.
#[derive(Clone, PartialEq, Eq, Hash)]
struct SeriesKey {
    protocol: &'static str,
    /// `None` if no route was found.
    route: Option<Arc<str>>,
    method: &'static str,
    status: u16,
}

/// The time series in which a request is counted.
struct Series {
    total: IntCounter,
    seconds: Histogram,
}

impl RequestMetrics {
    /// Registers the metrics.
    pub fn register(registry: &Registry) -> Result<Self, Error> {
        let in_flight = registry.gauges(
            "catena_requests_in_flight",
            "Requests in progress.",
            &["protocol"],
        )?;

        let in_flight = |protocol: Protocol| in_flight.with_label_values(&[protocol.name()]);
        Ok(Self {
            total: registry.counters(
                "catena_requests_total",
                "Completed requests, by HTTP status.",
                &["protocol", "route", "method", "status"],
            )?,
            seconds: registry.histograms(
                "catena_request_seconds",
                "Time from the headers of a request to the end of its response.",
                &["protocol", "route"],
                SECONDS,
            )?,
            http_in_flight: in_flight(Protocol::Http),
            grpc_in_flight: in_flight(Protocol::Grpc),
            panics: registry.counter("catena_request_panics_total", "Handlers that panicked.")?,
            routes: RwLock::new(BTreeSet::new()),
            series_cache: Cache::new(CACHED_SERIES_MAX),
        })
    }

    /// Returns the route with this name, if an earlier request had it.
    pub(crate) fn known_route(&self, name: &str) -> Option<Arc<str>> {
        let routes = self.routes.read().unwrap_or_else(PoisonError::into_inner);
        routes.get(name).cloned()
    }

    /// The number of requests whose responses have not ended.
    pub fn requests_in_flight(&self) -> usize {
        let count = self.http_in_flight.get() + self.grpc_in_flight.get();
        count.try_into().unwrap_or_default()
    }

    pub(super) fn start(&self, protocol: Protocol) {
        self.in_flight(protocol).inc();
    }

    fn in_flight(&self, protocol: Protocol) -> &IntGauge {
        match protocol {
            Protocol::Http => &self.http_in_flight,
            Protocol::Grpc => &self.grpc_in_flight,
        }
    }

    pub(super) fn count_panic(&self) {
        self.panics.inc();
    }

    pub(super) fn finish(&self, context: &RequestContext, outcome: &Outcome) {
        let key = SeriesKey {
            protocol: context.protocol().name(),
            route: context.route(),
            method: method_name(context.method()),
            status: outcome.status,
        };
        let find = || Ok::<_, Infallible>(Arc::new(self.series(&key)));
        let Ok(series) = self.series_cache.get_or_insert_with(&key, find);
        series.total.inc();
        series.seconds.observe(outcome.duration.as_secs_f64());
        self.in_flight(context.protocol()).dec();
    }

    /// Looks up the series by their labels. Creates them for the first request.
    fn series(&self, key: &SeriesKey) -> Series {
        let route = self.route_name(key.route.clone());
        let status = key.status.to_string();
        let labels = [key.protocol, &*route, key.method, &status];
        Series {
            total: self.total.with_label_values(&labels),
            seconds: self.seconds.with_label_values(&[key.protocol, &*route]),
        }
    }

    /// The label of a route.
    fn route_name(&self, route: Option<Arc<str>>) -> Arc<str> {
        let Some(route) = route else {
            return "unmatched".into();
        };
        let mut routes = self.routes.write().unwrap_or_else(PoisonError::into_inner);
        if routes.contains(&route) || routes.len() < ROUTES_MAX {
            routes.insert(route.clone());
            route
        } else {
            "other".into()
        }
    }
}

/// The label of a method. Clients can send any method, so unknown ones share a label.
pub(super) fn method_name(method: &Method) -> &'static str {
    match *method {
        Method::GET => "GET",
        Method::HEAD => "HEAD",
        Method::POST => "POST",
        Method::PUT => "PUT",
        Method::PATCH => "PATCH",
        Method::DELETE => "DELETE",
        Method::OPTIONS => "OPTIONS",
        _ => "other",
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn routes_beyond_the_limit_share_a_series() {
        let registry = Registry::new().unwrap();
        let metrics = RequestMetrics::register(&registry).unwrap();
        for route in 0..ROUTES_MAX + 5 {
            let context = RequestContext::new(&http::Request::new(()));
            context.set_route(format!("/{route}"));
            metrics.start(context.protocol());
            let outcome = Outcome {
                status: 200,
                grpc: None,
                bytes: 0,
                duration: Duration::ZERO,
            };
            metrics.finish(&context, &outcome);
        }

        let text = registry.render().unwrap();
        let other =
            r#"catena_requests_total{method="GET",protocol="http",route="other",status="200"} 5"#;
        assert!(text.lines().any(|line| line == other), "{text}");
        assert!(text.contains("catena_requests_in_flight{protocol=\"http\"} 0"));
    }
}
