//! Finds a program behind Envoy that other machines can call directly, without the rules of the mesh.

use std::{
    fs::File,
    io::{BufRead, BufReader},
    time::Duration,
};

use tokio::time::sleep;

/// The TCP sockets of this network namespace. Each table begins with a heading, and then the listeners.
const TABLES: [&str; 2] = ["/proc/net/tcp", "/proc/net/tcp6"];

/// The state of a listener in these tables.
const LISTEN: &str = "0A";

const INTERVAL: Duration = Duration::from_secs(1);

/// Completes when a socket listens at this port on all addresses, as many servers do by default. A listener
/// on one other address may belong to another program.
pub(super) async fn wait_until_open(port: u16) {
    while !TABLES.into_iter().any(|table| is_open(table, port)) {
        sleep(INTERVAL).await;
    }
}

fn is_open(table: &str, port: u16) -> bool {
    let Ok(table) = File::open(table) else {
        return false;
    };
    let lines = BufReader::new(table).lines().skip(1);
    let mut listeners = lines.map_while(|line| listener(&line.ok()?));
    listeners.any(|found| found == (true, port))
}

/// Whether a listener has all addresses, and its port, from a line such as
/// `0: 00000000:1388 00000000:0000 0A …`. `None` if the socket does not listen.
fn listener(line: &str) -> Option<(bool, u16)> {
    let mut fields = line.split_whitespace();
    let (ip, port) = fields.nth(1)?.split_once(':')?;
    fields.nth(1).filter(|state| *state == LISTEN)?;
    let is_unspecified = ip.bytes().all(|digit| digit == b'0');
    Some((is_unspecified, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn only_a_listener_on_all_addresses_is_open() {
        for (address, expected) in [("127.0.0.1:0", false), ("0.0.0.0:0", true)] {
            let listener = TcpListener::bind(address).unwrap();
            let port = listener.local_addr().unwrap().port();
            assert_eq!(is_open(TABLES[0], port), expected, "{address}");
        }
    }
}
