//! Envoy's circuit breakers. As in the gateway, each method has its own, so that a method that fails
//! does not block the others.
//!
//! Each breaker is a filter of the listener that is off, and the routes of its method turn it on. Envoy
//! cannot create a filter for a method at its first call. So the gRPC methods that the settings do not
//! name share one breaker, and rare HTTP methods share another.

use std::{collections::BTreeSet, time::Duration};

use catena_app::module::{BreakerPlan, CallPlan};
use envoy_types::{
    pb::{
        envoy::{
            config::{
                core::v3::{RuntimePercent, RuntimeUInt32},
                route::v3::{FilterConfig, Route},
            },
            extensions::filters::{
                http::admission_control::v3::{
                    AdmissionControl,
                    admission_control::{
                        EvaluationCriteria, SuccessCriteria,
                        success_criteria::{GrpcCriteria, HttpCriteria},
                    },
                },
                network::http_connection_manager::v3::{HttpFilter, http_filter::ConfigType},
            },
            r#type::v3::{Int32Range, Percent},
        },
        google::protobuf::Any,
    },
    util::pack_any,
};

use super::message::message;
use super::resource::duration;

/// The HTTP methods with a breaker of their own.
pub(super) const HTTP_METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];

/// Stands for all other HTTP methods. No method has this name.
pub(super) const OTHER_METHODS: &str = "*";

/// Stands for the gRPC methods that the settings do not name.
pub(super) const OTHER_GRPC_METHODS: &str = "*/*";

/// The statuses that are no failure for a breaker: all but 500, 502, 503 and 504.
const HTTP_SUCCESSES: [(i32, i32); 3] = [(100, 500), (501, 502), (505, 600)];

/// All codes but DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED, INTERNAL, UNAVAILABLE and DATA_LOSS.
const GRPC_SUCCESSES: [u32; 12] = [0, 1, 2, 3, 5, 6, 7, 9, 10, 11, 12, 16];

/// The filters of the listener for calls to a service.
pub(super) fn filters(plan: &CallPlan) -> Vec<HttpFilter> {
    let Some(control) = plan.breaker.map(admission_control).map(pack_any) else {
        return Vec::new();
    };

    let mut methods = BTreeSet::from_iter(plan.grpc.iter().map(|(name, _)| name.as_str()));
    methods.extend(
        HTTP_METHODS
            .into_iter()
            .chain([OTHER_METHODS, OTHER_GRPC_METHODS]),
    );

    let filter = |method| {
        message!(HttpFilter {
            name: filter_name(method),
            disabled: true,
            config_type: Some(ConfigType::TypedConfig(control.clone())),
        })
    };
    methods.into_iter().map(filter).collect()
}

/// Makes the calls of a route pass the breaker of a method.
pub(super) fn turn_on(method: &str, route: &mut Route) {
    let on = message!(FilterConfig {
        config: Some(Any::default()),
    });
    route.typed_per_filter_config = [(filter_name(method), pack_any(on))].into();
}

fn filter_name(method: &str) -> String {
    format!("catena.breaker.{method}")
}

/// Envoy's admission control has the formula of the breaker `sre`.
fn admission_control(plan: BreakerPlan) -> AdmissionControl {
    let window_secs = plan.window.as_secs().max(1);
    let ranges = HTTP_SUCCESSES.map(|(start, end)| message!(Int32Range { start, end }));
    let successes = message!(SuccessCriteria {
        http_criteria: Some(message!(HttpCriteria {
            http_success_status: ranges.into(),
        })),
        grpc_criteria: Some(message!(GrpcCriteria {
            grpc_success_status: GRPC_SUCCESSES.into(),
        })),
    });

    message!(AdmissionControl {
        evaluation_criteria: Some(EvaluationCriteria::SuccessCriteria(successes)),
        sampling_window: duration(Duration::from_secs(window_secs)),
        sr_threshold: Some(message!(RuntimePercent {
            default_value: Some(message!(Percent {
                value: (100.0 * (1.0 - plan.failure_ratio)).max(1.0),
            })),
            runtime_key: "catena.breaker.success".to_owned(),
        })),
        rps_threshold: Some(message!(RuntimeUInt32 {
            default_value: plan
                .calls_min
                .div_ceil(window_secs.try_into().unwrap_or(u32::MAX)),
            runtime_key: "catena.breaker.rate".to_owned(),
        })),
    })
}
