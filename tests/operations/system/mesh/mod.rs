//! The mesh: real Envoys in front of Python, gRPC's own xDS client, and services on `catena-app`.

mod calls;
mod fixture;
mod rules;

use framework::case;

use self::{
    calls::{
        certificates_are_renewed_while_the_store_is_down,
        envoy_and_catena_app_apply_the_same_retries_and_timeouts,
        grpc_clients_call_with_and_without_envoy,
        no_call_fails_while_weights_certificates_and_control_planes_change,
    },
    rules::{
        envoy_and_catena_app_enforce_the_same_rules, invalid_updates_are_shown_and_change_nothing,
        wrong_identities_are_refused,
    },
};
use crate::Case;

pub(crate) const CASES: &[Case] = &[
    case!(no_call_fails_while_weights_certificates_and_control_planes_change),
    case!(certificates_are_renewed_while_the_store_is_down),
    case!(envoy_and_catena_app_enforce_the_same_rules),
    case!(envoy_and_catena_app_apply_the_same_retries_and_timeouts),
    case!(grpc_clients_call_with_and_without_envoy),
    case!(wrong_identities_are_refused),
    case!(invalid_updates_are_shown_and_change_nothing),
];
