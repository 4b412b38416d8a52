//! The start-up phase of PostgreSQL's protocol, between sqlx and a server.
//!
//! ```text
//! server ◄─ SSLRequest and the TLS handshake, which sqlx does not see
//! server ◄─ StartupMessage ◄─ sqlx
//! server ─► requests for the password, and then ReadyForQuery or an error ─► sqlx
//! ```

use std::io::{self, ErrorKind};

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

const SSL_REQUEST: &[u8] = b"\0\0\0\x08\x04\xd2\x16\x2f";

/// No message of a login is longer. A server with another protocol seems to announce a longer one.
const MESSAGE_BYTES_MAX: usize = 1 << 16;

const AUTHENTICATION: u8 = b'R';
const DATA_ROW: u8 = b'D';
const ERROR: u8 = b'E';
const QUERY: u8 = b'Q';
const READY: u8 = b'Z';

/// The type of a message, and its content.
type Message = (u8, Vec<u8>);

/// Connects to the server. Returns when the tunnel only has to copy bytes.
pub(super) async fn log_in(
    client: &mut UnixStream,
    address: &Address,
    tls: &Tls,
    needs_writer: bool,
) -> io::Result<Box<dyn Stream>> {
    let startup = with_length(&read_content(client).await?);
    let (mut server, (mut kind, mut content)) = start(address, tls, &startup).await?;
    while kind != READY {
        send(client, &message(kind, &content)).await?;
        // `AuthenticationOk` and `AuthenticationSASLFinal` need no answer.
        if kind == AUTHENTICATION && !matches!(content[..], [0, 0, 0, 0 | 12, ..]) {
            let (kind, answer) = read(client).await?;
            send(&mut server, &message(kind, &answer)).await?;
        }
        (kind, content) = read(&mut server).await?;
    }

    if needs_writer {
        check_writer(&mut server).await?;
    }
    send(client, &message(kind, &content)).await?;
    Ok(server)
}

/// As in `psql`, `allow` and `prefer` try the other kind of connection if the first is refused.
async fn start(
    address: &Address,
    tls: &Tls,
    startup: &[u8],
) -> io::Result<(Box<dyn Stream>, Message)> {
    let mode = match address.is_unix_socket() {
        true => Mode::Disable,
        false => tls.mode,
    };
    let encrypts = mode >= Mode::Prefer;
    let error = match attempt(address, encrypts.then_some(tls), startup).await {
        Ok(started) => return Ok(started),
        Err(error) => error,
    };

    let kinds = [ErrorKind::InvalidData, ErrorKind::PermissionDenied];
    if !matches!(mode, Mode::Allow | Mode::Prefer) || !kinds.contains(&error.kind()) {
        return Err(error);
    }

    let second = attempt(address, (!encrypts).then_some(tls), startup).await;
    if second.is_ok() && error.kind() == ErrorKind::InvalidData {
        tracing::warn!(%error, "connected to the database without TLS, as sslmode=prefer allows");
    }
    second.map_err(|_| error)
}

/// Sends the start-up message, and returns the first answer.
async fn attempt(
    address: &Address,
    tls: Option<&Tls>,
    startup: &[u8],
) -> io::Result<(Box<dyn Stream>, Message)> {
    let mut server = address.connect().await?;
    if let Some(tls) = tls {
        send(&mut server, SSL_REQUEST).await?;
        match server.read_u8().await? {
            b'S' => server = tls.connect(&address.name, server).await?,
            b'N' if tls.mode < Mode::Require => {}
            b'N' => return Err(not_offered()),
            _ => return Err(io::Error::other("the server is not PostgreSQL, or is full")),
        }
    }
    send(&mut server, startup).await?;
    let first = read(&mut server).await?;
    Ok((server, first))
}

async fn check_writer(server: &mut Box<dyn Stream>) -> io::Result<()> {
    send(server, &message(QUERY, b"SHOW transaction_read_only\0")).await?;
    loop {
        match read(server).await? {
            (DATA_ROW, row) if row.ends_with(b"on") => {
                let text = "the server is read-only, and target_session_attrs asks for a primary";
                return Err(io::Error::new(ErrorKind::ConnectionRefused, text));
            }
            (READY, _) => return Ok(()),
            _ => {}
        }
    }
}

/// An `ErrorResponse`.
pub(super) fn error(state: &str, cause: &io::Error) -> Vec<u8> {
    let fields = format!("SFATAL\0VFATAL\0C{state}\0M{cause}\0\0");
    message(ERROR, fields.as_bytes())
}

/// Converts an `ErrorResponse`.
fn refusal(fields: &[u8]) -> io::Error {
    let fields = String::from_utf8_lossy(fields);
    let field = |name: char| fields.split('\0').find_map(|it| it.strip_prefix(name));
    let kind = match field('C') {
        // `pg_hba.conf` refuses this kind of connection.
        Some("28000") => ErrorKind::PermissionDenied,
        // The server is starting or stopping, or has too many connections.
        Some("57P03" | "53300") => ErrorKind::ConnectionRefused,
        _ => ErrorKind::Other,
    };
    io::Error::new(kind, field('M').unwrap_or_default())
}

fn message(kind: u8, content: &[u8]) -> Vec<u8> {
    [vec![kind], with_length(content)].concat()
}

fn with_length(content: &[u8]) -> Vec<u8> {
    let length = content.len() as u32 + 4;
    [&length.to_be_bytes()[..], content].concat()
}

/// Reads a message. An `ErrorResponse` is an error.
async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Message> {
    match (stream.read_u8().await?, read_content(stream).await?) {
        (ERROR, fields) => Err(refusal(&fields)),
        message => Ok(message),
    }
}

async fn read_content(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let length = (stream.read_u32().await? as usize).checked_sub(4);
    let length = length.filter(|length| *length <= MESSAGE_BYTES_MAX);
    let length = length.ok_or_else(|| io::Error::other("the server is not PostgreSQL"))?;
    let mut content = vec![0; length];
    stream.read_exact(&mut content).await?;
    Ok(content)
}
