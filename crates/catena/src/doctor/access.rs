//! Checks that other machines cannot use the store without a password or a certificate.

use std::time::Duration;

use catena_app::module::Finding;
use catena_client::{Kv, request};
use catena_text::{MemberUrl, Url, without_user};
use tokio::time::timeout;

use super::http::{get, member_url};
use crate::{
    config::ServerSettings,
    remote_store::{RemoteStore, TlsFiles},
    server::open_ports::{OpenPorts, PEER_REMEDY, client_remedy, is_reachable},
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
            Finding::warning(CHECK, detail, client_remedy())
        }
        false => Finding::failure(CHECK, open(&addresses), client_remedy()),
    });
    let peers = peers.map(|addresses| Finding::failure(CHECK, open(&addresses), PEER_REMEDY));
    clients.into_iter().chain(peers).collect()
}

/// Checks the endpoints, and whether those with TLS also accept connections without it.
pub(super) async fn of_remote(store: &RemoteStore) -> Vec<Finding> {
    let mut findings = Vec::from_iter(read_as_stranger(store).await);
    for endpoint in &store.endpoints {
        let Some(url) = plain_url(endpoint).await else {
            continue;
        };

        let plain = RemoteStore {
            endpoints: vec![url.to_string()],
            tls: TlsFiles::default(),
        };
        findings.push(read_as_stranger(&plain).await.unwrap_or_else(|| {
            let detail = format!("{url} also accepts connections without TLS");
            let remedy =
                "when all clients use https, remove the http URL from --listen-client-urls";
            Finding::warning(CHECK, detail, remedy)
        }));
    }
    findings
}

/// The `http` URL for the port of an `https` endpoint, if a member answers there.
async fn plain_url(endpoint: &str) -> Option<Url> {
    let url = member_url(endpoint).filter(|url| url.is_tls)?;
    let version = format!("{}/version", url.socket);
    let response = timeout(READ_TIMEOUT, get(version, &TlsFiles::default())).await;
    (response.ok()?.ok()?.status == 200).then_some(url.socket)
}

/// Reads from the endpoints on the network, without the password and the certificate.
async fn read_as_stranger(store: &RemoteStore) -> Option<Finding> {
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
    let failure = || Finding::failure(CHECK, open(&stranger.to_string()), client_remedy());
    matches!(read, Ok(Ok(_))).then(failure)
}

fn open(addresses: &str) -> String {
    format!("whoever reaches {addresses} can read and change all data")
}
