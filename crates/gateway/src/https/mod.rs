//! HTTPS for the clients of a gateway: its certificates, and the port for plain HTTP.

mod certificates;
mod redirect;

pub(crate) use certificates::Certificates;
pub use redirect::redirect_address;
pub(crate) use redirect::redirect_service;
