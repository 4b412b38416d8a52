//! [`Folder`]: finds the file for a request.

use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use axum::{
    Extension,
    extract::Request,
    response::{Html, IntoResponse, Response},
};
use catena_app::ForwardedResponse;
use catena_middleware::{Error, Reason, Result, reasons};
use http::{Method, StatusCode};
use rustix::io::Errno;

use super::{
    accepts_html,
    confinement::{self, is_allowed},
    read_page, relative_path,
    response::OpenFile,
};
use crate::routing::{
    RouteSettings,
    options::Shared,
    reply::{other_methods, permanent_redirect, with_query},
};

pub(super) const INDEX: &str = "index.html";
const NOT_FOUND_PAGE: &str = "404.html";

static FOLDER_NOT_ALLOWED: Reason = Reason::new(
    500,
    "FOLDER_NOT_ALLOWED",
    "此路由的目录不在 --gateway-folders 之内",
    "the folder of this route is not within --gateway-folders",
);

/// The settings `folder`, `fallback` and `html-pages`.
#[derive(Clone, Debug)]
pub(in crate::routing) struct Folder {
    pub(in crate::routing) path: PathBuf,
    /// The file for paths that have none, relative to the folder.
    pub(in crate::routing) fallback: Option<PathBuf>,
    /// Whether `/about` can be `about.html`, and browsers get `404.html` for a missing file.
    pub(in crate::routing) has_html_pages: bool,
}

/// The file for a request.
struct Found {
    /// Relative to the folder.
    name: PathBuf,
    file: OpenFile,
    /// Whether the request names the folder of this file.
    is_index: bool,
}

impl Folder {
    pub(in crate::routing) fn respond(
        &self,
        route: &RouteSettings,
        shared: &Shared,
        request: &Request,
    ) -> Result<Response> {
        let (method, uri, allowed) = (request.method(), request.uri(), &shared.options.folders);
        if !matches!(*method, Method::GET | Method::HEAD) {
            return Ok(other_methods(method, &[Method::GET]));
        }
        if !is_allowed(&self.path, allowed) {
            return Err(Error::of(&FOLDER_NOT_ALLOWED));
        }

        let found = self.find(route, allowed, uri.path());
        // The relative links of the page need the slash.
        if found.as_ref().is_ok_and(|found| found.is_index) && !uri.path().ends_with('/') {
            let location = with_query(format!("{}/", uri.path()), uri.query());
            return permanent_redirect(method, location);
        }

        if found.as_ref().is_err_and(is_missing)
            && self.has_html_pages
            && accepts_html(request.headers())
            && let Ok(page) = read_page(allowed, &self.path.join(NOT_FOUND_PAGE))
        {
            return Ok((
                StatusCode::NOT_FOUND,
                Extension(ForwardedResponse),
                Html(page),
            )
                .into_response());
        }

        let compression = route
            .forwarding
            .compress_responses
            .then_some(&shared.compression);
        let response = found.and_then(|found| found.file.respond(request, compression));
        response.map_err(|error| {
            let reason = match error.kind() {
                _ if is_missing(&error) => &reasons::NOT_FOUND,
                ErrorKind::PermissionDenied => &reasons::PERMISSION_DENIED,
                _ => &reasons::INTERNAL,
            };
            Error::of(reason).with_source(format!("in {}: {error}", self.path.display()))
        })
    }

    /// The file that a request would get, relative to the folder.
    pub(in crate::routing) fn locate<B>(
        &self,
        route: &RouteSettings,
        allowed: &[PathBuf],
        request: &http::Request<B>,
    ) -> Option<PathBuf> {
        if !is_allowed(&self.path, allowed) {
            return None;
        }
        let found = self.find(route, allowed, request.uri().path()).ok()?;
        Some(found.name)
    }

    /// Why the folder or its fallback cannot be served now.
    pub(in crate::routing) fn problem(&self, allowed: &[PathBuf]) -> Option<String> {
        if !is_allowed(&self.path, allowed) {
            return Some(format!(
                "{} is not within --gateway-folders",
                self.path.display()
            ));
        }
        let name = self.fallback.clone().unwrap_or_default();
        let error = confinement::open(allowed, &self.path, &name).err()?;
        Some(format!(
            "cannot open {}: {error}",
            self.path.join(name).display()
        ))
    }

    fn find(&self, route: &RouteSettings, allowed: &[PathBuf], path: &str) -> io::Result<Found> {
        let rewrite = route.rewrite.as_ref();
        let rewritten = rewrite.map(|rewrite| rewrite.apply(&route.path.parameters(path)));
        let path = rewritten.as_deref().unwrap_or(path);

        match (self.find_named(allowed, path), &self.fallback) {
            (Err(error), Some(fallback))
                if is_missing(&error) && !confinement::has_hidden_name(path) =>
            {
                // Without its fallback, the whole application is down. A server error raises an alert.
                self.open(allowed, fallback).map_err(|error| {
                    io::Error::other(format!("the fallback {}: {error}", fallback.display()))
                })
            }
            (found, _) => found,
        }
    }

    /// Tries `about`, `about/index.html` and `about.html`.
    fn find_named(&self, allowed: &[PathBuf], path: &str) -> io::Result<Found> {
        let name = relative_path(path).ok_or(ErrorKind::NotFound)?;
        let found = match self.open(allowed, &name) {
            Err(error) if error.kind() == ErrorKind::IsADirectory => {
                let index = self.open(allowed, &name.join(INDEX));
                index.map(|found| Found {
                    is_index: true,
                    ..found
                })
            }
            Ok(_file) if path.ends_with('/') => Err(ErrorKind::NotFound.into()),
            opened => opened,
        };

        if found.as_ref().is_err_and(is_missing) && self.has_html_pages && !path.ends_with('/') {
            let mut page = name.into_os_string();
            page.push(".html");
            return self.open(allowed, page.as_ref());
        }
        found
    }

    /// Opens a regular file.
    fn open(&self, allowed: &[PathBuf], name: &Path) -> io::Result<Found> {
        let file = confinement::open(allowed, &self.path, name)?;
        let metadata = file.metadata()?;
        if metadata.is_dir() {
            return Err(ErrorKind::IsADirectory.into());
        }
        if !metadata.is_file() {
            return Err(ErrorKind::NotFound.into());
        }

        Ok(Found {
            name: name.to_owned(),
            file: OpenFile {
                file,
                metadata,
                media_type: media_type(name),
            },
            is_index: false,
        })
    }
}

fn is_missing(error: &io::Error) -> bool {
    use ErrorKind::{InvalidFilename, IsADirectory, NotADirectory, NotFound};

    matches!(
        error.kind(),
        NotFound | NotADirectory | IsADirectory | InvalidFilename
    ) || matches!(Errno::from_io_error(error), Some(Errno::LOOP | Errno::NXIO))
}

fn media_type(name: &Path) -> &'static str {
    match mime_guess::from_path(name).first_raw() {
        // Players expect the registered names.
        Some("audio/m4a") => "audio/mp4",
        Some("video/vnd.dlna.mpeg-tts") => "video/mp2t",
        known => known.unwrap_or("application/octet-stream"),
    }
}
