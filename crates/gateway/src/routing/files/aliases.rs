//! The other paths under which routes serve a file.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use catena_middleware::path::{FileAlias, FileAliases, HostMap, Segment, host};
use http::Request;

use super::{folder::INDEX, relative_path};
use crate::routing::RouteSettings;

/// Stands for any file that no rule names.
const UNNAMED_FILE: &str = "~unnamed~";

/// The paths of the file that `own` serves for a request, in all `routes` for the same host. `name`
/// is relative to the folder of `own`.
pub(in crate::routing) fn aliases<B>(
    name: &Path,
    own: &RouteSettings,
    routes: &HostMap<Arc<RouteSettings>>,
    request: &Request<B>,
) -> FileAliases {
    let host = host(request).unwrap_or_default();
    let places = places(name, own);

    let mut aliases = Vec::new();
    for route in routes.matching(&host) {
        // The folder of a route is often a link to the current release.
        let written = route.folder().map(|folder| folder.path.clone());
        let resolved = written
            .as_ref()
            .and_then(|folder| folder.canonicalize().ok());
        let resolved = resolved.filter(|resolved| Some(resolved) != written.as_ref());

        for folder in written.iter().chain(&resolved) {
            for Place { file, neighbour } in &places {
                let beside = paths(neighbour, folder, route).and_then(|mut paths| paths.pop());
                for path in paths(file, folder, route).unwrap_or_default() {
                    let beside = beside.clone();
                    aliases.push(FileAlias { path, beside });
                }
            }
        }
    }
    FileAliases(aliases)
}

/// One path of a file on the disk.
#[derive(PartialEq)]
struct Place {
    file: PathBuf,
    /// A file just outside of what the request's route serves.
    neighbour: PathBuf,
}

/// The file as the route names it, with the route's folder resolved, and with all links resolved.
fn places(name: &Path, route: &RouteSettings) -> Vec<Place> {
    let Some(folder) = route.folder().map(|folder| &folder.path) else {
        return Vec::new();
    };
    let resolved = folder.canonicalize().unwrap_or_else(|_| folder.clone());
    let place = |file, folder: &Path| Place {
        file,
        neighbour: folder.join(top(route)).with_file_name(UNNAMED_FILE),
    };

    let mut places = vec![
        place(folder.join(name), folder),
        place(resolved.join(name), &resolved),
    ];
    places.extend(
        folder
            .join(name)
            .canonicalize()
            .map(|file| place(file, &resolved)),
    );
    places.dedup();
    places
}

/// The subfolder below which all files are that the paths of a route name.
fn top(route: &RouteSettings) -> PathBuf {
    let literals = route
        .path
        .segments()
        .iter()
        .map_while(|segment| match segment {
            Segment::Literal(text) => Some(text),
            Segment::Parameter(_) | Segment::Rest(_) => None,
        });
    match &route.rewrite {
        Some(rewrite) => relative_path(&rewrite.apply(&[])).unwrap_or_default(),
        None => literals.collect(),
    }
}

/// The paths of a file in one route. `folder` is a name of the route's folder.
fn paths(file: &Path, folder: &Path, route: &RouteSettings) -> Option<Vec<String>> {
    let has_html_pages = route.folder()?.has_html_pages;
    let name = file.strip_prefix(folder).ok()?.to_str()?;
    let name = format!("/{}", name.replace('%', "%25"));

    let as_index = name.strip_suffix(INDEX).filter(|rest| rest.ends_with('/'));
    let as_page = name.strip_suffix(".html").filter(|_| has_html_pages);
    let names = [Some(name.as_str()), as_index, as_page]
        .into_iter()
        .flatten();
    let paths = names.filter_map(|name| match &route.rewrite {
        Some(rewrite) => rewrite.undo(&route.path, name),
        None => Some(name.to_owned()),
    });
    Some(paths.filter(|path| route.path.matches(path)).collect())
}
