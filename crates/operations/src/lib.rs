//! Internal: the commands that deploy a cluster ([`cluster`]) and manage its services ([`ctl`]).

pub mod cluster;
pub mod ctl;
pub mod modules;

use std::io::{self, Write};

use catena_etcdctl::{print, print_to_stderr};

/// Prints a line to stdout, for commands that end when nobody reads their output. Returns whether
/// there is a reader.
fn print_to_reader(text: &str) -> io::Result<bool> {
    match writeln!(io::stdout(), "{text}") {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        written => written.map(|()| true),
    }
}
