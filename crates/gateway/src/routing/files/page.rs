//! The files that browsers get in place of errors.

use std::{
    io::{self, Read},
    path::{Path, PathBuf},
};

use http::{HeaderMap, header};

use super::confinement::{self, is_allowed};

const BYTES_MAX: u64 = 1 << 20;

/// Whether a browser wants a page. `*/*` does not count, because clients of APIs send it. Neither does
/// the default of Java's `HttpURLConnection`, which lists HTML and `q=.2`.
pub(in crate::routing) fn accepts_html(headers: &HeaderMap) -> bool {
    let list = headers
        .get(header::ACCEPT)
        .and_then(|list| list.to_str().ok());
    list.is_some_and(|list| list.starts_with("text/html") && !list.contains("q=.2"))
}

/// Reads a page. `allowed` is the value of `--gateway-folders`.
pub(crate) fn read_page(allowed: &[PathBuf], path: &Path) -> io::Result<Vec<u8>> {
    let parts = path.parent().zip(path.file_name());
    let Some((folder, name)) = parts.filter(|_| is_allowed(path, allowed)) else {
        return Err(io::Error::other("it is not within --gateway-folders"));
    };

    let mut page = Vec::new();
    let file = confinement::open(allowed, folder, name.as_ref())?;
    match file.take(BYTES_MAX + 1).read_to_end(&mut page)? as u64 {
        ..=BYTES_MAX => Ok(page),
        _ => Err(io::Error::other("it is larger than 1 MiB")),
    }
}
