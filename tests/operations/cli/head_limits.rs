//! The flags of a gateway that limit URLs and headers.

use std::{
    io::{BufRead, BufReader, Write},
    net::{Ipv4Addr, TcpStream},
};

use framework::free_port_range;

use crate::{RunningProgram, STEP_TIMEOUT, catena, wait_until};

/// The status of `GET /healthz` with a query of this length and with these headers.
fn status(port: u16, query_bytes: usize, headers: &str) -> Option<u16> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
    stream.set_read_timeout(Some(STEP_TIMEOUT)).unwrap();
    let query = "q".repeat(query_bytes);
    let request = format!("GET /healthz?{query} HTTP/1.1\r\nhost: localhost\r\n{headers}\r\n");
    stream.write_all(request.as_bytes()).ok()?;
    let line = BufReader::new(stream).lines().next()?.ok()?;
    line.split(' ').nth(1)?.parse().ok()
}

#[test]
fn flags_raise_the_limits_for_urls_and_headers() {
    let dir = tempfile::tempdir().unwrap();
    let port = free_port_range(3);
    let [client, peer] = [1, 2].map(|offset| format!("http://127.0.0.1:{}", port + offset));
    let args = format!(
        "run gateway --registry embedded --data-dir data --gateway-listen 127.0.0.1:{port} \
         --listen-client-urls {client} --advertise-client-urls {client} --listen-peer-urls {peer} \
         --gateway-url-bytes-max 20000 --gateway-header-bytes-max 70000 --gateway-headers-max 150"
    );
    let _gateway = RunningProgram::start(catena().args(args.split(' ')).current_dir(dir.path()));
    wait_until("the gateway responds", || status(port, 0, "") == Some(200));

    let long = |bytes: usize| format!("x-long: {}\r\n", "a".repeat(bytes));
    let many = |count: usize| "x-short: a\r\n".repeat(count);
    for (case, query_bytes, headers, expected) in [
        ("below the limits", 19_000, long(68_000) + &many(140), 200),
        ("long URL", 20_000, String::new(), 414),
        ("long header", 0, long(70_000), 431),
        ("many headers", 0, many(150), 431),
    ] {
        let found = status(port, query_bytes, &headers);
        assert_eq!(found, Some(expected), "{case}");
    }
}
