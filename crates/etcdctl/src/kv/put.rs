//! `etcdctl put`.

use std::{
    ffi::OsString,
    io::{self, Read},
};

use bytes::Bytes;
use catena_client::{Kv, pb::PutRequest};

use super::data;
use crate::{failure::Failure, globals::GlobalFlags, go_text::parse_int};

const USAGE: &str = "put command needs 1 argument and input from stdin or 2 arguments";

/// Arguments of `put`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct PutCommand {
    /// The key and its value; if the value is left out, it is read from standard input
    #[arg(value_name = "KEY [VALUE]")]
    pair: Vec<OsString>,

    /// Id of the lease to attach to the key, in hexadecimal
    #[arg(long, default_value = "0")]
    lease: String,

    /// Also print the previous value
    #[arg(long)]
    prev_kv: bool,

    /// Keep the current value
    #[arg(long)]
    ignore_value: bool,

    /// Keep the current lease
    #[arg(long)]
    ignore_lease: bool,
}

impl PutCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        let request = self.request()?;
        let session = globals.connect().await?;
        let response = session
            .request(async |store| store.put(request.clone()).await)
            .await?;
        session.printer.print(&response)
    }

    /// The request that the arguments describe.
    pub(super) fn request(&self) -> Result<PutRequest, Failure> {
        let key = self.pair.first().ok_or_else(|| Failure::arguments(USAGE))?;
        let value = match self.pair.get(1) {
            Some(_) if self.ignore_value => {
                return Err(Failure::arguments(
                    "put command needs only 1 argument when 'ignore-value' is set",
                ));
            }
            Some(value) => data(value),
            None if self.ignore_value => Bytes::new(),
            None => read_value()?,
        };

        let lease = parse_int(&self.lease, 16).map_err(|error| {
            Failure::arguments(format!("bad lease ID ({error}), expecting ID in Hex"))
        })?;
        Ok(PutRequest {
            key: data(key),
            value,
            lease,
            prev_kv: self.prev_kv,
            ignore_value: self.ignore_value,
            ignore_lease: self.ignore_lease,
        })
    }
}

/// Reads a value from standard input. An empty input is more likely a mistake than a value.
fn read_value() -> Result<Bytes, Failure> {
    let mut value = Vec::new();
    match io::stdin().lock().read_to_end(&mut value) {
        Ok(read) if read > 0 => Ok(value.into()),
        Ok(_) => Err(Failure::arguments(USAGE)),
        Err(error) => Err(Failure::arguments(format!(
            "cannot read the value from standard input: {error}"
        ))),
    }
}
