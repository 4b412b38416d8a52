//! Many clients of one chat service: its memory, clients that read nothing, and the cleanup after
//! clients disconnect.

use std::{collections::BTreeMap, fs, time::Duration};

use anyhow::{Context, Result, ensure};
use catena_api::example::{Join, Message, chat_service_client::ChatServiceClient, message::Frame};
use framework::{Cluster, RunningTool, Setup, Target, http_get, wait_until};
use futures_util::{StreamExt, TryStreamExt, stream};
use rustix::process::Signal;
use tokio::{
    sync::{Semaphore, mpsc},
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Streaming,
    transport::{Channel, Endpoint},
};

use super::{Programs, start};

/// Clients in rooms without messages.
const IDLE: usize = 10_000;

/// Clients that send and read.
const ACTIVE: usize = 1_000;

/// The number of rooms for the idle clients, and for the active ones.
const ROOMS: usize = 100;

/// Messages that each active client sends, and their size. Together, a room's messages do not fit
/// into the buffers of a client that reads nothing.
const MESSAGES: usize = 10;
const TEXT_BYTES: usize = 1 << 10;
const ROOM_MESSAGES: usize = ACTIVE / ROOMS * MESSAGES;

/// Streams of one connection, fewer than the service allows.
const STREAMS: usize = 200;

/// Streams that are opened, and messages that are stored, at the same time. On a slow machine, more
/// would exceed the service's time limit for the store.
const CONCURRENT: usize = 100;

/// The most resident memory of the service.
const MEMORY_KIB_MAX: u64 = 400 << 10;

/// Time limit for all clients together, and for the service to notice that they are gone.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);

/// A client that has joined a room.
struct Client {
    sender: mpsc::Sender<Message>,
    messages: Streaming<Message>,
}

impl Client {
    async fn join(channel: Channel, room: String) -> Result<Self> {
        let (sender, receiver) = mpsc::channel(1);
        let join = Message {
            room,
            from: "someone".to_owned(),
            frame: Some(Frame::Join(Join::default())),
            ..Message::default()
        };
        sender.send(join).await?;
        let mut service = ChatServiceClient::new(channel);
        let call = service.bidirectional_chat(ReceiverStream::new(receiver));
        let mut messages = call.await?.into_inner();
        messages.message().await?.context("the stream has ended")?;
        Ok(Self { sender, messages })
    }

    /// Sends its messages, and reads all messages of the room. It holds a permit of `writes` until
    /// its message has come back.
    async fn chat(mut self, number: usize, writes: &Semaphore) -> Result<Self> {
        let mut read = 0;
        for index in 0..MESSAGES {
            let (_permit, id) = (writes.acquire().await?, format!("{number}-{index}"));
            let message = Message {
                id: id.clone(),
                text: "x".repeat(TEXT_BYTES),
                ..Message::default()
            };
            self.sender.send(message).await?;
            read += 1;
            while self.next_text().await?.id != id {
                read += 1;
            }
        }

        for _ in read..ROOM_MESSAGES {
            self.next_text().await?;
        }
        Ok(self)
    }

    async fn next_text(&mut self) -> Result<Message> {
        loop {
            let message = self.messages.message().await?;
            let message = message.context("the stream has ended")?;
            if !message.text.is_empty() {
                return Ok(message);
            }
        }
    }
}

/// Opens `count` streams over as many connections as they need, spread evenly over the rooms.
async fn join_all(address: &str, kind: &str, count: usize) -> Result<Vec<Client>> {
    let endpoint = Endpoint::new(format!("http://{address}"))?;
    let connections = stream::iter(0..count.div_ceil(STREAMS)).then(|_| endpoint.connect());
    let connections: Vec<Channel> = connections.try_collect().await?;
    let clients = stream::iter(0..count)
        .map(|index| {
            let room = format!("{kind}-{}", index % ROOMS);
            Client::join(connections[index / STREAMS].clone(), room)
        })
        .buffer_unordered(CONCURRENT);
    clients.try_collect().await
}

/// The gauges of requests, rooms and clients that are not 0.
async fn gauges(address: &str) -> Result<BTreeMap<String, String>> {
    let metrics = http_get(address, "/metrics").await?.body;
    let names = [
        "catena_chat_rooms",
        "catena_chat_clients",
        "catena_requests_in_flight",
    ];
    let lines = metrics
        .lines()
        .filter(|line| names.iter().any(|name| line.starts_with(name)));
    let values = lines.filter_map(|line| line.rsplit_once(' '));
    let values = values.filter(|(_, value)| *value != "0");
    Ok(values
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect())
}

async fn wait_for_gauges(address: &str, expected: &BTreeMap<String, String>) -> Result<()> {
    let gone = wait_until("the clients are gone", STEP_TIMEOUT, async || {
        gauges(address)
            .await
            .is_ok_and(|now| now == *expected)
            .then_some(())
    });
    gone.await.with_context(|| format!("expected {expected:?}"))
}

fn resident_kib(process: &RunningTool) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{}/status", process.id()))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let size = line.and_then(|line| line.trim().strip_suffix(" kB"));
    Ok(size.context("no VmRSS")?.trim().parse()?)
}

/// Each active room also has one client that never reads.
pub(crate) async fn thousands_of_clients_share_a_service() -> Result<()> {
    let cluster = Cluster::start(Setup::new(Target::Catena, 1)).await?;
    let (service, address) = start("chat", &cluster.endpoints()).await?;
    let before = gauges(&address).await?;
    let idle = timeout(STEP_TIMEOUT, join_all(&address, "idle", IDLE)).await??;
    let active = timeout(STEP_TIMEOUT, join_all(&address, "active", ACTIVE)).await??;
    let silent = timeout(STEP_TIMEOUT, join_all(&address, "active", ROOMS)).await??;

    let writes = Semaphore::new(CONCURRENT);
    let chats = stream::iter(active.into_iter().enumerate())
        .map(|(number, client)| client.chat(number, &writes))
        .buffer_unordered(ACTIVE);
    let active: Vec<Client> = timeout(STEP_TIMEOUT, chats.try_collect()).await??;
    let memory = resident_kib(&service)?;
    println!("the service uses {memory} KiB");
    ensure!(memory < MEMORY_KIB_MAX, "the service uses {memory} KiB");
    drop((idle, active, silent));
    wait_for_gauges(&address, &before).await
}

/// A client that was killed, and one that is frozen while its connection stays open.
pub(crate) async fn lost_clients_leave_nothing_behind(programs: &Programs) -> Result<()> {
    let cluster = Cluster::start(Setup::new(Target::Catena, 1)).await?;
    let (_service, address) = start("chat", &cluster.endpoints()).await?;
    let before = gauges(&address).await?;
    for signal in [Signal::KILL, Signal::STOP] {
        let client = programs
            .python
            .spawn(&[address.as_str(), "room", "python"])?;
        client.wait_for_output("joined\n").await?;
        ensure!(gauges(&address).await? != before);
        client.signal(signal)?;
        wait_for_gauges(&address, &before).await?;
    }
    Ok(())
}
