//! [`Folder`]: finds the file for a request.

use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use axum::{extract::Request, response::Response};
use catena_middleware::{Error, Reason, Result, reasons};
use http::Method;
use rustix::io::Errno;

use super::{
    confinement::{self, is_allowed},
    relative_path,
    response::OpenFile,
};
use crate::routing::{
    RouteSettings,
    options::Shared,
    reply::{other_methods, permanent_redirect, with_query},
};

const INDEX: &str = "index.html";

static FOLDER_NOT_ALLOWED: Reason = Reason::new(
    500,
    "FOLDER_NOT_ALLOWED",
    "此路由的目录不在 --gateway-folders 之内",
    "the folder of this route is not within --gateway-folders",
);

/// The settings `folder` and `fallback`.
#[derive(Clone, Debug)]
pub(in crate::routing) struct Folder {
    pub(in crate::routing) path: PathBuf,
    /// The file for paths that have none, relative to the folder.
    pub(in crate::routing) fallback: Option<PathBuf>,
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

        let rewritten = route
            .rewrite
            .as_ref()
            .map(|rewrite| rewrite.apply(&route.path.parameters(uri.path())));
        let path = rewritten.as_deref().unwrap_or(uri.path());

        let mut found = Err(ErrorKind::NotFound.into());
        if let Some(name) = relative_path(path) {
            match self.open(allowed, &name) {
                Err(error) if error.kind() == ErrorKind::IsADirectory => {
                    found = self.open(allowed, &name.join(INDEX));
                    // The relative links of the page need the slash.
                    if found.is_ok() && !uri.path().ends_with('/') {
                        return permanent_redirect(
                            method,
                            with_query(format!("{}/", uri.path()), uri.query()),
                        );
                    }
                }
                Ok(_file) if path.ends_with('/') => {}
                opened => found = opened,
            }
        }

        if let Some(fallback) = &self.fallback
            && found.as_ref().is_err_and(is_missing)
            && !confinement::has_hidden_name(path)
        {
            // Without its fallback, the whole application is down. A server error raises an alert.
            found = self.open(allowed, fallback).map_err(|error| {
                io::Error::other(format!("the fallback {}: {error}", fallback.display()))
            });
        }

        let compression = route
            .forwarding
            .compress_responses
            .then_some(&shared.compression);
        let response = found.and_then(|file| file.respond(request, compression));
        response.map_err(|error| {
            let reason = match error.kind() {
                _ if is_missing(&error) => &reasons::NOT_FOUND,
                ErrorKind::PermissionDenied => &reasons::PERMISSION_DENIED,
                _ => &reasons::INTERNAL,
            };
            Error::of(reason).with_source(format!("in {}: {error}", self.path.display()))
        })
    }

    /// Logs why the folder or its fallback cannot be served now.
    pub(in crate::routing) fn report_mistakes(&self, allowed: &[PathBuf]) {
        let name = self.fallback.clone().unwrap_or_default();
        if !is_allowed(&self.path, allowed) {
            tracing::error!(folder = %self.path.display(), "the folder of a route is not within --gateway-folders");
        } else if let Err(error) = confinement::open(allowed, &self.path, &name) {
            tracing::error!(path = %self.path.join(name).display(), %error, "cannot open the folder or the fallback of a route");
        }
    }

    /// Opens a regular file.
    fn open(&self, allowed: &[PathBuf], name: &Path) -> io::Result<OpenFile> {
        let file = confinement::open(allowed, &self.path, name)?;
        let metadata = file.metadata()?;
        if metadata.is_dir() {
            return Err(ErrorKind::IsADirectory.into());
        }
        if !metadata.is_file() {
            return Err(ErrorKind::NotFound.into());
        }
        let media_type = media_type(name);
        Ok(OpenFile {
            file,
            metadata,
            media_type,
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
