//! Checks that other machines cannot use the store without a password or a certificate.

use std::time::Duration;

use catena_app::module::Finding;
use catena_client::{Kv, request};
use catena_text::{MemberUrl, without_user};
use tokio::time::timeout;

use crate::{
    config::ServerSettings,
    remote_store::RemoteStore,
    server::open_ports::{CLIENT_REMEDY, OpenPorts, PEER_REMEDY, is_reachable},
};

const CHECK: &str = "access";

/// The time limit of the read. A store that is that slow is reported by another check.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Checks the ports of a member that does not run yet.
pub(super) fn of_member(settings: &ServerSettings) -> Vec<Finding> {
    let OpenPorts { clients, peers } = OpenPorts::of(settings);
    let has_data = settings.server.data_dir.join("member").exists();
    let clients = clients.map(|addresses| match has_data {
        // Only a running member knows whether authentication is enabled.
        true => {
            let detail = format!("{}, unless authentication is enabled", open(&addresses));
            Finding::warning(CHECK, detail, CLIENT_REMEDY)
        }
        false => Finding::failure(CHECK, open(&addresses), CLIENT_REMEDY),
    });
    let peers = peers.map(|addresses| Finding::failure(CHECK, open(&addresses), PEER_REMEDY));
    clients.into_iter().chain(peers).collect()
}

/// Reads from the endpoints on the network, without the password and the certificate.
pub(super) async fn of_remote(store: &RemoteStore) -> Option<Finding> {
    let mut stranger = store.clone();
    stranger.tls.cert.clear();
    stranger.tls.key.clear();
    let is_on_network = |url: &String| {
        url.parse()
            .is_ok_and(|url: MemberUrl| is_reachable(&url.socket))
    };
    let endpoints = store.endpoints.iter().map(|url| without_user(url));
    stranger.endpoints = endpoints.filter(is_on_network).collect();
    if stranger.endpoints.is_empty() {
        return None;
    }
    let kv = stranger.connect().ok()?;
    let read = timeout(READ_TIMEOUT, kv.range(request::get("\0"))).await;
    let failure = || Finding::failure(CHECK, open(&stranger.to_string()), CLIENT_REMEDY);
    matches!(read, Ok(Ok(_))).then(failure)
}

fn open(addresses: &str) -> String {
    format!("whoever reaches {addresses} can read and change all data")
}
