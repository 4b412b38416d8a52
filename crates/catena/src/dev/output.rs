//! [`Output`]: one stream of lines, each with the name of its program.

use std::{
    io::{self, BufRead, BufReader, Read},
    thread,
    time::Duration,
};

use catena_app::module::program::Project;
use tokio::{process::Command, sync::oneshot, time::timeout};

/// The name before the lines about the folder of documents.
pub(super) const FOLDER: &str = "config";

/// A longer line is printed in parts.
const LINE_BYTES_MAX: u64 = 64 << 10;

/// How long the last lines of a command may take. A process that has left its group can keep the pipe open.
const LAST_LINES_TIMEOUT: Duration = Duration::from_millis(500);

/// Where `dev` prints.
#[derive(Clone, Copy)]
pub(super) struct Output {
    /// The length of the longest name.
    width: usize,
    /// Whether standard output belongs to the user's command.
    uses_stderr: bool,
}

/// The output of a running command.
pub(super) struct Captured(oneshot::Receiver<()>);

impl Output {
    pub(super) fn new(project: Option<&Project>, uses_stderr: bool) -> Self {
        let names = project.iter().flat_map(|project| project.programs.keys());
        Self {
            width: names.map(String::len).fold(FOLDER.len(), usize::max),
            uses_stderr,
        }
    }

    pub(super) fn print(self, text: &str) {
        if self.uses_stderr {
            crate::print_to_stderr(text);
        } else {
            crate::print(text);
        }
    }

    /// Prints what `dev` itself says about a program.
    pub(super) fn note(self, name: &str, text: &str) {
        self.print(&format!("{name:0$} * {text}", self.width));
    }

    /// Prints the lines that a command will write. Drop the command once it is started, because it holds
    /// the pipe.
    pub(super) fn capture(self, name: &str, command: &mut Command) -> io::Result<Captured> {
        let (reader, writer) = io::pipe()?;
        command.stderr(writer.try_clone()?).stdout(writer);

        let (name, (reading, ended)) = (name.to_owned(), oneshot::channel());
        // A thread, because a terminal that is paused must not block the store.
        thread::Builder::new().spawn(move || {
            let _until_the_end = reading;
            self.print_lines(&name, BufReader::new(reader));
        })?;
        Ok(Captured(ended))
    }

    fn print_lines(self, name: &str, mut reader: impl BufRead) {
        let mut line = Vec::new();
        while let Ok(1..) = reader
            .by_ref()
            .take(LINE_BYTES_MAX)
            .read_until(b'\n', &mut line)
        {
            let text = String::from_utf8_lossy(&line);
            self.print(&format!("{name:1$} | {0}", text.trim_end(), self.width));
            line.clear();
        }
    }
}

impl Captured {
    /// Waits for the last lines of a command that has exited.
    pub(super) async fn finish(self) {
        let _still_open = timeout(LAST_LINES_TIMEOUT, self.0).await;
    }
}
