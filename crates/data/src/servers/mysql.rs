//! The connection phase of MySQL's protocol, between sqlx and a server.
//!
//! ```text
//! server ─► greeting ─► sqlx
//! server ◄─ SSLRequest and the TLS handshake, which sqlx does not see
//! server ◄─ response ◄─ sqlx
//! server ─► requests for the password, and then OK or an error ─► sqlx
//! ```
//!
//! On a secure connection, the server expects the password as plain text. sqlx takes its connection
//! for insecure, so the tunnel answers these requests.

use std::io;

use catena_tls::Stream;
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    net::UnixStream,
};

use super::{
    target::Address,
    tls::{Mode, Tls, not_offered},
    tunnel::send,
};

/// The capability `CLIENT_SSL`, in the second byte of the capabilities.
const SSL: u8 = 0x08;

/// An `SSLRequest` is this many bytes from the start of the client's response.
const SSL_REQUEST_BYTES: usize = 32;

/// No packet of a login is longer. A server with another protocol seems to announce a longer one.
const PACKET_BYTES_MAX: u32 = 1 << 16;

const OK: u8 = 0x00;
const MORE_DATA: u8 = 0x01;
const SWITCH_METHOD: u8 = 0xfe;
const ERROR: u8 = 0xff;

/// The two answers of `caching_sha2_password` to the hash of a password.
const IS_CACHED: u8 = 0x03;
const NEEDS_PASSWORD: u8 = 0x04;

/// Connects to the server. Returns when the tunnel only has to copy bytes.
pub(super) async fn log_in(
    client: &mut UnixStream,
    address: &Address,
    tls: &Tls,
    password: &str,
) -> io::Result<Box<dyn Stream>> {
    let mut server = address.connect().await?;
    let (_, greeting) = read(&mut server).await?;
    let encrypts = match tls.mode {
        _ if greeting.first() == Some(&ERROR) => false,
        Mode::Disable => false,
        Mode::Allow | Mode::Prefer => offers_tls(&greeting) && !address.is_unix_socket(),
        _ if offers_tls(&greeting) => true,
        _ => return Err(not_offered()),
    };

    send(client, &packet(0, &greeting)).await?;
    if !encrypts && !address.is_unix_socket() {
        return Ok(server);
    }

    let (mut number, mut response) = read(client).await?;
    if encrypts {
        let request = response.get_mut(..SSL_REQUEST_BYTES);
        let request = request.ok_or(io::ErrorKind::UnexpectedEof)?;
        request[1] |= SSL;
        send(&mut server, &packet(number, request)).await?;
        server = tls.connect(&address.name, server).await?;
        number = number.wrapping_add(1);
    }

    send(&mut server, &packet(number, &response)).await?;
    authenticate(client, &mut server, password).await?;
    Ok(server)
}

async fn authenticate(
    client: &mut UnixStream,
    server: &mut Box<dyn Stream>,
    password: &str,
) -> io::Result<()> {
    loop {
        let (number, request) = read(server).await?;
        let needs_password = match &request[..] {
            [SWITCH_METHOD, method @ ..] => method.starts_with(b"sha256_password\0"),
            request => request == [MORE_DATA, NEEDS_PASSWORD],
        };
        let answer = if needs_password {
            format!("{password}\0").into_bytes()
        } else {
            send(client, &packet(number, &request)).await?;
            match request[..] {
                [OK | ERROR, ..] => return Ok(()),
                [MORE_DATA, IS_CACHED] => continue,
                _ => read(client).await?.1,
            }
        };
        send(server, &packet(number.wrapping_add(1), &answer)).await?;
    }
}

/// After the server's version come its NUL, the connection's id, 8 bytes of the nonce, a filler,
/// and the capabilities.
fn offers_tls(greeting: &[u8]) -> bool {
    let version_end = greeting.iter().position(|byte| *byte == 0);
    let capabilities = version_end.and_then(|end| greeting.get(end + 1 + 4 + 8 + 1 + 1));
    capabilities.is_some_and(|byte| byte & SSL != 0)
}

/// An error packet with the number of `CR_CONN_HOST_ERROR`.
pub(super) fn error(state: &str, cause: &io::Error) -> Vec<u8> {
    let (number, text) = (2003_u16.to_le_bytes(), format!("#{state}{cause}"));
    packet(0, &[&[ERROR][..], &number, text.as_bytes()].concat())
}

fn packet(number: u8, payload: &[u8]) -> Vec<u8> {
    [&payload.len().to_le_bytes()[..3], &[number], payload].concat()
}

/// Reads a packet, and returns its sequence number and its payload.
async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<(u8, Vec<u8>)> {
    let [low, middle, high, number] = stream.read_u32_le().await?.to_le_bytes();
    let length = u32::from_le_bytes([low, middle, high, 0]);
    if length > PACKET_BYTES_MAX {
        return Err(io::Error::other("the server is not MySQL or MariaDB"));
    }
    let mut payload = vec![0; length as usize];
    stream.read_exact(&mut payload).await?;
    Ok((number, payload))
}
