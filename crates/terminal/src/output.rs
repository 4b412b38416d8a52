//! Prints lines. Unlike `println!`, these functions do not panic after a write error.

use std::{
    fmt::Display,
    io::{self, ErrorKind, IsTerminal, Write},
    sync::OnceLock,
};

use catena_text::printable;

static LOST_OUTPUT: OnceLock<io::Error> = OnceLock::new();

/// Prints a line to stdout. The process keeps running after a write error, for example when the
/// reader of its output exits; see [`lost_output`].
pub fn print(text: &str) {
    use ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    if let Err(error) = writeln!(io::stdout(), "{text}")
        && matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
    {
        LOST_OUTPUT.get_or_init(|| error);
    }
}

/// The error, if stdout is a file that had no room for a line of [`print()`].
pub fn lost_output() -> Option<&'static io::Error> {
    LOST_OUTPUT.get()
}

/// Prints a line to stderr. Write errors are ignored: the process keeps running when the reader of
/// its output exits.
pub fn print_to_stderr(text: impl Display) {
    let _reader_gone = writeln!(io::stderr(), "{text}");
}

/// Prints a line to stdout, for commands that end when nobody reads their output. Returns whether
/// there is a reader.
pub fn print_to_reader(text: &str) -> io::Result<bool> {
    match writeln!(io::stdout(), "{text}") {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        written => written.map(|()| true),
    }
}

/// Writes stored content to stdout. A file or a pipe gets it byte for byte, and a terminal gets it
/// with control characters escaped.
pub fn print_content(content: &[u8]) -> io::Result<()> {
    let mut out = io::stdout();
    let written = if out.is_terminal() {
        out.write_all(printable_lines(content).as_bytes())
    } else {
        out.write_all(content)
    };

    written.and_then(|()| out.flush()).map_err(|error| {
        let message = format!("cannot write to standard output: {error}");
        io::Error::new(error.kind(), message)
    })
}

/// Escapes control characters other than tabs and line ends.
fn printable_lines(content: &[u8]) -> String {
    let text = String::from_utf8_lossy(content).replace("\r\n", "\n");
    let mut shown = String::new();
    for part in text.split_inclusive(['\n', '\t']) {
        let words = part.trim_end_matches(['\n', '\t']);
        shown.push_str(&printable(words));
        shown.push_str(&part[words.len()..]);
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_gets_tabs_and_line_ends_but_no_other_control_characters() {
        let shown = printable_lines(b"a:\t1\r\n\n\x1b[2Jb\rc\x9b");
        assert_eq!(shown, "a:\t1\n\n\\u{1b}[2Jb\\rc\u{fffd}");
    }
}
