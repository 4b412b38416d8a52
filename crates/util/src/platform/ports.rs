//! The TCP listeners of this machine, and their connections.

use std::{
    collections::HashSet,
    fs::File,
    io::{self, BufRead, BufReader},
    net::{SocketAddr, TcpListener, TcpStream, ToSocketAddrs},
    time::Duration,
};

use super::{IS_LINUX, command::output};

/// The TCP sockets of this network namespace. Each table begins with a heading, and then the listeners.
const TABLES: [&str; 2] = ["/proc/net/tcp", "/proc/net/tcp6"];

/// The states of a listener and of an open connection in these tables.
const LISTEN: &str = "0A";
const ESTABLISHED: &str = "01";

/// The kernel answers a local connection at once, unless a firewall drops it.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(100);

/// Listens on `HOST:PORT`, unless another listener serves that address. macOS would let a listener on
/// 127.0.0.1 take the clients of a listener on all addresses, such as a port that Docker publishes.
pub fn listen_alone(address: &str) -> io::Result<TcpListener> {
    if !IS_LINUX && address.to_socket_addrs()?.any(is_served_locally) {
        return Err(io::ErrorKind::AddrInUse.into());
    }
    TcpListener::bind(address)
}

fn is_served_locally(address: SocketAddr) -> bool {
    let is_local = address.ip().is_loopback() || address.ip().is_unspecified();
    is_local && address.port() != 0 && TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok()
}

/// The shell command that shows which process listens on a port.
pub fn command_to_find_listener(port: &str) -> String {
    match IS_LINUX {
        true => format!("ss -ltnp 'sport = :{port}'"),
        false => format!("lsof -nP -iTCP:{port} -sTCP:LISTEN"),
    }
}

/// Whether a socket listens at this port on all addresses. On macOS, this blocks while `netstat` runs.
pub fn listens_on_all_addresses(port: u16) -> bool {
    match IS_LINUX {
        true => TABLES.into_iter().any(|table| is_open(table, port)),
        false => is_open_in_netstat(&netstat(), port),
    }
}

/// The number of open connections whose local end has this port. On macOS, this blocks while `netstat` runs.
pub fn connections_at(port: u16) -> usize {
    if !IS_LINUX {
        return connections_in_netstat(&netstat(), port);
    }
    let all = TABLES.into_iter().flat_map(sockets);
    let open = all.filter(|socket| socket.state == ESTABLISHED && socket.port == port);
    // A table that changes while it is read can repeat a line.
    HashSet::<_>::from_iter(open.map(|socket| socket.peer)).len()
}

fn netstat() -> String {
    output("/usr/sbin/netstat", &["-an", "-p", "tcp"])
}

/// The local addresses of the sockets in this state, such as `*.8080`.
fn addresses_in_netstat<'a>(table: &'a str, state: &'a str) -> impl Iterator<Item = &'a str> {
    table.lines().filter_map(move |line| {
        let mut fields = line.split_whitespace();
        let address = fields.nth(3)?;
        (fields.nth(1)? == state).then_some(address)
    })
}

fn is_open_in_netstat(table: &str, port: u16) -> bool {
    let wildcard = format!("*.{port}");
    addresses_in_netstat(table, "LISTEN").any(|address| address == wildcard)
}

fn connections_in_netstat(table: &str, port: u16) -> usize {
    let suffix = format!(".{port}");
    addresses_in_netstat(table, "ESTABLISHED")
        .filter(|address| address.ends_with(&suffix))
        .count()
}

fn is_open(table: &str, port: u16) -> bool {
    let mut listeners = sockets(table).take_while(|socket| socket.state == LISTEN);
    listeners.any(|listener| listener.has_all_addresses && listener.port == port)
}

/// A socket, with the port of its local end.
struct Socket {
    has_all_addresses: bool,
    port: u16,
    peer: String,
    state: String,
}

/// The sockets in one of the [`TABLES`]; none if it cannot be read.
fn sockets(table: &str) -> impl Iterator<Item = Socket> {
    let files = File::open(table).into_iter();
    let lines = files.flat_map(|file| BufReader::new(file).lines().skip(1));
    lines.map_while(|line| socket(&line.ok()?))
}

/// Parses a line such as `0: 00000000:1388 00000000:0000 0A …`.
fn socket(line: &str) -> Option<Socket> {
    let mut fields = line.split_whitespace();
    let (ip, port) = fields.nth(1)?.split_once(':')?;
    Some(Socket {
        has_all_addresses: ip.bytes().all(|digit| digit == b'0'),
        port: u16::from_str_radix(port, 16).ok()?,
        peer: fields.next()?.to_owned(),
        state: fields.next()?.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_listener_on_all_addresses_is_open() {
        for (address, expected) in [("127.0.0.1:0", false), ("0.0.0.0:0", true)] {
            let listener = listen_alone(address).unwrap();
            let port = listener.local_addr().unwrap().port();
            assert_eq!(listens_on_all_addresses(port), expected, "{address}");
            let loopback = format!("127.0.0.1:{port}");
            assert!(is_served_locally(loopback.parse().unwrap()), "{address}");
            assert!(listen_alone(&loopback).is_err(), "{address}");
        }
    }

    #[test]
    fn only_open_connections_to_the_port_are_counted() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let connect = || {
            (
                TcpStream::connect(address).unwrap(),
                listener.accept().unwrap(),
            )
        };
        // Sockets of other programs can have the same port, at other addresses.
        let others = connections_at(address.port());
        let _open = [connect(), connect()];
        let (_client, server) = connect();
        drop(server);
        assert_eq!(connections_at(address.port()), others + 2);
    }

    #[test]
    fn the_table_of_macos_is_parsed() {
        let connections =
            "tcp4 0 0 10.0.0.1.80 10.0.0.2.5000 ESTABLISHED\ntcp4 0 0 *.80 *.* LISTEN";
        let found = [80, 0, 5000].map(|port| connections_in_netstat(connections, port));
        assert_eq!(found, [1, 0, 0]);

        let table =
            "tcp46 0 0 *.80 *.* LISTEN\ntcp4 0 0 127.0.0.1.81 *.* LISTEN\ntcp4 0 0 *.82 *.* CLOSED";
        let found = [80, 8, 81, 82].map(|port| is_open_in_netstat(table, port));
        assert_eq!(found, [true, false, false, false]);
    }
}
