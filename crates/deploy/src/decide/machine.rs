//! The settings and the systemd unit of a machine.

use anyhow::{Result, anyhow};
use catena_app::module::{Module, Offer, Placement, QUEUE_URL, toml_text};

use crate::modules;
use crate::{
    disk::authority::{CA, Holder, MEMBER_NAME},
    disk::renewals::RENEWALS_FILE,
    model::description::{Description, Orders},
    model::host::Host,
    model::settings::{Settings, port_of},
};

pub(crate) const CLIENT_PORT: u16 = 2379;
pub(crate) const PEER_PORT: u16 = 2380;

/// The port of each built-in service. Those without a customary port are below 32768, where Linux
/// takes no ports for outgoing connections.
const PORTS: [(&str, u16); 13] = [
    ("backup", 2390),
    ("order", 2391),
    ("inventory", 2392),
    ("payment", 2393),
    ("notification", 2394),
    ("mesh", 2395),
    ("scaler", 2396),
    ("region", 2397),
    ("collector", 4318),
    ("gateway", 8080),
    ("console", 9000),
    ("user", 50051),
    ("chat", 50061),
];

pub(crate) const SERVICES: &str = "services";

/// What every machine runs, unless the description has the setting `services`.
const STANDARD_SERVICES: [&str; 6] = ["user", "chat", "collector", "console", "backup", "gateway"];

/// The connections of each service, and of the queue, to the database server. With five of them
/// on each of three machines, PostgreSQL's default limit of 100 leaves room for people.
const POOL_SIZE: usize = 5;

pub(crate) const SETTINGS_FILE: &str = "catena.toml";

/// The file with the key that signs tokens.
pub(crate) const AUTH_FILE: &str = "auth.yaml";

pub(crate) const UNIT_FILE: &str = "catena-member.service";
pub(crate) const UNIT: &str = include_str!("catena-member.service");

/// Where the unit of a machine expects its folder.
pub const INSTALLED_AT: &str = "/etc/catena-member";

/// Where the unit keeps all data.
pub const STATE_DIR: &str = "/var/lib/catena-member";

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
) -> Result<Settings> {
    let mut all = member(&description.hosts, host, token);
    let holder = Holder::Member(host.to_string());
    all.set("registry", "embedded");
    all.set("enable-store-auth", true);
    all.set("auth", AUTH_FILE);
    all.set("tls-cert", holder.certificate_file());
    all.set("tls-key", holder.key_file());
    all.set("services-ca", CA);
    if description.heals {
        all.set("member.auto-heal", true);
        all.set("member.auto-heal-marker", ".state/founded");
    }
    if description.renewal_lifetime.is_some() {
        all.set("member.renewals-file", RENEWALS_FILE);
    }

    let services = services(description, host, overrides)?;
    let port = |service: &str| {
        let listen = overrides.text(&format!("{service}.listen"));
        let fixed = PORTS.iter().find(|(name, _)| *name == service);
        listen.and_then(port_of).or(fixed.map(|(_, port)| *port))
    };
    let runs = |service: &str| services.iter().any(|name| name == service);
    for module in modules::all().iter().filter(|module| runs(module.name())) {
        let (name, key) = (module.name(), |key| format!("{}.{key}", module.name()));
        if let Some(port) = port(name) {
            let (listen, address) = (host.listen_address(port), host.with_port(port));
            if listen != address && !module.is_entry_point() {
                all.set(&key("advertise"), address);
            }
            all.set(&key("listen"), listen);
        }
        match (
            module.database().map(|it| it.in_cluster),
            &description.orders,
        ) {
            (Some(Placement::Store), _) => all.set(&key("database"), "store:"),
            (Some(Placement::Server), Orders::Database(url)) => {
                all.set(&key("database"), with_pool_size(url));
                all.set(QUEUE_URL, with_pool_size(url));
            }
            _ => {}
        }
    }
    if runs("gateway") && description.hides_unused_services {
        all.set(
            Offer::SETTING,
            Offer::text_for(&running_anywhere(description)?),
        );
    }
    if let (true, Some(port)) = (runs("console") && runs("gateway"), port("gateway")) {
        all.set("console.gateway", host.url(port));
        if overrides.text("gateway.tls-cert").is_none() {
            all.set("console.gateway-ca", CA);
        }
    }
    let mut all = all.with(overrides).without_empty();
    all.set(SERVICES, services);
    Ok(all)
}

/// The built-in services of all machines.
pub(crate) fn running_anywhere(description: &Description) -> Result<Vec<&'static dyn Module>> {
    let mut names = Vec::new();
    for host in &description.hosts {
        names.extend(services(description, host, &description.overrides(host))?);
    }
    let mut running = modules::all().to_vec();
    running.retain(|module| names.iter().any(|name| name == module.name()));
    Ok(running)
}

/// The listed or the standard services, and the order chain if it runs on this machine.
fn services(description: &Description, host: &Host, overrides: &Settings) -> Result<Vec<String>> {
    let listed = overrides.get(SERVICES).map(toml_text).transpose();
    let mut services: Vec<String> = match listed.map_err(|why| anyhow!("{SERVICES}: {why}"))? {
        Some(text) => catena_text::list(&text).map(str::to_owned).collect(),
        None => STANDARD_SERVICES.map(str::to_owned).to_vec(),
    };
    let has_chain = match &description.orders {
        Orders::None => false,
        Orders::Database(_) => true,
        Orders::On(machine) => machine == host,
    };
    for name in chain().filter(|_| has_chain) {
        if !services.iter().any(|listed| listed == name) {
            services.push(name.to_owned());
        }
    }
    Ok(services)
}

fn chain() -> impl Iterator<Item = &'static str> {
    let modules = modules::all().iter();
    modules.filter_map(|module| module.queue().map(|_| module.name()))
}

/// The most connections of one machine to the database server: the chain, its queue, and the
/// console's view of the queue.
pub(crate) fn connections_max() -> usize {
    (chain().count() + 2) * POOL_SIZE
}

fn with_pool_size(url: &str) -> String {
    match (url.contains("pool_max_conns="), url.contains('?')) {
        (true, _) => url.to_owned(),
        (false, true) => format!("{url}&pool_max_conns={POOL_SIZE}"),
        (false, false) => format!("{url}?pool_max_conns={POOL_SIZE}"),
    }
}

fn member(hosts: &[Host], host: &Host, token: Option<&str>) -> Settings {
    let mut settings = Settings::default();
    let mut set = |key: &str, value: toml::Value| settings.set(&format!("member.{key}"), value);
    let entry = |host: &Host| format!("{}={}", host.member_name(), host.url(PEER_PORT));
    let members = Vec::from_iter(hosts.iter().map(entry)).join(",");
    set("name", host.member_name().into());
    set("audit-log-dir", "audit".into());
    set("initial-cluster", members.into());
    match token {
        Some(token) => set("initial-cluster-token", token.into()),
        None => set("initial-cluster-state", "existing".into()),
    }
    let listen = |port| format!("https://{}", host.listen_address(port));
    set("listen-client-urls", listen(CLIENT_PORT).into());
    set("advertise-client-urls", host.url(CLIENT_PORT).into());
    set("listen-peer-urls", listen(PEER_PORT).into());
    set("initial-advertise-peer-urls", host.url(PEER_PORT).into());
    let holder = Holder::Member(host.to_string());
    for side in ["", "peer-"] {
        set(
            &format!("{side}cert-file"),
            holder.certificate_file().into(),
        );
        set(&format!("{side}key-file"), holder.key_file().into());
        set(&format!("{side}trusted-ca-file"), CA.into());
        set(&format!("{side}client-cert-auth"), true.into());
    }
    // The authority also signs the certificates of clients, which must not act as members.
    set("peer-cert-allowed-cn", MEMBER_NAME.into());
    // A machine with several addresses can connect from any of them.
    set("peer-skip-client-san-verification", true.into());
    settings
}
