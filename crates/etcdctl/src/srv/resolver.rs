//! [`Resolver`]: the name servers of this machine, and the exchange with them.

use std::{
    collections::BTreeSet,
    env, fs,
    hash::{BuildHasher, RandomState},
    io::{self, ErrorKind, Read, Write},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket},
    time::{Duration, Instant},
};

use super::message::{Query, Response};

/// Names the server to ask, in place of those in `/etc/resolv.conf`.
const SERVER_VARIABLE: &str = "SRV_NAMESERVER";

const DNS_PORT: u16 = 53;

/// The time for one answer, and how often each server is asked: the defaults of `resolv.conf`.
const TIMEOUT: Duration = Duration::from_secs(5);
const ATTEMPTS: usize = 2;

/// The settings of `resolv.conf`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Resolver {
    servers: Vec<SocketAddr>,
    /// Domains that are appended to a name without a final dot.
    search: Vec<String>,
    /// A name with so many dots is first tried without a search domain.
    ndots: usize,
}

impl Resolver {
    pub(super) fn from_system() -> io::Result<Self> {
        // As in the C library, the defaults apply if the file cannot be read.
        let text = fs::read("/etc/resolv.conf").unwrap_or_default();
        let mut resolver = Self::parse(&String::from_utf8_lossy(&text));
        if let Some(server) = env::var_os(SERVER_VARIABLE).filter(|text| !text.is_empty()) {
            let invalid = || {
                io::Error::other(format!(
                    "invalid value {server:?} for {SERVER_VARIABLE}: expected an IP address with an optional port, such as 127.0.0.1:8600"
                ))
            };
            let address = server.to_str().and_then(server_address);
            resolver.servers = vec![address.ok_or_else(invalid)?];
        }
        Ok(resolver)
    }

    fn parse(text: &str) -> Self {
        let (mut servers, mut search, mut ndots) = (Vec::new(), Vec::new(), 1);
        for line in text.trim_start_matches('\u{feff}').lines() {
            let line = line.split(['#', ';']).next().unwrap_or_default();
            let mut words = line.split_whitespace();
            match words.next() {
                Some("nameserver") => servers.extend(words.next().and_then(server_address)),
                Some("search" | "domain") => search = words.map(str::to_owned).collect(),
                Some("options") => {
                    let given = words.find_map(|word| word.strip_prefix("ndots:")?.parse().ok());
                    ndots = given.unwrap_or(ndots);
                }
                _ => {}
            }
        }

        if servers.is_empty() {
            servers.push((Ipv4Addr::LOCALHOST, DNS_PORT).into());
        }
        search.retain(|domain: &String| domain != ".");
        Self {
            servers,
            search,
            ndots,
        }
    }

    /// The SRV records of `name`, as `host:port`; empty if there are none.
    pub(super) fn lookup(&self, name: &str) -> io::Result<BTreeSet<String>> {
        let mut result = Ok(BTreeSet::new());
        for candidate in self.candidates(name) {
            match self.ask(&candidate) {
                Ok(targets) if targets.is_empty() => {}
                Ok(targets) => return Ok(targets),
                // The records of a later candidate could be those of another cluster.
                Err(error) if error.kind() == ErrorKind::TimedOut => return Err(error),
                Err(error) => result = result.and(Err(error)),
            }
        }
        result
    }

    /// The complete names that `name` can stand for, in the order in which they are tried.
    fn candidates(&self, name: &str) -> Vec<String> {
        let search = self.search.iter().filter(|_| !name.ends_with('.'));
        let mut names: Vec<String> = search.map(|domain| format!("{name}.{domain}")).collect();
        match name.matches('.').count() >= self.ndots {
            true => names.insert(0, name.to_owned()),
            false => names.push(name.to_owned()),
        }
        names
    }

    /// Asks one server after the other, until one of them answers.
    fn ask(&self, name: &str) -> io::Result<BTreeSet<String>> {
        // The keys of the hasher come from the system's random numbers.
        let query = Query::new(RandomState::new().hash_one(name) as u16, name)?;
        let mut failure = io::Error::other("there is no name server");
        for server in self.servers.repeat(ATTEMPTS) {
            let (kind, cause) = match exchange(&query, server) {
                Ok(targets) => return Ok(targets),
                Err(error) => match error.kind() {
                    ErrorKind::WouldBlock | ErrorKind::TimedOut => {
                        (ErrorKind::TimedOut, format!("no answer within {TIMEOUT:?}"))
                    }
                    kind => (kind, error.to_string()),
                },
            };
            failure = io::Error::new(kind, format!("name server {server}: {cause}"));
        }
        Err(failure)
    }
}

fn server_address(text: &str) -> Option<SocketAddr> {
    let with_default_port = |ip: IpAddr| SocketAddr::new(ip, DNS_PORT);
    let address = text.trim().parse();
    address.or(text.trim().parse().map(with_default_port)).ok()
}

fn exchange(query: &Query, server: SocketAddr) -> io::Result<BTreeSet<String>> {
    for send in [send_datagram, send_on_stream] {
        if let Response::Targets(targets) = query.parse_response(&send(query, server)?)? {
            return Ok(targets);
        }
    }
    Err(io::Error::other("the response over TCP is truncated"))
}

fn send_datagram(query: &Query, server: SocketAddr) -> io::Result<Vec<u8>> {
    let socket = match server {
        SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?,
        SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?,
    };
    socket.connect(server)?;
    socket.send(query.bytes())?;

    let deadline = Instant::now() + TIMEOUT;
    let mut buffer = vec![0; u16::MAX.into()];
    while let Some(left) = deadline.checked_duration_since(Instant::now()) {
        socket.set_read_timeout(Some(left))?;
        let length = socket.recv(&mut buffer)?;
        if query.is_answered_by(&buffer[..length]) {
            return Ok(buffer[..length].to_vec());
        }
    }
    Err(ErrorKind::TimedOut.into())
}

/// On TCP, each message follows its length.
fn send_on_stream(query: &Query, server: SocketAddr) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect_timeout(&server, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let mut length = (query.bytes().len() as u16).to_be_bytes();
    stream.write_all(&[&length[..], query.bytes()].concat())?;
    stream.read_exact(&mut length)?;
    let mut message = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut message)?;
    Ok(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_and_search_domains_are_read() {
        let text = "\u{feff}nameserver 127.0.0.2\r\n# nameserver 127.0.0.3\nnameserver ::1\n\
                    domain old\nsearch a.svc svc . # comment\noptions edns0 ndots:3\n";
        let resolver = Resolver::parse(text);
        let servers = ["127.0.0.2:53", "[::1]:53"].map(|text| text.parse().unwrap());
        assert_eq!(resolver.servers, servers);

        for (name, candidates) in [
            ("_s._tcp.x", "_s._tcp.x.a.svc _s._tcp.x.svc _s._tcp.x"),
            (
                "_s._tcp.x.y",
                "_s._tcp.x.y _s._tcp.x.y.a.svc _s._tcp.x.y.svc",
            ),
            ("_s._tcp.x.", "_s._tcp.x."),
        ] {
            assert_eq!(resolver.candidates(name).join(" "), candidates);
        }
        assert_eq!(Resolver::parse(""), Resolver::parse("nameserver 127.0.0.1"));
    }
}
