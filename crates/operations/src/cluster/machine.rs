//! The settings and the systemd unit of a machine.

use super::{
    authority::{CA, Holder, MEMBER_NAME},
    host::Host,
};

pub(super) const CLIENT_PORT: u16 = 2379;
pub(super) const PEER_PORT: u16 = 2380;
const GATEWAY_PORT: u16 = 8080;
const USER_PORT: u16 = 50051;
const CHAT_PORT: u16 = 50061;

pub(super) const SETTINGS_FILE: &str = "catena.toml";

/// The file with the key that signs tokens.
pub(super) const AUTH_FILE: &str = "auth.yaml";

pub(super) const UNIT_FILE: &str = "catena-member.service";
pub(super) const UNIT: &str = include_str!("catena-member.service");

/// Where the unit expects the folder.
pub(super) const INSTALLED_AT: &str = "/etc/catena-member";

/// What a member needs to know at its first start.
pub(super) struct InitialCluster {
    /// Each entry is `NAME=PEER_URL`.
    pub(super) members: Vec<String>,
    /// The token of a new cluster; `None` if the cluster is running.
    pub(super) token: Option<String>,
}

/// The entry of a host in `--initial-cluster`.
pub(super) fn entry(host: &Host) -> String {
    format!("{}={}", host.member_name(), host.url(PEER_PORT))
}

/// The text of the settings file.
pub(super) fn settings(host: &Host, cluster: &InitialCluster) -> String {
    let holder = Holder::Member(host.to_string());
    let (certificate, key) = (holder.certificate_file(), holder.key_file());
    let name = host.member_name();
    let [gateway, user, chat, clients, peers] =
        [GATEWAY_PORT, USER_PORT, CHAT_PORT, CLIENT_PORT, PEER_PORT]
            .map(|port| host.listen_address(port));
    let [user_address, chat_address] = [USER_PORT, CHAT_PORT].map(|port| host.with_port(port));
    let [client_url, peer_url] = [CLIENT_PORT, PEER_PORT].map(|port| host.url(port));
    // Names of running members can have any characters. JSON's escapes are valid in TOML.
    let members = serde_json::Value::from(cluster.members.join(","));
    let state = match &cluster.token {
        Some(token) => format!("initial-cluster-token = \"{token}\""),
        None => "initial-cluster-state = \"existing\"".to_owned(),
    };
    format!(
        r#"# The settings of {host}. In this folder, run: catena run {SETTINGS_FILE}
services = ["user", "chat", "gateway"]
registry = "embedded"
enable-store-auth = true
auth = "{AUTH_FILE}"
tls-cert = "{certificate}"
tls-key = "{key}"
services-ca = "{CA}"

[gateway]
listen = "{gateway}"

[user]
listen = "{user}"
advertise = "{user_address}"
database = "store:"

[chat]
listen = "{chat}"
advertise = "{chat_address}"

[member]
name = "{name}"
initial-cluster = {members}
{state}

listen-client-urls = "https://{clients}"
advertise-client-urls = "{client_url}"
cert-file = "{certificate}"
key-file = "{key}"
trusted-ca-file = "{CA}"
client-cert-auth = true

listen-peer-urls = "https://{peers}"
initial-advertise-peer-urls = "{peer_url}"
peer-cert-file = "{certificate}"
peer-key-file = "{key}"
peer-trusted-ca-file = "{CA}"
peer-client-cert-auth = true
# The authority also signs the certificates of clients, which must not act as members.
peer-cert-allowed-cn = "{MEMBER_NAME}"
# A machine with several addresses can connect from any of them.
peer-skip-client-san-verification = true
"#
    )
}
