//! Keeps the commands of `dev` away from the store that the user's shell names, which may be production.

use tokio::process::Command;

/// The credentials for that store, besides those of `etcdctl`.
const CREDENTIALS: [&str; 4] = [
    "CATENA_CACERT",
    "CATENA_CERT",
    "CATENA_KEY",
    "CATENA_CTL_AUTH",
];

/// Points `catena` and `etcdctl` in a command at the store of `dev`.
pub(super) fn use_store(command: &mut Command, endpoints: &str) {
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("ETCDCTL_") || CREDENTIALS.contains(&&*text) {
            command.env_remove(&name);
        }
    }
    command
        .env("CATENA_ENDPOINTS", endpoints)
        .env("ETCDCTL_ENDPOINTS", endpoints);
}
