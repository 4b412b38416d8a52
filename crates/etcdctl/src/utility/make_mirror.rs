//! `etcdctl make-mirror`.

use std::time::Duration;

use bytes::Bytes;
use catena_client::{
    Kv,
    pb::{Event, EventType, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest},
    request::{self, Operation},
};
use tokio::time::{Instant, interval_at};

use crate::{
    TlsFiles,
    failure::Failure,
    flag_values::{parse_bool, parse_i64, parse_u64},
    globals::GlobalFlags,
    output::print_bytes,
    session::Session,
};

/// How many keys are copied with one read. This limits the size of a response.
const PAGE_KEYS: i64 = 1000;

/// How often the number of copied changes is printed.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// Arguments of `make-mirror`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct MakeMirrorCommand {
    /// Endpoint of the store to copy to
    #[arg(value_name = "DESTINATION")]
    destination: Vec<String>,

    /// Copy only keys that begin with this text
    #[arg(long, default_value = "")]
    prefix: String,

    /// Copy only changes from this revision on, without the keys that exist now
    #[arg(long, default_value = "0", value_parser = parse_i64)]
    rev: i64,

    /// Largest number of changes in one transaction
    #[arg(long, default_value = "128", value_parser = parse_u64)]
    max_txn_ops: u64,

    /// Replace --prefix with this text in the copied keys
    #[arg(long, default_value = "")]
    dest_prefix: String,

    /// Remove --prefix from the copied keys
    #[arg(long)]
    no_dest_prefix: bool,

    /// Name and password at the destination, as NAME:PASSWORD
    #[arg(long, default_value = "")]
    dest_user: String,

    /// Password at the destination
    #[arg(long, default_value = "")]
    dest_password: String,

    /// TLS certificate for the destination
    #[arg(long, default_value = "")]
    dest_cert: String,

    /// TLS key for the destination
    #[arg(long, default_value = "")]
    dest_key: String,

    /// CA certificates to trust for the destination
    #[arg(long, default_value = "")]
    dest_cacert: String,

    /// For a destination without a scheme: connect without TLS, unless --dest-cacert, --dest-cert or
    /// --dest-key is set
    #[arg(
        long, default_value = "true", num_args = 0..=1, require_equals = true,
        default_missing_value = "true", value_parser = parse_bool, action = clap::ArgAction::Set
    )]
    dest_insecure_transport: bool,
}

impl MakeMirrorCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        let [destination] = &self.destination[..] else {
            return Err(Failure::arguments(
                "make-mirror takes one destination argument",
            ));
        };
        if self.no_dest_prefix && !self.dest_prefix.is_empty() {
            return Err(Failure::arguments(
                "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
            ));
        }

        let tls = TlsFiles {
            cacert: self.dest_cacert.clone(),
            cert: self.dest_cert.clone(),
            key: self.dest_key.clone(),
            skips_verification: false,
        };

        let destination = match self.dest_insecure_transport || destination.contains("://") {
            true => destination.clone(),
            false => format!("https://{destination}"),
        };
        let target = globals
            .connect_to_mirror(&destination, &tls, &self.dest_user, &self.dest_password)
            .await?;
        let mirror = Mirror {
            source: globals.connect().await?,
            target,
            prefix: self.prefix.clone().into(),
            new_prefix: match &self.dest_prefix[..] {
                "" if !self.no_dest_prefix => self.prefix.clone().into(),
                prefix => prefix.to_owned().into(),
            },
            operations_max: usize::try_from(self.max_txn_ops)
                .unwrap_or(usize::MAX)
                .max(1),
        };
        mirror.run(self.rev).await
    }
}

struct Mirror {
    source: Session,
    target: Session,
    prefix: Bytes,
    /// Replaces the prefix in the copied keys.
    new_prefix: Bytes,
    operations_max: usize,
}

impl Mirror {
    /// Copies all keys, unless there is a start revision, and then every change.
    async fn run(&self, start_revision: i64) -> Result<(), Failure> {
        let mut copied = 0;
        let start_revision = match start_revision {
            revision if revision > 1 => revision,
            _ => self.copy_keys(&mut copied).await? + 1,
        };
        let request = WatchCreateRequest {
            start_revision,
            ..request::watch_prefix(self.prefix.clone())
        };
        let mut changes = self
            .source
            .request(async |store| store.watch(request.clone()).await)
            .await?;

        let mut report = interval_at(Instant::now() + REPORT_INTERVAL, REPORT_INTERVAL);
        loop {
            tokio::select! {
                response = changes.next() => {
                    let events = response?.events;
                    self.copy_changes(&events).await?;
                    copied += events.len();
                }
                _ = report.tick() => print_bytes(format!("{copied}\n").as_bytes())?,
            }
        }
    }

    /// Copies all keys as they were at one revision, and returns that revision.
    async fn copy_keys(&self, copied: &mut usize) -> Result<i64, Failure> {
        let mut page = RangeRequest {
            limit: PAGE_KEYS,
            ..request::get_prefix(self.prefix.clone())
        };
        loop {
            let response = self
                .source
                .request(async |store| store.range(page.clone()).await)
                .await?;
            if page.revision == 0 {
                page.revision = response.header.unwrap_or_default().revision;
            }

            for kv in response.kvs.iter().map(|kv| kv.view()) {
                let put = request::put(self.renamed(&kv.key), kv.value);
                self.target
                    .request(async |store| store.put(put.clone()).await)
                    .await?;
                *copied += 1;
                page.key = [&kv.key[..], b"\0"].concat().into();
            }

            if !response.more {
                return Ok(page.revision);
            }
        }
    }

    /// Copies the events of each revision in one transaction, if they are not too many.
    async fn copy_changes(&self, events: &[Event]) -> Result<(), Failure> {
        let revision = |event: &Event| event.kv().map_or(0, |kv| kv.view().mod_revision);
        for same_revision in events.chunk_by(|one, next| revision(one) == revision(next)) {
            for events in same_revision.chunks(self.operations_max) {
                let txn = TxnRequest {
                    success: events.iter().map(|event| self.operation(event)).collect(),
                    ..TxnRequest::default()
                };
                self.target
                    .request(async |store| store.txn(txn.clone()).await)
                    .await?;
            }
        }
        Ok(())
    }

    fn operation(&self, event: &Event) -> RequestOp {
        let kv = event.kv().unwrap_or_default().view();
        let key = self.renamed(&kv.key);
        match event.kind() {
            EventType::Put => request::put(key, kv.value).op(),
            EventType::Delete => request::delete(key).op(),
        }
    }

    fn renamed(&self, key: &[u8]) -> Bytes {
        let rest = key.strip_prefix(&self.prefix[..]).unwrap_or(key);
        [&self.new_prefix[..], rest].concat().into()
    }
}
