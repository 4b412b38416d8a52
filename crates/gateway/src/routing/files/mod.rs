//! Serves the files of a folder.
//!
//! The crate `headers` evaluates ranges and conditions, and `mime_guess` knows the media types.
//! tower-http's `ServeDir` is not used: it ignores `If-Range`, so a resumed download can mix two versions
//! of a file.
//!
//! As in nginx, files are opened, and small files are read, on the thread of the connection.

mod aliases;
mod body;
mod confinement;
mod contents;
mod folder;
mod page;
mod response;

pub(super) use aliases::aliases;
pub(super) use body::body;
pub(super) use confinement::relative_path;
pub(super) use folder::Folder;
pub(super) use page::accepts_html;
pub(crate) use page::read_page;
