//! `etcdctl txn`.

use std::io::{self, BufRead};

use catena_client::{
    Kv,
    pb::{Compare, RequestOp, TxnRequest},
};

use super::txn_script::{parse_compare, parse_operation};
use crate::{failure::Failure, globals::GlobalFlags, output::print_bytes};

/// Arguments of `txn`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct TxnCommand {
    /// Prompt for the conditions and requests
    #[arg(short, long)]
    interactive: bool,

    /// `txn` has no arguments: it reads the transaction from standard input
    #[arg(hide = true)]
    arguments: Vec<String>,
}

impl TxnCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        if !self.arguments.is_empty() {
            return Err(Failure::arguments("txn command does not accept argument"));
        }

        let session = globals.connect().await?;
        self.prompt("compares:")?;
        let compare = read_compares()?;
        self.prompt("success requests (get, put, del):")?;

        let success = read_operations().await?;
        self.prompt("failure requests (get, put, del):")?;

        let failure = read_operations().await?;
        let request = TxnRequest {
            compare,
            success,
            failure,
        };
        let response = session
            .request(async |store| store.txn(request.clone()).await)
            .await?;
        session.printer.print(&response)
    }

    fn prompt(&self, text: &str) -> Result<(), Failure> {
        match self.interactive {
            true => print_bytes(format!("{text}\n").as_bytes()),
            false => Ok(()),
        }
    }
}

fn read_compares() -> Result<Vec<Compare>, Failure> {
    let mut compares = Vec::new();
    while let Some(line) = read_line()? {
        compares.push(parse_compare(&line)?);
    }
    Ok(compares)
}

async fn read_operations() -> Result<Vec<RequestOp>, Failure> {
    let mut operations = Vec::new();
    while let Some(line) = read_line()? {
        operations.push(parse_operation(&line).await?);
    }
    Ok(operations)
}

/// Reads a line without the spaces around it. An empty line ends a list. The end of the input does
/// not, so that a truncated transaction is not executed.
fn read_line() -> Result<Option<Vec<u8>>, Failure> {
    let mut line = Vec::new();
    let read = io::stdin().lock().read_until(b'\n', &mut line);
    read.map_err(|error| Failure::input(format!("cannot read the transaction: {error}")))?;
    if line.last() != Some(&b'\n') {
        return Err(Failure::input("EOF"));
    }
    let line = line.trim_ascii();
    Ok((!line.is_empty()).then(|| line.to_vec()))
}
