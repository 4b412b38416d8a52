//! The settings and the systemd unit of a machine.

use catena_app::module::{Module, Offer, default_admin_port, toml_text};

use super::process::{Address, Instance, Member, server_settings};
use crate::model::{
    binary::Catalog,
    description::{Description, Orders},
    holder::{Holder, MEMBER_NAME},
    host::{CLIENT_PORT, Host, PEER_PORT},
    layout::{AUTH_FILE, CA, RENEWALS_FILE, SETTINGS_FILE},
    settings::{ADMIN_LISTEN, Settings, port_of},
};

pub(crate) const SERVICES: &str = "services";
pub(crate) const TOKEN: &str = "member.initial-cluster-token";

const UNIT: &str = include_str!("catena-member.service");

/// `cluster/catena.service` has the same lines.
const SANDBOX: &str = include_str!("sandbox.conf");

/// The connections of each service, and of the queue, to the database server. With five of them
/// on each of three machines, PostgreSQL's default limit of 100 leaves room for people.
const POOL_SIZE: usize = 5;

/// The systemd unit. The programs that the scaler starts would inherit the sandbox, so their machine has none.
pub(crate) fn unit_file(settings: &Settings) -> String {
    let starts_programs = settings.text("scaler.commands").is_some();
    UNIT.replace("@SANDBOX@\n", if starts_programs { "" } else { SANDBOX })
}

/// The text of the settings file.
pub(crate) fn settings_file(host: &Host, settings: &Settings) -> String {
    format!(
        "# The settings of {host}. In this folder, run: catena run {SETTINGS_FILE}\n\
         # To change them, edit cluster.toml and run `catena cluster update`.\n{}",
        settings.to_toml("")
    )
}

/// The settings of a machine. With a token, it founds the cluster; without one, it only joins.
pub(crate) fn settings(
    description: &Description,
    host: &Host,
    overrides: &Settings,
    token: Option<&str>,
) -> Settings {
    let holder = Holder::Member(host.to_string());
    let mut settings = member_settings(description, host, token).with(&security(&holder));
    settings.set("registry", "embedded");
    if let Some(id) = &description.secrets_id {
        settings.set("secrets-id", id.get_ref().as_str());
    }

    let services = services(description, host, overrides);
    let port = |service: &str| {
        let listen = overrides.text(&format!("{service}.listen"));
        listen
            .and_then(port_of)
            .or(description.catalog.port(service))
    };
    for module in description.catalog.named(&services) {
        let instance = Instance {
            module,
            address: port(module.name()).map(|port| address(host, port)),
            id: None,
            volume: None,
        };
        settings.extend(instance.settings());

        if let Orders::Database(url) = &description.orders {
            for name in server_settings(module) {
                settings.set(&name, with_pool_size(url));
            }
        }
    }

    let runs = |service: &str| services.iter().any(|name| name == service);
    if runs("gateway") && description.hides_unused_services {
        settings.set(Offer::SETTING, Offer::text_for(&offered(description)));
    }
    // Prometheus runs on another machine. Without tokens, the port stays on loopback.
    let has_auth = overrides.get("auth").is_none() || overrides.text("auth").is_some();
    if runs("gateway")
        && has_auth
        && let Some(port) = port("gateway")
    {
        settings.set(ADMIN_LISTEN, host.listen_address(default_admin_port(port)));
    }
    if runs("gateway")
        && runs("console")
        && let Some(port) = port("gateway")
    {
        settings.set("console.gateway", host.url(port));
        if overrides.text("gateway.tls-cert").is_none() {
            settings.set("console.gateway-ca", CA);
        }
    }

    let mut settings = settings.with(overrides).without_empty();
    settings.set(SERVICES, services);
    settings
}

/// The built-in services that the gateways know: all, or only those that some machine runs.
pub(crate) fn offered(description: &Description) -> Vec<&'static dyn Module> {
    if !description.hides_unused_services {
        return description.catalog.modules.to_vec();
    }

    let mut names = Vec::new();
    for host in &description.hosts {
        names.extend(services(description, host, &description.overrides(host)));
    }
    description.catalog.named(&names)
}

/// The listed or the standard services, and the order chain if it runs on this machine.
fn services(description: &Description, host: &Host, overrides: &Settings) -> Vec<String> {
    let catalog = &description.catalog;
    // `Settings` has no tables or dates, which are the only values without a text.
    let listed = overrides
        .get(SERVICES)
        .and_then(|value| toml_text(value).ok());
    let mut services = match &listed {
        Some(text) => catena_text::list(text).collect(),
        None => catalog.standard.to_vec(),
    };

    let has_chain = match &description.orders {
        Orders::None => false,
        Orders::Database(_) => true,
        Orders::On(machine) => machine == host,
    };
    for module in catalog.chain() {
        if has_chain && !services.contains(&module.name()) {
            services.push(module.name());
        }
    }

    services.into_iter().map(str::to_owned).collect()
}

/// The most connections of one machine to the database server: the chain, its queue, and the
/// console's view of the queue.
pub(crate) fn connections_max(catalog: &Catalog) -> usize {
    (catalog.chain().len() + 2) * POOL_SIZE
}

pub(crate) fn with_pool_size(url: &str) -> String {
    if url.contains("pool_max_conns=") {
        return url.to_owned();
    }
    let separator = if url.contains('?') { '&' } else { '?' };
    format!("{url}{separator}pool_max_conns={POOL_SIZE}")
}

fn address(host: &Host, port: u16) -> Address {
    Address {
        listen: host.listen_address(port),
        advertise: host.with_port(port),
    }
}

fn member_settings(description: &Description, host: &Host, token: Option<&str>) -> Settings {
    let member = Member {
        name: &host.member_name(),
        data_dir: None,
        audit_log_dir: "audit",
        scheme: "https",
        client: address(host, CLIENT_PORT),
        peer: address(host, PEER_PORT),
    };
    let mut settings = Settings::default();
    settings.extend(member.settings());

    let entry = |host: &Host| format!("{}={}", host.member_name(), host.url(PEER_PORT));
    let members: Vec<String> = description.hosts.iter().map(entry).collect();
    settings.set("member.initial-cluster", members.join(","));
    match token {
        Some(token) => settings.set(TOKEN, token),
        None => settings.set("member.initial-cluster-state", "existing"),
    }

    if description.heals {
        settings.set("member.auto-heal", true);
        settings.set("member.auto-heal-marker", ".state/founded");
    }
    if description.renews() {
        settings.set("member.renewals-file", RENEWALS_FILE);
    }
    settings
}

/// TLS and authentication for the services and the member.
fn security(holder: &Holder) -> Settings {
    let mut settings = Settings::default();
    settings.set("enable-store-auth", true);
    settings.set("auth", AUTH_FILE);
    settings.set("tls-cert", holder.certificate_file());
    settings.set("tls-key", holder.key_file());
    settings.set("services-ca", CA);

    for prefix in ["member.", "member.peer-"] {
        settings.set(&format!("{prefix}cert-file"), holder.certificate_file());
        settings.set(&format!("{prefix}key-file"), holder.key_file());
        settings.set(&format!("{prefix}trusted-ca-file"), CA);
        settings.set(&format!("{prefix}client-cert-auth"), true);
    }

    // The CA also signs the certificates of clients, which must not act as members.
    settings.set("member.peer-cert-allowed-cn", MEMBER_NAME);
    // A machine with several addresses can connect from any of them.
    settings.set("member.peer-skip-client-san-verification", true);
    settings
}
