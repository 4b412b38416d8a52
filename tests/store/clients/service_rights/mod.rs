//! Services as users of the store, with the rights that `catena ctl grant` gives them.

mod built_in;
mod command;
mod own_service;
mod store;

use anyhow::Result;
use framework::{Target, case};
use futures_util::future::LocalBoxFuture;

use self::{
    built_in::built_in_services_do_their_jobs,
    command::{
        invalid_requests_change_nothing, second_run_changes_only_what_differs,
        services_are_refused_the_keys_of_others, user_without_password_needs_its_certificate,
    },
    own_service::own_service_registers_discovers_and_reads_its_documents,
};

type Case = framework::Case<fn(Target) -> LocalBoxFuture<'static, Result<()>>>;

pub(crate) const CASES: &[Case] = &[
    case!(built_in_services_do_their_jobs),
    case!(own_service_registers_discovers_and_reads_its_documents),
    case!(services_are_refused_the_keys_of_others),
    case!(second_run_changes_only_what_differs),
    case!(invalid_requests_change_nothing),
    case!(user_without_password_needs_its_certificate),
];
