//! Execution of a script.

use std::{collections::BTreeMap, error::Error};

use catena_api::etcd::etcdserverpb as pb;
use catena_store::{LeaseFeed, Options, Request, WatchStream};
use goldenscript::{ArgumentConsumer, Command, Context};

use super::format;
use crate::test_member::TestMember;

pub(super) type Outcome = Result<String, Box<dyn Error>>;

pub(crate) struct Script {
    pub(super) member: TestMember,
    pub(super) streams: BTreeMap<String, WatchStream>,
    /// Named transactions, for nesting.
    pub(super) defined: BTreeMap<String, pb::TxnRequest>,
    pub(super) feed: LeaseFeed,
}

impl Script {
    pub(crate) fn new() -> Self {
        Self::with(Options {
            compaction_batch_limit: 2,
            history_bytes: 1000,
            watch_queue_bytes: 1000,
            ..Options::default()
        })
    }

    fn with(options: Options) -> Self {
        let member = TestMember::new(options);
        Self {
            feed: member.reader().lease_feed(),
            member,
            streams: BTreeMap::new(),
            defined: BTreeMap::new(),
        }
    }

    pub(super) fn apply(&mut self, request: Request) -> Outcome {
        let outcome = self.member.apply_all(vec![request], None).remove(0);
        let response = outcome.result?;
        Ok(format!(
            "{}: {}",
            outcome.revision,
            format::response(&response)
        ))
    }

    pub(super) fn stream(&mut self, name: &str) -> &mut WatchStream {
        let reader = self.member.reader();
        self.streams
            .entry(name.to_owned())
            .or_insert_with(|| reader.watch())
    }
}

impl goldenscript::Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, context: &Context) -> Outcome {
        let mut args = command.consume_args();
        let stream = context.prefix.clone().unwrap_or_default();
        let output = match command.name.as_str() {
            "put" | "del" | "txn" | "range" | "stream" | "define" => {
                self.run_kv(&command.name, &mut args)
            }
            "grant" | "revoke" | "checkpoint" | "lease" | "leases" | "feed" => {
                self.run_lease(&command.name, &mut args)
            }
            "watch" | "cancel" | "progress" | "tick" | "poll" | "respond" | "close" => {
                self.run_watch(&command.name, &stream, &mut args)
            }
            "member" | "alarm" | "version" | "membership" => {
                self.run_cluster(&command.name, &mut args)
            }
            "auth" | "user" | "role" | "token" | "as" | "may" => {
                self.run_auth(&command.name, &mut args)
            }
            _ => self.run_store(&command.name, &mut args),
        }?;

        args.reject_next()?;
        Ok(output)
    }
}

pub(super) fn take<T: std::str::FromStr>(
    args: &mut ArgumentConsumer<'_>,
    key: &str,
) -> Result<Option<T>, Box<dyn Error>>
where
    T::Err: Error + 'static,
{
    Ok(args.take_key(key).map(str::parse).transpose()?)
}

pub(super) fn number<T: std::str::FromStr>(
    args: &mut ArgumentConsumer<'_>,
) -> Result<T, Box<dyn Error>>
where
    T::Err: Error + 'static,
{
    Ok(args.next_pos().ok_or("number is missing")?.parse()?)
}

/// Runs a script and compares its output with the expected output in the file.
pub(crate) fn run(name: &str) {
    let path = format!("{}/tests/scripts/{name}", env!("CARGO_MANIFEST_DIR"));
    goldenscript::run(&mut Script::new(), path).unwrap();
}
