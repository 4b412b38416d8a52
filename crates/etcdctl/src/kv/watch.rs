//! `etcdctl watch`.

use std::{env, ffi::OsString, os::unix::ffi::OsStringExt};

use catena_client::{
    Error, Kv, WatchResponse, Watcher,
    pb::{self, Event, EventType, WatchCreateRequest},
    request,
};
use clap::{Args, FromArgMatches};
use prost::Message;
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    sync::watch,
    task::JoinSet,
};

use super::data;
use crate::{
    command_line,
    failure::{Failure, error_text},
    flag_values::parse_i64,
    globals::GlobalFlags,
    go_text::{quote, split_arguments},
    output::{Json, Object, Printer, Response, Text, Unsupported, print_bytes},
    program,
    session::Session,
};

/// Arguments of `watch`, also of the lines that it reads in interactive mode.
#[derive(Clone, Debug, Args)]
pub(crate) struct WatchCommand {
    /// A key. With RANGE_END, all keys from KEY up to RANGE_END, which is not included
    #[arg(value_name = "KEY [RANGE_END]")]
    keys: Vec<OsString>,

    /// A program to run for each event; its environment variables ETCD_WATCH_* describe the event
    #[arg(last = true, value_name = "COMMAND")]
    program: Vec<OsString>,

    /// Read `watch` and `progress` commands from standard input
    #[arg(short, long)]
    interactive: bool,

    /// Watch all keys that begin with the given one
    #[arg(long)]
    prefix: bool,

    /// The first revision to show; by default, only new events are shown
    #[arg(long, default_value = "0", value_parser = parse_i64)]
    rev: i64,

    /// Also show the values before the events
    #[arg(long)]
    prev_kv: bool,

    /// Regularly print the revision up to which all events have been received
    #[arg(long)]
    progress_notify: bool,
}

impl WatchCommand {
    pub(crate) async fn run(self, globals: &GlobalFlags) -> Result<(), Failure> {
        let variables = KeyVariables::read()?;
        if self.interactive {
            return interactive(globals.connect().await?, &variables).await;
        }

        let last = env::args_os().next_back();
        let request = self.request(&variables, last.is_some_and(|last| last == "--"))?;
        let session = globals.connect().await?;

        // Keeps the channel open.
        let (_progress, requested) = watch::channel(());
        let follower = Follower {
            printer: session.printer,
            program: self.program,
            progress: requested,
        };
        follower.run(open(&session, request).await?).await?;
        Err(Failure::interrupted("watch is canceled by the server"))
    }

    /// The request that the arguments describe. `ends_with_separator` says whether the last
    /// argument is `--`, which clap does not report.
    fn request(
        &self,
        variables: &KeyVariables,
        ends_with_separator: bool,
    ) -> Result<WatchCreateRequest, Failure> {
        if self.program.is_empty() && ends_with_separator {
            return Err(Failure::arguments(
                "bad number of arguments (found separator --, but no commands)",
            ));
        }

        let keys = match (&variables.0[..], &self.keys[..]) {
            ([], []) => return Err(Failure::arguments("bad number of arguments")),
            ([], keys) | (keys, []) => keys,
            _ => {
                return Err(Failure::arguments(
                    "bad number of arguments (found conflicting environment key)",
                ));
            }
        };

        let (key, range_end) = match keys {
            [_, _] if self.prefix => {
                return Err(Failure::arguments(
                    "`range_end` and `--prefix` are mutually exclusive",
                ));
            }
            [key, range_end] => (data(key), data(range_end)),
            keys if self.prefix => {
                let range = request::get_prefix(data(&keys[0]));
                (range.key, range.range_end)
            }
            keys => (data(&keys[0]), bytes::Bytes::new()),
        };

        Ok(WatchCreateRequest {
            key,
            range_end,
            start_revision: self.rev,
            prev_kv: self.prev_kv,
            progress_notify: self.progress_notify,
            ..WatchCreateRequest::default()
        })
    }
}

/// The keys in ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END, for a command without keys in its
/// arguments.
struct KeyVariables(Vec<OsString>);

impl KeyVariables {
    fn read() -> Result<Self, Failure> {
        let [key, range_end] = ["ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END"]
            .map(|name| env::var_os(name).filter(|value| !value.is_empty()));
        match (key, range_end) {
            (None, Some(range_end)) => Err(Failure::arguments(format!(
                "ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END={}",
                quote(range_end.as_encoded_bytes())
            ))),
            (key, range_end) => Ok(Self(key.into_iter().chain(range_end).collect())),
        }
    }
}

/// Creates a watch. If the store refuses it, for example because the revision is compacted, the
/// error is the inner result, and is printed like the end of a watch.
async fn open(
    session: &Session,
    request: WatchCreateRequest,
) -> Result<Result<Watcher, Error>, Failure> {
    let opened = session
        .try_request(async |store| store.watch(request.clone()).await)
        .await;
    match opened {
        Err(error) if error.is_transient() => Err(error.into()),
        opened => Ok(opened),
    }
}

/// Reads commands from standard input until it ends. All watches print at the same time.
async fn interactive(session: Session, variables: &KeyVariables) -> Result<(), Failure> {
    let mut followers = JoinSet::new();
    let progress = watch::Sender::new(());
    let mut lines = BufReader::new(tokio::io::stdin());
    loop {
        let mut line = Vec::new();
        let read = lines.read_until(b'\n', &mut line).await;
        let end = match read {
            Ok(_) if line.last() == Some(&b'\n') => None,
            Ok(_) => Some("EOF".to_owned()),
            Err(error) => Some(error.to_string()),
        };

        if let Some(end) = end {
            return Err(Failure::input(format!(
                "error reading watch request line: {end}"
            )));
        }
        line.pop();

        let text = String::from_utf8_lossy(&line).into_owned();
        let arguments = split_arguments(&line).map_err(|_| Failure::input("invalid syntax"))?;
        match arguments.first().map(Vec::as_slice) {
            Some(b"watch") if arguments.len() < 2 && variables.0.is_empty() => {
                crate::print_to_stderr(format_args!(
                    "Invalid command {text} (command type or key is not provided)"
                ));
            }
            Some(b"watch") => {
                let (command, request) = parse_line(arguments, variables)?;
                let opened = open(&session, request).await?;
                let follower = Follower {
                    printer: session.printer,
                    program: command.program,
                    // Progress requests from before this line are not for this watch.
                    progress: progress.subscribe(),
                };

                followers.spawn(async move {
                    if let Err(failure) = follower.run(opened).await {
                        // The other task is still reading standard input.
                        failure.exit();
                    }
                });
            }
            Some(b"progress") => progress.send_replace(()),
            Some(_) => {
                crate::print_to_stderr(format_args!("Invalid command {text} (only support watch)"))
            }
            None => crate::print_to_stderr(format_args!(
                "Invalid command: {text} (watch and progress supported)"
            )),
        }
    }
}

fn parse_line(
    arguments: Vec<Vec<u8>>,
    variables: &KeyVariables,
) -> Result<(WatchCommand, WatchCreateRequest), Failure> {
    let ends_with_separator = arguments.last().is_some_and(|last| last == b"--");
    let command = WatchCommand::augment_args(clap::Command::new("watch"));
    let command = command_line::with_go_syntax(command)
        .try_get_matches_from(arguments.into_iter().map(OsString::from_vec))
        .and_then(|matches| WatchCommand::from_arg_matches(&matches))
        .map_err(|error| Failure::arguments(command_line::error_text(&error)))?;
    let request = command.request(variables, ends_with_separator)?;
    Ok((command, request))
}

/// Prints the events of a watch, and runs the user's program for each.
struct Follower {
    printer: Printer,
    program: Vec<OsString>,
    /// Changes when the user requests a progress notification.
    progress: watch::Receiver<()>,
}

impl Follower {
    /// Returns when the store ends the watch.
    async fn run(mut self, opened: Result<Watcher, Error>) -> Result<(), Failure> {
        let mut watcher = match opened {
            Ok(watcher) => watcher,
            Err(error) => return self.print_end(&error),
        };
        loop {
            let response = tokio::select! {
                response = watcher.next() => response,
                Ok(()) = self.progress.changed() => {
                    watcher.request_progress();
                    continue;
                }
            };
            match response {
                Ok(response) => self.print(&response).await?,
                Err(error) => return self.print_end(&error),
            }
        }
    }

    async fn print(&self, response: &WatchResponse) -> Result<(), Failure> {
        let revision = response.header.revision;
        if response.is_progress() {
            print_bytes(format!("progress notify: {revision}\n").as_bytes())?;
        }

        self.printer.print(response)?;
        if self.program.is_empty() {
            return Ok(());
        }

        for event in &response.events {
            let ran = program::run(&self.program, event_variables(event, revision)).await;
            if let Err(failure) = ran {
                let program: Vec<_> = self
                    .program
                    .iter()
                    .map(|word| quote(word.as_encoded_bytes()))
                    .collect();
                crate::print_to_stderr(format_args!(
                    "command [{}] error ({})",
                    program.join(" "),
                    failure.reason
                ));
                return Err(Failure::new(1, ""));
            }
        }
        Ok(())
    }

    fn print_end(&self, error: &Error) -> Result<(), Failure> {
        crate::print_to_stderr(format_args!("watch was canceled ({})", error_text(error)));
        let compact_revision = match error {
            Error::Compacted { revision } => *revision,
            _ => 0,
        };
        self.printer.print(&CanceledWatch { compact_revision })
    }
}

fn event_variables(event: &Event, revision: i64) -> Vec<(&'static str, OsString)> {
    let kv = event.kv().unwrap_or_default().view();
    [
        ("ETCD_WATCH_REVISION", revision.to_string()),
        ("ETCD_WATCH_EVENT_TYPE", quote(event_type(event))),
        ("ETCD_WATCH_KEY", quote(&kv.key)),
        ("ETCD_WATCH_VALUE", quote(&kv.value)),
    ]
    .map(|(name, value)| (name, value.into()))
    .to_vec()
}

fn event_type(event: &Event) -> &'static str {
    match event.kind() {
        EventType::Put => "PUT",
        EventType::Delete => "DELETE",
    }
}

/// `canceled` is the compact revision with which the store has ended the watch.
fn response_json(header: Object, events: Vec<Object>, canceled: Option<i64>) -> String {
    Object::default()
        .field("Header", header)
        .field("Events", events)
        .field("CompactRevision", canceled.unwrap_or_default())
        .field("Canceled", canceled.is_some())
        .field("Created", false)
        .field("CancelReason", "")
        .json()
}

impl Response for WatchResponse {
    fn simple(&self, text: &mut Text) {
        for event in &self.events {
            text.line(event_type(event));
            event.prev_kv().iter().for_each(|kv| text.pair(kv));
            text.pair(&event.kv().unwrap_or_default());
        }
    }

    fn json(&self, _hex: bool) -> String {
        let events = self.events.iter().map(|event| {
            Object::default()
                .optional("type", i32::from(event.kind() == EventType::Delete))
                .optional("kv", event.kv())
                .optional("prev_kv", event.prev_kv())
        });
        response_json(
            Object::default().header_fields(&self.header),
            events.collect(),
            None,
        )
    }

    fn fields(&self, text: &mut Text) -> Result<(), Unsupported> {
        text.header(Some(self.header));
        for event in &self.events {
            text.field("Type", event_type(event));
            event
                .prev_kv()
                .iter()
                .for_each(|kv| text.pair_fields("Prev", kv));
            text.pair_fields("", &event.kv().unwrap_or_default());
        }
        Ok(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        let message = pb::WatchResponse {
            header: Some(self.header),
            events: self.events.clone(),
            ..pb::WatchResponse::default()
        };
        Ok(message.encode_to_vec())
    }
}

/// The last response of a watch that the store has ended.
struct CanceledWatch {
    compact_revision: i64,
}

impl Response for CanceledWatch {
    fn simple(&self, _text: &mut Text) {}

    fn json(&self, _hex: bool) -> String {
        response_json(Object::default(), Vec::new(), Some(self.compact_revision))
    }

    fn fields(&self, text: &mut Text) -> Result<(), Unsupported> {
        text.header(None);
        Ok(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        let message = pb::WatchResponse {
            canceled: true,
            compact_revision: self.compact_revision,
            ..pb::WatchResponse::default()
        };
        Ok(message.encode_to_vec())
    }
}
