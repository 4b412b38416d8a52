//! [`SlowProxy`]: makes a member slow for its gRPC clients.

use std::time::Duration;

use anyhow::Result;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt, copy},
    net::{TcpListener, TcpStream},
    sync::{Mutex, mpsc},
    task::JoinSet,
    time::{Instant, sleep_until},
};

const DELAY: Duration = Duration::from_millis(2500);

/// The types of HTTP/2 frames that belong to an answer: DATA, HEADERS, RST_STREAM and CONTINUATION.
const DELAYED_TYPES: [u8; 4] = [0, 1, 3, 9];

const FRAME_HEADER_BYTES: usize = 9;

/// More than the services receive during the delay.
const FRAMES_MAX: usize = 10_000;

/// Delays each answer by 2.5 seconds. Handshakes and pings pass at once.
pub(super) struct SlowProxy {
    pub(super) url: String,
    _task: JoinSet<()>,
}

impl SlowProxy {
    pub(super) async fn start(member_url: &str) -> Result<Self> {
        let member = member_url.trim_start_matches("http://").to_owned();
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);

        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(forward(client, member.clone()));
            }
        });
        Ok(Self { url, _task: task })
    }
}

async fn forward(client: TcpStream, member: String) -> Result<()> {
    client.set_nodelay(true)?;
    let (mut from_client, to_client) = client.into_split();
    let (mut from_member, mut to_member) = TcpStream::connect(member).await?.into_split();
    let to_client = Mutex::new(to_client);
    let (queue, mut queued) = mpsc::channel(FRAMES_MAX);

    let receive = async {
        loop {
            let frame = read_frame(&mut from_member).await?;
            if DELAYED_TYPES.contains(&frame[3]) {
                queue.send((Instant::now() + DELAY, frame)).await?;
            } else {
                to_client.lock().await.write_all(&frame).await?;
            }
        }
    };
    let deliver = async {
        while let Some((due, frame)) = queued.recv().await {
            sleep_until(due).await;
            to_client.lock().await.write_all(&frame).await?;
        }
        Ok(())
    };

    tokio::select! {
        _closed = copy(&mut from_client, &mut to_member) => Ok(()),
        ended = receive => ended,
        ended = deliver => ended,
    }
}

async fn read_frame(from: &mut (impl AsyncRead + Unpin)) -> Result<Vec<u8>> {
    let mut frame = vec![0; FRAME_HEADER_BYTES];
    from.read_exact(&mut frame).await?;

    let length = u32::from_be_bytes([0, frame[0], frame[1], frame[2]]);
    frame.resize(FRAME_HEADER_BYTES + usize::try_from(length)?, 0);
    from.read_exact(&mut frame[FRAME_HEADER_BYTES..]).await?;
    Ok(frame)
}
