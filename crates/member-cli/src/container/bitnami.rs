//! The variables and paths of Bitnami's image of etcd.

use std::{env, path::Path};

use anyhow::{Result, ensure};

use super::image::ORIGIN;
use crate::{config::FlagValues, server::root_password};

pub(super) const DATA_DIR: &str = "/bitnami/etcd/data";

const CONFIG_FILE: &str = "/opt/bitnami/etcd/conf/etcd.yaml";

const ALLOW_OPEN: &str = "ALLOW_NONE_AUTHENTICATION";

/// Bitnami's image applies the variables for authentication only in its default command. With this one,
/// the member leaves them to a team's own start script too.
const OWN_SETUP: &str = "CATENA_OWN_AUTH_SETUP";

pub(super) fn config_file() -> Option<String> {
    Path::new(CONFIG_FILE)
        .is_file()
        .then(|| CONFIG_FILE.to_owned())
}

/// Refuses the variables that would have no effect, and adds the default addresses.
pub(super) fn complete(values: &mut FlagValues) -> Result<()> {
    for name in ["ETCD_START_FROM_SNAPSHOT", "ETCD_DISASTER_RECOVERY"] {
        ensure!(
            !is_yes(name),
            "{name} is not supported: remove it, and restore a snapshot with `etcdutl snapshot restore`"
        );
    }
    // Compose makes a variable that is not set an empty one.
    for (name, value) in env::vars_os() {
        let name = name.to_string_lossy();
        ensure!(
            value.is_empty() || !name.starts_with("ETCD_CFG_"),
            "{name} is not supported: use etcd's own variable, without CFG_"
        );
    }

    // Bitnami's image listens on all addresses, and starts only with one of these. etcd's own listens on loopback.
    let has_decided = is_yes(ALLOW_OPEN)
        || has_own_auth_setup()
        || is_set(root_password::VARIABLE)
        || is_set(root_password::FILE_VARIABLE);
    if has_decided && !values.from_file {
        values.set_default("listen-client-urls", "http://0.0.0.0:2379", ORIGIN);
        values.set_default("advertise-client-urls", "http://127.0.0.1:2379", ORIGIN);
    }
    Ok(())
}

pub(crate) fn is_allowed_to_be_open() -> bool {
    is_yes(ALLOW_OPEN)
}

/// Whether a start script turns authentication on, so that the member must not.
pub(crate) fn has_own_auth_setup() -> bool {
    is_yes(OWN_SETUP)
}

/// The name of a variable that asks for authentication, if one is set.
pub fn authentication_variable() -> Option<&'static str> {
    if is_forbidden_to_be_open() {
        return Some(ALLOW_OPEN);
    }
    [root_password::VARIABLE, root_password::FILE_VARIABLE]
        .into_iter()
        .find(|name| is_set(name))
}

fn is_forbidden_to_be_open() -> bool {
    is_set(ALLOW_OPEN) && !is_yes(ALLOW_OPEN)
}

/// Fails if a variable forbids a store without authentication.
pub(crate) fn check_may_be_open() -> Result<()> {
    ensure!(
        !is_forbidden_to_be_open() || has_own_auth_setup(),
        "{ALLOW_OPEN} asks for authentication: set {}, require client certificates on every port, or set {ALLOW_OPEN}=yes; \
         if your own start script turns authentication on, set {OWN_SETUP}=yes",
        root_password::VARIABLE
    );
    Ok(())
}

fn is_set(name: &str) -> bool {
    env::var_os(name).is_some_and(|value| !value.is_empty())
}

fn is_yes(name: &str) -> bool {
    let text = env::var(name).unwrap_or_default().to_ascii_lowercase();
    ["yes", "true", "1"].contains(&catena_text::trim(&text))
}
