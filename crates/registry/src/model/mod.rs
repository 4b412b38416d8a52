//! The data model: services, their instances, endpoints and epochs.

mod endpoint;
mod finishing;
mod instance;
mod labels;
mod native_value;
mod service_name;
mod ulid;

pub(crate) use self::service_name::{LENIENT, check as check_name};
pub use self::{
    endpoint::{Endpoint, Scheme},
    finishing::Finishing,
    instance::{Instance, Status, WEIGHT_DEFAULT, WEIGHT_MAX},
    service_name::ServiceName,
    ulid::{ParseUlidError, Ulid},
};
