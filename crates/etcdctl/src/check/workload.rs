//! [`Workload`]: the writes of a check, and their removal.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    hash::{BuildHasher, RandomState},
    time::Duration,
};

use bytes::Bytes;
use catena_client::{
    Kv,
    pb::{CompactionRequest, RangeRequest},
    request,
};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep_until};

use crate::{
    cluster::defragment,
    concurrency::stop_signal,
    failure::{Failure, error_text},
    globals::GlobalFlags,
    go_text::quote,
    output::print_bytes,
    session::Session,
};

/// The flags that both checks have.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct WorkloadFlags {
    /// Size of the workload: s (small), m (medium), l (large) or xl (xLarge)
    #[arg(long, default_value = "s")]
    load: String,

    /// Afterwards, delete the history of all keys of the store
    #[arg(long)]
    auto_compact: bool,

    /// Afterwards, defragment each endpoint
    #[arg(long)]
    auto_defrag: bool,
}

impl WorkloadFlags {
    /// Selects one of the values for the sizes s, m, l and xl.
    pub(super) fn select<T: Copy>(&self, values: [T; 4]) -> Result<T, Failure> {
        match &self.load[..] {
            "s" | "small" => Ok(values[0]),
            "m" | "medium" => Ok(values[1]),
            "l" | "large" => Ok(values[2]),
            "xl" | "xLarge" => Ok(values[3]),
            load => Err(Failure::unsupported(format!("unknown load option {load}"))),
        }
    }
}

/// The writes to send.
#[derive(Clone, Copy, Debug)]
pub(super) struct Writes {
    pub(super) count: u32,
    /// The writes are spread evenly over this time, and none starts later. Without it, each client
    /// writes as fast as it can.
    pub(super) duration: Option<Duration>,
    /// Without the prefix.
    pub(super) key_bytes: usize,
    pub(super) value_bytes: usize,
}

/// What the clients have measured.
#[derive(Debug, Default)]
pub(super) struct Measurement {
    /// The seconds that each successful write took.
    pub(super) latencies: Vec<f64>,
    /// How often each error occurred.
    pub(super) errors: BTreeMap<String, u64>,
    pub(super) elapsed: Duration,
}

impl Measurement {
    /// etcdctl's lines about failed writes; empty if there were none.
    pub(super) fn error_lines(&self) -> String {
        let errors = self.errors.iter();
        let lines = errors.map(|(error, count)| format!("FAIL: ERROR({error}) -> {count}\n"));
        match self.errors.is_empty() {
            true => String::new(),
            false => format!("FAIL: too many errors\n{}", lines.collect::<String>()),
        }
    }
}

/// Clients that write under a prefix, each on its own connection.
pub(super) struct Workload<'a> {
    flags: &'a WorkloadFlags,
    prefix: &'a str,
    clients: Vec<Session>,
    /// For the removal, which can take longer than the default timeout.
    globals: GlobalFlags,
}

impl<'a> Workload<'a> {
    /// Connects the clients. Fails if there are keys under the prefix, because they would be
    /// deleted at the end.
    pub(super) async fn prepare(
        globals: &GlobalFlags,
        flags: &'a WorkloadFlags,
        prefix: &'a str,
    ) -> Result<Self, Failure> {
        if prefix.is_empty() {
            return Err(Failure::arguments(
                "--prefix is empty, so the check would delete all keys of the store",
            ));
        }

        let mut clients = Vec::new();
        for _ in 0..flags.select([50, 200, 500, 1000])? {
            clients.push(globals.connect().await?);
        }

        let first_key = RangeRequest {
            limit: 1,
            ..request::get_prefix(prefix.to_owned())
        };
        let found = clients[0].request(async |store| store.range(first_key.clone()).await);
        if !found.await?.kvs.is_empty() {
            return Err(Failure::input(format!(
                "prefix {} has keys. Delete with 'etcdctl del --prefix {prefix}' first",
                quote(prefix)
            )));
        }

        Ok(Self {
            flags,
            prefix,
            clients,
            globals: globals.without_default_timeout(),
        })
    }

    pub(super) fn client_count(&self) -> usize {
        self.clients.len()
    }

    /// Sends the writes. At SIGINT or SIGTERM, deletes the keys and fails.
    pub(super) async fn write(&self, writes: Writes) -> Result<Measurement, Failure> {
        let (next, start) = (Cell::new(0), Instant::now());
        let measurement = RefCell::default();
        let write = |client| self.write_with(client, writes, start, &next, &measurement);
        let mut clients = join_all(self.clients.iter().map(write));

        let signal = stop_signal()?;
        tokio::select! {
            _ = &mut clients => {}
            () = signal => {
                // A write that is still on its way could be applied after the deletion.
                next.set(writes.count);
                clients.await;
                self.delete_keys().await?;
                return Err(Failure::interrupted("the check was interrupted"));
            }
        }

        Ok(Measurement {
            elapsed: start.elapsed(),
            ..measurement.take()
        })
    }

    /// Sends writes from one client, until `next`, the number of the next write, is the last.
    async fn write_with(
        &self,
        client: &Session,
        writes: Writes,
        start: Instant,
        next: &Cell<u32>,
        measurement: &RefCell<Measurement>,
    ) {
        let value = Bytes::from(vec![0; writes.value_bytes]);
        let random = RandomState::new();
        while next.get() < writes.count {
            let number = next.replace(next.get() + 1);
            if let Some(duration) = writes.duration {
                if start.elapsed() >= duration {
                    return;
                }
                sleep_until(start + duration * number / writes.count).await;
            }

            let mut key = format!("{}{:016x}", self.prefix, random.hash_one(number)).into_bytes();
            key.resize(self.prefix.len() + writes.key_bytes, b'0');
            let sent = Instant::now();
            let result = client.store.put(request::put(key, value.clone())).await;
            let mut measurement = measurement.borrow_mut();
            match result {
                Ok(_) => measurement.latencies.push(sent.elapsed().as_secs_f64()),
                Err(error) => *measurement.errors.entry(error_text(&error)).or_default() += 1,
            }
        }
    }

    /// Deletes the keys, and then compacts and defragments if the flags say so.
    pub(super) async fn clean_up(&self) -> Result<(), Failure> {
        let revision = self.delete_keys().await?;
        if self.flags.auto_compact {
            print_bytes(format!("Compacting with revision {revision}\n").as_bytes())?;
            let request = CompactionRequest {
                revision,
                physical: true,
            };
            let session = self.globals.connect().await?;
            session.store.compact(request).await?;
            print_bytes(format!("Compacted with revision {revision}\n").as_bytes())?;
        }

        if self.flags.auto_defrag {
            for endpoint in self.globals.endpoints() {
                let quoted = quote(&endpoint);
                print_bytes(format!("Defragmenting {quoted}\n").as_bytes())?;
                defragment(&self.globals.connect_to(&[endpoint]).await?.store).await?;
                print_bytes(format!("Defragmented {quoted}\n").as_bytes())?;
            }
        }
        Ok(())
    }

    /// Returns the revision after the deletion.
    async fn delete_keys(&self) -> Result<i64, Failure> {
        let session = self.globals.connect().await?;
        let request = request::delete_prefix(self.prefix.to_owned());
        let deleted = session.store.delete_range(request).await.map_err(|error| {
            let what = format!("cannot delete the keys under {}: ", self.prefix);
            Failure::from(error).within(&what, "")
        })?;
        Ok(deleted.header.map_or(0, |header| header.revision))
    }
}
