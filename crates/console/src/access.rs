//! Who may read or change which namespace.

use catena_config::{AppName, SHARED};
use catena_middleware::Result;
use catena_nacos::{namespace, scope_namespaces};

use crate::{
    console::Console,
    errors::invalid,
    namespace::FIELD,
    params::Params,
    user::{ADMIN_SCOPE, READ_SCOPE, User, missing_scope},
};

/// The pages and the changes that work in an open namespace.
const OPERATIONS: &str =
    "namespace document publish rollback canary promote abort delete drain enable weight reset";

/// Whether a user may read, or change, a namespace.
pub(crate) fn permits(console: &Console, user: &User, id: &str, is_write: bool) -> bool {
    let own = console.app.namespace();
    let is_own = namespace(own, id) == own;
    let by_console_scopes = user.reads_all && (!is_write || (user.may_change && is_own));
    by_console_scopes || nacos_permits(console, user, id, is_write)
}

/// Whether the API of Nacos lets a user read, or change, a namespace.
fn nacos_permits(console: &Console, user: &User, id: &str, is_write: bool) -> bool {
    let own = console.app.namespace();
    let id = namespace(own, id);
    user.identity.as_ref().is_none_or(|identity| {
        identity.has_scope(ADMIN_SCOPE)
            || scope_namespaces(identity, is_write)
                .any(|name| name == "*" || namespace(own, name) == id)
    })
}

/// Checks a request for a page or a change. Returns its namespace, and gives the user the rights for that.
pub(crate) fn enter(
    console: &Console,
    user: &mut User,
    operation: &str,
    params: &Params,
) -> Result<Option<String>> {
    let id = params.text(FIELD);
    if id.is_empty() {
        let is_permitted = user.reads_all || operation == "namespaces";
        return is_permitted
            .then_some(None)
            .ok_or_else(|| missing_scope(READ_SCOPE));
    }

    AppName::new(&id, SHARED).map_err(invalid)?;
    if OPERATIONS.split(' ').all(|known| known != operation) {
        return Err(invalid(format!("{operation:?} has no field {FIELD}")));
    }
    if !permits(console, user, &id, false) {
        return Err(missing_scope(&format!("nacos-read:{id}")));
    }

    user.sees_values |= nacos_permits(console, user, &id, false);
    user.may_change = permits(console, user, &id, true);
    Ok(Some(namespace(console.app.namespace(), &id).to_owned()))
}
