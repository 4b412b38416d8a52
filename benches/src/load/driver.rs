//! The event loop that generates a load.

use std::{
    collections::VecDeque,
    mem,
    net::SocketAddr,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};

use crate::{
    histogram::Histogram,
    process::{Sample, Servers},
    wire::{ConnectionSet, Event},
};

use super::{AnsweredBy, Load, Outcome, Pace, Stop, Workload};

/// Time limit for a response. A lost response fails the whole run.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// The state of a client and of its request.
#[derive(Debug)]
struct Client {
    connection: usize,
    /// The stream of the current request, or one that was kept open.
    stream: Option<u32>,
    /// When the request was due. The latency is measured from this time.
    due: Instant,
    busy: bool,
    /// Whether the current request has received a message.
    has_message: bool,
}

/// A running load.
struct Driver<'a> {
    load: &'a Load,
    workload: &'a mut dyn Workload,
    servers: &'a Servers,
    connection_set: ConnectionSet,
    clients: Vec<Client>,
    /// The streams of each connection and their clients. A connection has few of them, so a linear
    /// search is fast.
    streams: Vec<Vec<(u32, usize)>>,
    /// Clients whose responses arrived in the current read. Empty between reads.
    done: Vec<usize>,
    /// Clients without a request, in an open loop.
    idle: Vec<usize>,
    /// Due times of requests that no client was free to send, in an open loop.
    waiting: VecDeque<Instant>,
    next_due: Option<Instant>,
    start: Instant,
    /// When the last response arrived.
    last_response: Instant,
    first: Option<Sample>,
    latencies: Histogram,
    errors: u64,
    sent: u64,
    answers: u64,
}

/// Runs a load until it ends.
pub(super) fn run(
    load: &Load,
    workload: &mut dyn Workload,
    addresses: &[SocketAddr],
    servers: &Servers,
) -> Result<Outcome> {
    let connection_set =
        ConnectionSet::connect(addresses, load.connections).context("connecting")?;
    let start = Instant::now();
    let client = |index| Client {
        connection: index % load.connections,
        stream: None,
        due: start,
        busy: false,
        has_message: false,
    };

    let mut driver = Driver {
        load,
        workload,
        servers,
        connection_set,
        clients: (0..load.clients).map(client).collect(),
        streams: vec![Vec::new(); load.connections],
        done: Vec::new(),
        idle: Vec::new(),
        waiting: VecDeque::new(),
        next_due: None,
        start,
        last_response: start,
        first: None,
        latencies: Histogram::default(),
        errors: 0,
        sent: 0,
        answers: 0,
    };

    driver.begin()?;
    driver.run()
}

impl Driver<'_> {
    /// Sends the first request of every client, or marks all clients as idle in an open loop.
    fn begin(&mut self) -> Result<()> {
        if self.load.warm_up.is_zero() {
            self.first = Some(self.servers.sample()?);
        }

        for (index, connection) in self.connection_set.connections.iter_mut().enumerate() {
            self.workload.begin(index, connection);
        }

        let now = Instant::now();
        match self.load.pace {
            Pace::Closed => (0..self.clients.len()).for_each(|client| self.send_next(client, now)),
            Pace::Open { .. } => {
                self.idle = (0..self.clients.len()).rev().collect();
                self.next_due = Some(now);
            }
        }

        for connection in &mut self.connection_set.connections {
            connection.flush()?;
        }
        Ok(())
    }

    fn run(mut self) -> Result<Outcome> {
        let mut ready = Vec::new();
        loop {
            let now = Instant::now();
            if self.first.is_none() && now >= self.start + self.load.warm_up {
                self.first = Some(self.servers.sample()?);
            }
            if self.is_over(now) {
                return self.finish();
            }

            let silent = now - self.last_response;
            ensure!(silent < RESPONSE_TIMEOUT, "no response for {silent:?}");
            self.send_due_requests(now)?;
            self.connection_set.wait(self.wake_at(), &mut ready)?;

            for connection in &ready {
                self.serve(*connection)?;
            }
        }
    }

    fn is_over(&self, now: Instant) -> bool {
        match self.load.stop {
            Stop::After(length) => now >= self.start + self.load.warm_up + length,
            Stop::Answers(wanted) => self.answers >= wanted,
        }
    }

    /// When to wake up even if no response arrives.
    fn wake_at(&self) -> Instant {
        let warm = self.start + self.load.warm_up;
        let edge = match (self.first, self.load.stop) {
            (None, _) => warm,
            (Some(_), Stop::After(length)) => warm + length,
            (Some(_), Stop::Answers(_)) => self.last_response + RESPONSE_TIMEOUT,
        };
        self.next_due.map_or(edge, |due| due.min(edge))
    }

    /// In an open loop, sends all requests that are due.
    fn send_due_requests(&mut self, now: Instant) -> Result<()> {
        let Pace::Open { per_sec } = self.load.pace else {
            return Ok(());
        };

        let apart = Duration::from_secs_f64(1.0 / per_sec);
        while let Some(due) = self.next_due.filter(|due| *due <= now) {
            self.next_due = Some(due + apart);
            match self.idle.pop() {
                Some(client) => {
                    self.send(client, due);
                    let connection = self.clients[client].connection;
                    self.connection_set.connections[connection].flush()?;
                }
                None => self.waiting.push_back(due),
            }
        }
        Ok(())
    }

    /// In a closed loop, sends a client's next request, unless all requests have been sent.
    fn send_next(&mut self, client: usize, now: Instant) {
        match self.load.stop {
            Stop::Answers(wanted) if self.sent >= wanted => {}
            Stop::Answers(_) | Stop::After(_) => self.send(client, now),
        }
    }

    fn send(&mut self, client: usize, due: Instant) {
        self.sent += 1;
        let state = &mut self.clients[client];
        let connection = &mut self.connection_set.connections[state.connection];
        let stream = self.workload.send(client, connection, state.stream);
        if state.stream != Some(stream) {
            self.streams[state.connection].push((stream, client));
        }
        *state = Client {
            connection: state.connection,
            stream: Some(stream),
            due,
            busy: true,
            has_message: false,
        };
    }

    /// Handles received frames of a connection, and sends the next requests of its clients in a
    /// single write.
    fn serve(&mut self, connection: usize) -> Result<()> {
        let by = self.workload.answered_by();
        let (streams, clients) = (&mut self.streams[connection], &mut self.clients);
        let workload = &mut *self.workload;
        let mut done = mem::take(&mut self.done);
        let received = self.connection_set.connections[connection].receive(|event| match event {
            Event::Part {
                stream,
                bytes,
                last,
            } => {
                let Some((_, client)) = streams.iter().find(|(open, _)| *open == stream) else {
                    return workload.other(connection, stream, bytes, last);
                };
                workload.part(*client, bytes, last);
                clients[*client].has_message |= last;
                if last && by == AnsweredBy::Message {
                    done.push(*client);
                }
            }
            Event::Ended { stream } => {
                let index = streams.iter().position(|(open, _)| *open == stream);
                if let Some(index) = index {
                    let (_, client) = streams.swap_remove(index);
                    clients[client].stream = None;
                    done.push(client);
                }
            }
        });

        received.with_context(|| format!("connection {connection}"))?;
        let now = Instant::now();
        self.last_response = now;
        for client in done.drain(..) {
            self.answered(client, now);
        }
        self.done = done;
        Ok(self.connection_set.connections[connection].flush()?)
    }

    fn answered(&mut self, client: usize, now: Instant) {
        let state = &mut self.clients[client];
        if !state.busy {
            return;
        }
        state.busy = false;

        let succeeded = state.has_message && self.workload.accept(client);
        self.answers += 1;
        if self.first.is_some() {
            self.latencies.record(now - state.due);
            self.errors += u64::from(!succeeded);
        }

        match self.load.pace {
            Pace::Closed => self.send_next(client, now),
            Pace::Open { .. } => match self.waiting.pop_front() {
                Some(due) => self.send(client, due),
                None => self.idle.push(client),
            },
        }
    }

    /// Computes the results. In an open loop, requests without a response count with the time they
    /// have waited so far; without them, the highest latencies would be missing.
    fn finish(mut self) -> Result<Outcome> {
        let last = self.servers.sample()?;
        let first = self.first.unwrap_or(last);
        let oldest = self.clients.iter().filter(|client| client.busy);
        let oldest = oldest.map(|client| client.due).min();
        let waited = oldest.map_or(Duration::ZERO, |due| last.at.saturating_duration_since(due));
        ensure!(
            waited < RESPONSE_TIMEOUT,
            "a request has been waiting for {waited:?}"
        );

        let answers = self.latencies.len();
        if self.load.pace != Pace::Closed {
            let asked = self.clients.iter().filter(|client| client.busy);
            for due in asked.map(|client| &client.due).chain(&self.waiting) {
                self.latencies
                    .record(last.at.saturating_duration_since(*due));
            }
        }

        Ok(Outcome {
            answers,
            errors: self.errors,
            late: self.waiting.len() as u64,
            latencies: self.latencies,
            used: first.until(&last),
            rss_bytes: self.servers.rss_bytes()?,
        })
    }
}
