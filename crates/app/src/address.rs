//! The address and the id under which an instance is registered.

use std::net::SocketAddr;

pub use catena_util::default_route_address;

/// The distance from a gateway's public port to its admin port. Neighbouring gateways stay far from
/// each other's admin ports. Multiples of 1000 would lead from one usual port to another, as from 8000
/// to the console's 9000.
const ADMIN_PORT_OFFSET: u16 = 1500;

/// The admin port of a gateway with this public port: above it, or below it if there is no room above.
/// 0, which selects a free port, gives 0.
pub fn default_admin_port(public: u16) -> u16 {
    if public == 0 {
        return 0;
    }
    let above = public.checked_add(ADMIN_PORT_OFFSET);
    above.unwrap_or_else(|| public - ADMIN_PORT_OFFSET)
}

/// An address to listen on. Without a host, it means all addresses of this machine.
pub(crate) fn listen_address(address: &str) -> String {
    match address.strip_prefix(':') {
        Some(port) => format!("0.0.0.0:{port}"),
        None => address.to_owned(),
    }
}

/// The address of a listener at `host`, or else at the address of the default route; `None` if
/// there is no such route.
fn machine_address(host: Option<&str>, port: u16) -> Option<String> {
    let host = host.map(str::to_owned).or_else(default_route_address)?;
    Some(catena_text::Url::http(host, port).address())
}

/// Whether only callers on this machine can connect to an address.
pub(crate) fn is_loopback(address: &str) -> bool {
    match address.parse::<SocketAddr>() {
        Ok(address) => address.ip().is_loopback(),
        Err(_) => address.starts_with("localhost:"),
    }
}

/// The address and the id under which a service is registered. What is not set is made from the
/// address that it listens on. Callers cannot connect to 0.0.0.0, so the address of the machine
/// replaces it; `None` if that address is unknown.
///
/// `host` is the address of a machine that shares its store with other machines. Their instances
/// can all listen on the same loopback address, so the id is made from `host`.
pub(crate) fn registered_address_and_id(
    advertise: Option<String>,
    id: Option<String>,
    listening: SocketAddr,
    host: Option<&str>,
) -> Option<(String, String)> {
    let address = match advertise {
        Some(address) => address,
        None if listening.ip().is_unspecified() => machine_address(host, listening.port())?,
        None => listening.to_string(),
    };
    let id = id.unwrap_or_else(|| match host.filter(|_| is_loopback(&address)) {
        Some(host) => instance_id(&format!("{host}-{}", listening.port())),
        None => instance_id(&address),
    });
    Some((address, id))
}

/// Converts an address into a valid instance id.
pub fn instance_id(address: &str) -> String {
    let valid = |c: char| {
        if c.is_ascii_alphanumeric() || c == '.' {
            c.to_ascii_lowercase()
        } else {
            '-'
        }
    };
    let id: String = address.chars().map(valid).collect();
    id.trim_matches('-').to_owned()
}

#[cfg(test)]
mod tests {
    use catena_registry::ServiceName;

    use super::*;

    #[test]
    fn address_is_converted_to_a_valid_id() {
        for (address, id) in [
            ("127.0.0.1:50051", "127.0.0.1-50051"),
            ("[::1]:7", "1--7"),
            ("Host.Example:7", "host.example-7"),
        ] {
            assert_eq!(instance_id(address), id);
            assert!(ServiceName::new(id).is_ok(), "{id}");
        }
    }

    #[test]
    fn loopback_addresses_are_recognised() {
        for address in ["127.0.0.1:80", "127.1.2.3:80", "[::1]:80", "localhost:80"] {
            assert!(is_loopback(address), "{address}");
        }
        for address in ["10.0.0.1:80", "[2001:db8::1]:80", "localhost.example:80"] {
            assert!(!is_loopback(address), "{address}");
        }
    }

    #[test]
    fn address_and_id_are_made_from_the_listener_and_the_machine() {
        for (listening, host, address, id) in [
            ("127.0.0.1:80", None, "127.0.0.1:80", "127.0.0.1-80"),
            (
                "127.0.0.1:80",
                Some("10.0.0.2"),
                "127.0.0.1:80",
                "10.0.0.2-80",
            ),
            ("0.0.0.0:80", Some("10.0.0.2"), "10.0.0.2:80", "10.0.0.2-80"),
            ("[::]:80", Some("fd00::2"), "[fd00::2]:80", "fd00--2--80"),
        ] {
            let found = registered_address_and_id(None, None, listening.parse().unwrap(), host);
            assert_eq!(found, Some((address.to_owned(), id.to_owned())));
        }

        let detected = registered_address_and_id(None, None, "0.0.0.0:80".parse().unwrap(), None);
        assert!(detected.is_none_or(|(address, _)| !address.starts_with("0.0.0.0")));
    }
}
