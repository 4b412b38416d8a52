//! URLs of SQLite databases.

use std::path::Path;

/// The `sqlite:` URL of a file whose path is UTF-8. Escapes only characters that have a meaning in
/// such a URL.
pub fn sqlite_url(file: &Path) -> String {
    let path = file
        .to_string_lossy()
        .replace('%', "%25")
        .replace('?', "%3F");
    match path.strip_prefix("//") {
        Some(rest) => format!("sqlite:/{}", rest.trim_start_matches('/')),
        None => format!("sqlite:{path}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_url_syntax_is_escaped() {
        for (path, url) in [
            ("./my data/ü.db", "sqlite:./my data/ü.db"),
            ("/a%20b/c?d", "sqlite:/a%2520b/c%3Fd"),
            ("//a/b", "sqlite:/a/b"),
        ] {
            assert_eq!(sqlite_url(Path::new(path)), url);
        }
    }
}
