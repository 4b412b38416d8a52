//! [`Service`]: an HTTP/1.1 server that follows scripts.

use std::{io, sync::Arc};

use parking_lot::Mutex;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy, sink},
    net::TcpStream,
    sync::watch,
};

use super::script::{Cancellation, Ending, Framing, Script};
use crate::fixture::loopback;

type Connection = BufReader<TcpStream>;

/// The scripts, by the number at the end of their paths.
type Scripts = Arc<Mutex<Vec<(Script, Progress)>>>;

/// It ends with the runtime of the test.
pub(super) struct Service {
    pub(super) url: String,
    scripts: Scripts,
}

/// What has happened in one exchange. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Progress(watch::Sender<State>);

#[derive(Clone, Default)]
pub(super) struct State {
    pub(super) open_requests: usize,
    /// The bodies of the requests that have arrived completely.
    pub(super) bodies: Vec<Vec<u8>>,
    pub(super) has_client_got_data: bool,
}

impl Progress {
    pub(super) fn update(&self, change: impl FnOnce(&mut State)) {
        self.0.send_modify(change);
    }

    pub(super) async fn wait_for(&self, condition: impl FnMut(&State) -> bool) -> State {
        self.0
            .subscribe()
            .wait_for(condition)
            .await
            .unwrap()
            .clone()
    }
}

impl Service {
    pub(super) async fn start() -> Self {
        let listener = loopback().await;
        let service = Self {
            url: format!("http://{}", listener.local_addr().unwrap()),
            scripts: Scripts::default(),
        };

        let scripts = service.scripts.clone();
        tokio::spawn(async move {
            while let Ok((stream, _peer)) = listener.accept().await {
                stream.set_nodelay(true).unwrap();
                tokio::spawn(serve(BufReader::new(stream), scripts.clone()));
            }
        });
        service
    }

    /// Returns the path at which the service follows this script.
    pub(super) fn expect(&self, script: Script) -> (String, Progress) {
        let folder = if script.ending == Ending::StallBeforeHead {
            "stalled"
        } else {
            "other"
        };
        let progress = Progress::default();
        let mut scripts = self.scripts.lock();
        let path = format!("/{folder}/{}", scripts.len());
        scripts.push((script, progress.clone()));
        (path, progress)
    }
}

/// Serves one request. Its body must have a length.
async fn serve(mut connection: Connection, scripts: Scripts) -> io::Result<()> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if connection.read_line(&mut head).await? == 0 {
            return Ok(());
        }
    }
    let head = head.to_ascii_lowercase();
    let path = head.split(' ').nth(1).unwrap();
    let number: usize = path.rsplit('/').next().unwrap().parse().unwrap();
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "));
    let length = length.map_or(0, |length| length.parse().unwrap());

    let (script, progress) = scripts.lock()[number].clone();
    progress.update(|state| state.open_requests += 1);
    let served = follow(&script, &progress, length, &mut connection).await;
    progress.update(|state| state.open_requests -= 1);
    served
}

async fn follow(
    script: &Script,
    progress: &Progress,
    length: usize,
    connection: &mut Connection,
) -> io::Result<()> {
    if script.ending == Ending::Early {
        let response = "HTTP/1.1 413 Too Large\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
        connection.write_all(response.as_bytes()).await?;
        return wait_for_close(connection).await;
    }

    let mut body = vec![0; length];
    connection.read_exact(&mut body).await?;
    progress.update(|state| state.bodies.push(body));
    if script.has_interim_response {
        connection
            .write_all(b"HTTP/1.1 100 Continue\r\n\r\n")
            .await?;
    }

    match script.ending {
        _ if script.cancellation == Cancellation::BeforeResponse => {
            wait_for_close(connection).await
        }
        Ending::StallBeforeHead => wait_for_close(connection).await,
        Ending::CloseBeforeHead => Ok(()),
        Ending::CloseInHead => connection.write_all(b"HTTP/1.1 200 OK\r\ncontent-ty").await,
        _ => respond(script, progress, connection).await,
    }
}

async fn respond(
    script: &Script,
    progress: &Progress,
    connection: &mut Connection,
) -> io::Result<()> {
    let body = script.response;
    let framing = match body.framing {
        Framing::Length => format!("content-length: {}\r\n", body.length),
        Framing::Chunks => "transfer-encoding: chunked\r\n".to_owned(),
        Framing::UntilClose => String::new(),
    };
    let head = format!("HTTP/1.1 200 OK\r\nconnection: close\r\n{framing}\r\n");
    connection.write_all(head.as_bytes()).await?;

    for part in body.parts() {
        let bytes = match body.framing {
            Framing::Chunks => {
                [format!("{:x}\r\n", part.len()).as_bytes(), &part, b"\r\n"].concat()
            }
            Framing::Length | Framing::UntilClose => part.to_vec(),
        };
        connection.write_all(&bytes).await?;

        progress.wait_for(|state| state.has_client_got_data).await;
        match script.ending {
            _ if script.cancellation == Cancellation::InResponse => {
                return wait_for_close(connection).await;
            }
            Ending::CloseInBody => return Ok(()),
            Ending::ResetInBody => return connection.get_ref().set_zero_linger(),
            _ => {}
        }
    }

    if body.framing == Framing::Chunks {
        connection.write_all(b"0\r\n\r\n").await?;
    }
    Ok(())
}

async fn wait_for_close(connection: &mut Connection) -> io::Result<()> {
    copy(connection, &mut sink()).await.map(drop)
}
