//! The ports of the services.

use std::{
    fmt,
    hash::{BuildHasher, RandomState},
    io,
    net::{Ipv4Addr, UdpSocket},
};

use anyhow::{Context, Result};
use catena_app::module::{Module, Source, Values};
use catena_gateway::{admin, nacos};
use catena_member_cli::container;
use catena_util::platform::{IS_LINUX, listen_alone};

use crate::modules;

/// The first port and the size of a range from which the system does not assign port 0.
const UNASSIGNED_MIN: u16 = if IS_LINUX { 61_000 } else { 47_000 };
const UNASSIGNED_COUNT: u16 = 2000;

/// The port of a service's first instance; 0 for a free port.
pub(super) fn default_port(module: &dyn Module) -> u16 {
    module.port_flag().map_or(0, |flag| flag.default)
}

/// The name of the setting with the address on which a service listens.
pub(super) fn listen_setting(module: &dyn Module) -> String {
    format!("{}.listen", module.name())
}

/// Applies `--port-offset` to the ports that nobody has set.
pub(super) fn move_defaults(values: &mut Values, offset: u16) -> Result<()> {
    let moved = |text: &str| {
        let Address { host, port } = Address::parse(text)?;
        let moved = port.checked_add(offset);
        let moved = moved
            .with_context(|| format!("--port-offset {offset} moves port {port} past 65535"))?;
        anyhow::Ok(format!("{host}:{moved}"))
    };

    for module in modules::started(values) {
        let name = listen_setting(module);
        if values.given(&name).is_none() && default_port(module) != 0 {
            values.set_default(&name, &moved(values.text(&name))?);
        }
    }

    if values.given(nacos::LISTEN_SETTING).is_none()
        && let Some(address) = nacos::address(values)
    {
        values.set(
            nacos::LISTEN_SETTING,
            &moved(&address)?,
            Source::Flag,
            "--port-offset",
        );
    }
    Ok(())
}

/// Gives each service a free port, unless the user has set its address.
pub(crate) fn use_free_ports(values: &mut Values) {
    for module in modules::started(values) {
        let name = listen_setting(module);
        if values.given(&name).is_none() {
            values.set(&name, "127.0.0.1:0", Source::Flag, &name);
        }
    }
}

/// The address of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    /// A name or an IP address; IPv6 is in brackets.
    pub(crate) host: String,
    /// 0 means any free port.
    pub(crate) port: u16,
}

impl Address {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let address = text.rsplit_once(':').and_then(|(host, port)| {
            let (host, port) = (host.to_owned(), port.parse().ok()?);
            Some(Self { host, port })
        });
        address.with_context(|| format!("expected HOST:PORT, found {text:?}"))
    }

    /// The address of the instance at `index`, if this is the address of the first instance.
    pub(crate) fn of_instance(mut self, index: u8) -> Result<Self> {
        let (first, count) = (self.port, index + 1);
        if first != 0 {
            let port = first.checked_add(index.into());
            self.port =
                port.with_context(|| format!("port {first} leaves no room for {count} services"))?;
        }
        Ok(self)
    }

    /// The host for clients on this machine.
    pub(crate) fn client_host(&self) -> &str {
        match self.host.as_str() {
            "0.0.0.0" => "127.0.0.1",
            "[::]" => "[::1]",
            host => host,
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// Assigns ports to services. Keep it while they run: it reserves the ports that it has selected.
#[derive(Debug, Default)]
pub(crate) struct ServicePorts {
    /// The ports that the store and the services need in any case.
    planned: Vec<u16>,
    reserved: Vec<ReservedPort>,
    /// A line for each service whose first instance is not where users may expect it.
    pub(crate) notes: Vec<String>,
}

impl ServicePorts {
    /// For `count` instances of each service, beside a store on `store_ports`.
    pub(crate) fn new(values: &Values, count: u8, store_ports: Vec<u16>) -> Result<Self> {
        let mut planned = store_ports;
        for module in modules::started(values)
            .iter()
            .filter(|it| !is_preference(**it, values))
        {
            let first = Address::parse(values.text(&listen_setting(*module)))?.port;
            planned.extend((first..=u16::MAX).take(count.into()));
        }
        for index in 0..count {
            planned.push(admin_address(values, index)?.port);
        }
        Ok(Self {
            planned,
            ..Self::default()
        })
    }

    /// Sets the addresses of the instances at `index`, and returns them in the order of
    /// [`modules::started`]. A service with a port flag gets a definite port, which can be printed.
    pub(crate) fn assign(&mut self, values: &mut Values, index: u8) -> Result<Vec<Address>> {
        self.assign_admin_port(values, index)?;

        let mut addresses = Vec::new();
        for module in &modules::started(values) {
            let name = listen_setting(*module);
            let mut address = Address::parse(values.text(&name))?.of_instance(index)?;
            if is_preference(*module, values) && !self.reserve(address.port) {
                if index == 0 {
                    let (port, title) = (address.port, module.title().to_lowercase());
                    self.notes.push(format!(
                        "port {port} is in use, so the {title} takes a free port"
                    ));
                }
                address.port = 0;
            }

            if address.port == 0 && module.port_flag().is_some() {
                address.port = self.select()?;
            }
            if index == 0 && ["gateway", "console"].contains(&module.name()) {
                self.notes.extend(container_note(module.name(), &address));
            }
            values.set(&name, &address.to_string(), Source::Flag, &name);
            addresses.push(address);
        }
        Ok(addresses)
    }

    /// Call it while `values` have the gateway's address as the user has given it.
    fn assign_admin_port(&mut self, values: &mut Values, index: u8) -> Result<()> {
        let mut address = admin_address(values, index)?;
        if address.port == 0 {
            address.port = self.select()?;
        }
        let text = address.to_string();
        values.set(
            admin::LISTEN_SETTING,
            &text,
            Source::Flag,
            admin::LISTEN_FLAG,
        );
        Ok(())
    }

    /// Reserves a free port.
    fn select(&mut self) -> Result<u16> {
        let port = ReservedPort::select(&self.planned).context("cannot find a free port")?;
        Ok(self.reserved.push_mut(port).number)
    }

    /// Reserves a port, and returns whether it was available.
    fn reserve(&mut self, port: u16) -> bool {
        !self.planned.contains(&port)
            && ReservedPort::reserve(port)
                .map(|port| self.reserved.push(port))
                .is_ok()
    }
}

/// The admin port of the gateway at `index`, if `values` are those of the first gateway.
fn admin_address(values: &Values, index: u8) -> Result<Address> {
    let mut own = values.clone();
    for name in ["gateway.listen", admin::LISTEN_SETTING] {
        if !values.text(name).is_empty() {
            let address = Address::parse(values.text(name))?.of_instance(index)?;
            own.set(name, &address.to_string(), Source::Flag, name);
        }
    }
    Address::parse(&admin::address(&own))
}

fn container_note(service: &str, Address { host, port }: &Address) -> Option<String> {
    (container::is_inside() && host == "127.0.0.1").then(|| {
        format!("only this container reaches the {service}: add --{service}-listen :{port}, and --auth or --insecure")
    })
}

/// Whether a service may get another port than that in its settings.
fn is_preference(module: &dyn Module, values: &Values) -> bool {
    module.port_flag().is_some_and(|flag| flag.has_fallback)
        && values.given(&listen_setting(module)).is_none()
}

/// A free TCP port that no other `catena up` or `catena dev` selects while this value exists.
#[derive(Debug)]
pub(crate) struct ReservedPort {
    pub(crate) number: u16,
    /// A UDP socket on the same port number serves as the lock. The TCP port must stay free, because
    /// the service binds it at each start.
    _lock: UdpSocket,
}

impl ReservedPort {
    /// Selects a port that is not `planned` for something else. It is outside the range for port 0
    /// if possible, so that no other service gets it before its own service has started.
    pub(crate) fn select(planned: &[u16]) -> io::Result<Self> {
        let random = |attempt| RandomState::new().hash_one(attempt) as u16;
        let ports = (0..20).map(|attempt| UNASSIGNED_MIN + random(attempt) % UNASSIGNED_COUNT);
        let ports = ports.filter(|port| !planned.contains(port));
        // Port 0 needs several attempts too: the system assigns a UDP port, whose TCP port may be in use.
        let found = ports.chain([0; 10]).map(Self::reserve).find(Result::is_ok);
        found.unwrap_or_else(|| Self::reserve(0))
    }

    /// Fails if the port is reserved or in use.
    pub(crate) fn reserve(port: u16) -> io::Result<Self> {
        let lock = UdpSocket::bind((Ipv4Addr::LOCALHOST, port))?;
        let number = lock.local_addr()?.port();
        listen_alone(&format!("127.0.0.1:{number}"))?;
        // Clients of `localhost` try IPv6 first. Other errors mean that the machine has no IPv6.
        if let Err(error) = listen_alone(&format!("[::1]:{number}"))
            && error.kind() == io::ErrorKind::AddrInUse
        {
            return Err(error);
        }
        Ok(Self {
            number,
            _lock: lock,
        })
    }
}
