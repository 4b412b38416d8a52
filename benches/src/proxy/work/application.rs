//! [`Application`]: the upstream, whose response depends on the path.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::LazyLock,
};

use anyhow::{Context, Result, ensure};
use tokio::{
    io::{self, AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
};

use crate::proxy::case::SMALL_BODY;

/// The key that clients send to open a WebSocket, and the reply to it: the example of RFC 6455.
pub(super) const WEBSOCKET_KEY: &str = "dGhlIHNhbXBsZSBub25jZQ==";
const WEBSOCKET_ACCEPT: &str = "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=";

/// The first event of each stream.
pub(super) const EVENT: &str = "data: open\n\n";

/// The size of the buffer for reading.
pub(super) const READ_BYTES: usize = 64 * 1024;

/// Records in JSON. Each body is a part of this text.
pub(super) static TEXT: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let record = |id: u32| {
        let price = id * 7919 % 10_000;
        format!(r#"{{"id":{id},"name":"item {id}","price":{price},"in_stock":true}},"#)
    };
    String::from_iter((0..20_000).map(record)).into_bytes()
});

/// A server that runs as long as its runtime.
pub(super) struct Application {
    pub(super) address: SocketAddr,
}

/// The first line and the headers of a message, in lower case.
pub(super) struct Head(pub(super) String);

impl Application {
    pub(super) async fn start() -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                // A connection ends with an error when the proxy closes it. Clients report real failures.
                tokio::spawn(serve(stream));
            }
        });
        Ok(Self { address })
    }
}

async fn serve(stream: TcpStream) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut stream = BufReader::with_capacity(READ_BYTES, stream);
    loop {
        let head = Head::read(&mut stream).await?;
        head.skip_body(&mut stream).await?;
        let path = head.0.split(' ').nth(1).context("there is no path")?;

        match path.split('/').skip(2).collect::<Vec<_>>()[..] {
            ["events"] => {
                let response = format!(
                    "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\nx-accel-buffering: no\r\n\
                     transfer-encoding: chunked\r\n\r\n{:x}\r\n{EVENT}\r\n",
                    EVENT.len()
                );
                stream.write_all(response.as_bytes()).await?;
            }
            ["socket"] => {
                let response = format!(
                    "HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
                     sec-websocket-accept: {WEBSOCKET_ACCEPT}\r\n\r\n"
                );
                stream.write_all(response.as_bytes()).await?;
            }
            ["endless"] => {
                stream.write_all(&json_head(1 << 40)).await?;
                loop {
                    stream.write_all(&TEXT).await?;
                }
            }
            ["text", length] => respond(&mut stream, &TEXT[..length.parse()?]).await?,
            _ => respond(&mut stream, SMALL_BODY.as_bytes()).await?,
        }
    }
}

async fn respond(stream: &mut BufReader<TcpStream>, body: &[u8]) -> io::Result<()> {
    let response = [&json_head(body.len() as u64), body].concat();
    stream.write_all(&response).await
}

fn json_head(length: u64) -> Vec<u8> {
    format!("HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: {length}\r\n\r\n")
        .into_bytes()
}

impl Head {
    pub(super) async fn read(stream: &mut (impl AsyncBufRead + Unpin)) -> Result<Self> {
        let mut text = String::new();
        while !text.ends_with("\r\n\r\n") {
            let length = stream.read_line(&mut text).await?;
            ensure!(length > 0, "the connection has ended");
        }
        Ok(Self(text.to_ascii_lowercase()))
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        let value = |line| str::strip_prefix(line, name)?.strip_prefix(": ");
        self.0.lines().find_map(value)
    }

    /// Reads the body that follows this head, and returns its length.
    pub(super) async fn skip_body(&self, stream: &mut (impl AsyncBufRead + Unpin)) -> Result<u64> {
        if self.header("transfer-encoding").is_none() {
            return skip(
                stream,
                self.header("content-length").unwrap_or("0").parse()?,
            )
            .await;
        }

        let mut total = 0;
        loop {
            let mut line = String::new();
            stream.read_line(&mut line).await?;
            let length = u64::from_str_radix(line.trim_end(), 16)?;
            skip(stream, length + "\r\n".len() as u64).await?;
            total += length;
            if length == 0 {
                return Ok(total);
            }
        }
    }
}

async fn skip(stream: &mut (impl AsyncBufRead + Unpin), length: u64) -> Result<u64> {
    let skipped = io::copy_buf(&mut stream.take(length), &mut io::sink()).await?;
    ensure!(skipped == length, "the body is incomplete");
    Ok(length)
}
