//! Commands for authentication, users and roles.

mod permission;
mod role;
mod switch;
mod user;

pub(super) use self::{role::RoleCommand, switch::AuthCommand, user::UserCommand};
use super::failure::Failure;

/// Sends a request of the Auth service, which has a method for each type of request.
macro_rules! send {
    ($session:expr, $method:ident, $request:expr) => {
        $crate::session::send!(
            $session,
            catena_api::etcd::etcdserverpb::auth_client::AuthClient<_>,
            $method,
            $request
        )
    };
}
use send;

/// Returns the only argument, or the error `usage`.
fn only<'a>(arguments: &'a [String], usage: &str) -> Result<&'a str, Failure> {
    match arguments {
        [argument] => Ok(argument),
        _ => Err(Failure::arguments(usage)),
    }
}

/// Returns both arguments, or the error `usage`.
fn both<'a>(arguments: &'a [String], usage: &str) -> Result<(&'a str, &'a str), Failure> {
    match arguments {
        [first, second] => Ok((first, second)),
        _ => Err(Failure::arguments(usage)),
    }
}

/// Checks that there are no arguments, or returns the error `usage`.
fn none(arguments: &[String], usage: &str) -> Result<(), Failure> {
    match arguments {
        [] => Ok(()),
        _ => Err(Failure::arguments(usage)),
    }
}
