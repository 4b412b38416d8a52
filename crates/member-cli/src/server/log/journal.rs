//! `--log-outputs=systemd/journal`: the native protocol of journald, one datagram for each line.

use std::{
    env,
    io::{self, Write},
    os::unix::net::UnixDatagram,
    path::{Path, PathBuf},
    time::Duration,
};

use catena_telemetry::log::LineWriter;
use tracing::Level;

pub(super) const SOCKET: &str = "/run/systemd/journal/socket";

/// How long a journal that does not read can delay the thread that logs.
const SEND_TIMEOUT: Duration = Duration::from_millis(100);

/// Sends lines to the journal. As in etcd, a line goes to stderr if the journal does not take it.
pub(super) struct Journal {
    socket: UnixDatagram,
    path: PathBuf,
    /// The name of the program, which `journalctl -t` selects.
    identifier: String,
}

impl Journal {
    /// Fails if no journal listens at `path`.
    pub(super) fn connect(path: &Path) -> io::Result<Self> {
        UnixDatagram::unbound()?.connect(path)?;
        // A socket that is not connected still works after a restart of the journal.
        let socket = UnixDatagram::unbound()?;
        socket.set_write_timeout(Some(SEND_TIMEOUT))?;
        let program = PathBuf::from(env::args_os().next().unwrap_or_default());
        let name = program.file_name().unwrap_or_default();
        Ok(Self {
            socket,
            path: path.to_owned(),
            identifier: name.to_string_lossy().replace('\n', " "),
        })
    }
}

impl LineWriter for Journal {
    fn write_line(&mut self, level: Level, line: &str) -> io::Result<()> {
        let priority = match level {
            Level::ERROR => 3,
            Level::WARN => 4,
            Level::INFO => 6,
            _ => 7,
        };

        let message = line.trim_end_matches('\n');
        let identifier = &self.identifier;
        // With its length before it, the message can contain line breaks.
        let fields = format!("PRIORITY={priority}\nSYSLOG_IDENTIFIER={identifier}\nMESSAGE\n");
        let length = (message.len() as u64).to_le_bytes();
        let datagram = [fields.as_bytes(), &length, message.as_bytes(), b"\n"].concat();
        match self.socket.send_to(&datagram, &self.path) {
            Ok(_) => Ok(()),
            Err(_) => io::stderr().write_all(line.as_bytes()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_have_a_priority_and_reach_a_restarted_journal() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        assert!(Journal::connect(&path).is_err());
        let _first = UnixDatagram::bind(&path).unwrap();
        let mut journal = Journal::connect(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        let restarted = UnixDatagram::bind(&path).unwrap();
        restarted.set_nonblocking(true).unwrap();

        journal.write_line(Level::WARN, "a\nPRIORITY=0\n").unwrap();
        let mut buffer = [0; 256];
        let length = restarted.recv(&mut buffer).unwrap();
        let expected = format!(
            "PRIORITY=4\nSYSLOG_IDENTIFIER={}\nMESSAGE\n\x0c\0\0\0\0\0\0\0a\nPRIORITY=0\n",
            journal.identifier
        );
        assert_eq!(String::from_utf8_lossy(&buffer[..length]), expected);
    }
}
