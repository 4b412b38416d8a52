//! Servers that accept requests and do not answer them.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use super::fixtures::instance;
use crate::Instance;

/// How the server reacts to a request.
#[derive(Clone, Copy)]
pub(super) enum Fault {
    /// It resets the stream with `REFUSED_STREAM`.
    RefuseStream,
    /// It closes the connection.
    HangUp,
    /// It closes the connection. Speaks HTTP/1.1.
    HangUpHttp,
    /// It answers with something else than HTTP.
    InvalidHttp,
}

pub(super) struct FaultyServer {
    instance: Instance,
    requests: Arc<AtomicUsize>,
    _tasks: JoinSet<()>,
}

impl FaultyServer {
    pub(super) async fn start(id: &str, fault: Fault) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let requests = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&requests);

        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(stream, fault, Arc::clone(&counted)));
            }
        });
        Self {
            instance: instance(id, &format!("grpc://{address}")),
            requests,
            _tasks: tasks,
        }
    }

    pub(super) fn instance(&self) -> Instance {
        self.instance.clone()
    }

    pub(super) fn requests(&self) -> usize {
        self.requests.load(Ordering::SeqCst)
    }
}

async fn serve(mut stream: TcpStream, fault: Fault, requests: Arc<AtomicUsize>) {
    if let Fault::HangUpHttp | Fault::InvalidHttp = fault {
        let mut request = [0; 4096];
        if stream.read(&mut request).await.is_ok_and(|count| count > 0) {
            requests.fetch_add(1, Ordering::SeqCst);
        }
        if let Fault::InvalidHttp = fault {
            stream.write_all(b"nonsense\r\n\r\n").await.unwrap();
        }
        return;
    }

    let mut connection = h2::server::handshake(stream).await.unwrap();
    while let Some(Ok((_request, mut respond))) = connection.accept().await {
        requests.fetch_add(1, Ordering::SeqCst);
        match fault {
            Fault::RefuseStream => respond.send_reset(h2::Reason::REFUSED_STREAM),
            Fault::HangUp | Fault::HangUpHttp | Fault::InvalidHttp => return,
        }
    }
}

/// An address where nothing listens. Only root can listen on these ports, while a port that was
/// just free might be taken by another test.
pub(super) fn dead_address(number: u16) -> String {
    assert!((1..7).contains(&number), "other ports may be in use");
    format!("127.0.0.1:{number}")
}
