//! [`Location`]: the database that an `sqlite:` URL names.

use std::path::PathBuf;

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use rusqlite::OpenFlags;

#[derive(Clone, Debug)]
pub(crate) struct Location {
    pub(crate) path: PathBuf,
    pub(super) flags: OpenFlags,
    /// What SQLite opens: the path, or a URI if there are parameters that no flag stands for.
    pub(super) name: String,
}

impl Location {
    /// Parses `sqlite:PATH` or `sqlite://PATH`, with the parameters `mode`, `cache`, `immutable` and `vfs`.
    pub(crate) fn parse(url: &str) -> Result<Self, String> {
        let rest = url
            .trim_start_matches("sqlite://")
            .trim_start_matches("sqlite:");
        let (path, parameters) = rest.split_once('?').unwrap_or((rest, ""));

        let in_memory = OpenFlags::SQLITE_OPEN_MEMORY | OpenFlags::SQLITE_OPEN_SHARED_CACHE;
        let writable = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_CREATE;
        let mut flags = OpenFlags::SQLITE_OPEN_URI | OpenFlags::SQLITE_OPEN_NO_MUTEX | writable;
        let path = if path == ":memory:" {
            flags |= in_memory;
            // Connections with the same name share the database.
            format!("file:memory-{:x}", rand::random::<u64>())
        } else {
            let decoded = percent_decode_str(path).decode_utf8();
            decoded.map_err(|error| error.to_string())?.into_owned()
        };

        let mut in_uri = Vec::new();
        for (name, value) in url::form_urlencoded::parse(parameters.as_bytes()) {
            match (&*name, &*value) {
                ("mode", "rw" | "rwc") | ("immutable", "false" | "0") => {}
                ("mode", "ro") => flags = (flags - writable) | OpenFlags::SQLITE_OPEN_READ_ONLY,
                ("mode", "memory") => flags |= in_memory,
                ("cache", "shared") => flags |= OpenFlags::SQLITE_OPEN_SHARED_CACHE,
                ("cache", "private") => flags -= OpenFlags::SQLITE_OPEN_SHARED_CACHE,
                ("immutable", "true" | "1") | ("vfs", _) => {
                    in_uri.push(format!("{name}={}", encode(&value)))
                }
                ("mode" | "cache" | "immutable", _) => {
                    return Err(format!("unknown value {value:?} for `{name}`"));
                }
                _ => return Err(format!("unknown query parameter `{name}`")),
            }
        }

        let name = match in_uri.is_empty() {
            true => path.clone(),
            false => format!("file:{}?{}", encode(&path), in_uri.join("&")),
        };
        Ok(Self {
            path: path.into(),
            flags,
            name,
        })
    }
}

fn encode(text: &str) -> String {
    percent_encode(text.as_bytes(), NON_ALPHANUMERIC).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_work_or_are_refused() {
        let parse = |url| Location::parse(url).map(|it| it.name);
        assert_eq!(parse("sqlite:///a/b%3F.db?mode=rwc").unwrap(), "/a/b?.db");
        assert_eq!(
            parse("sqlite:a?immutable=1&vfs=unix").unwrap(),
            "file:a?immutable=1&vfs=unix"
        );
        assert_ne!(parse("sqlite::memory:"), parse("sqlite::memory:"));

        assert_eq!(
            parse("sqlite:a?mode=w").unwrap_err(),
            "unknown value \"w\" for `mode`"
        );
        assert_eq!(
            parse("sqlite:a?sync=0").unwrap_err(),
            "unknown query parameter `sync`"
        );
    }
}
