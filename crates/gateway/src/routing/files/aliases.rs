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

/// The paths of the file that `own` serves for a request, in all `routes` for the same host.
pub(in crate::routing) fn aliases<B>(
    file: &Path,
    own: &RouteSettings,
    routes: &HostMap<Arc<RouteSettings>>,
    request: &Request<B>,
) -> FileAliases {
    let host = host(request).unwrap_or_default();
    let link_target = link_target(file, own);
    let neighbour = root(own).with_file_name(UNNAMED_FILE);

    let mut aliases = Vec::new();
    for route in routes.matching(&host) {
        let beside = paths(&neighbour, route).and_then(|mut paths| paths.pop());
        let files = [Some(file), link_target.as_deref()].into_iter().flatten();
        for path in files.filter_map(|file| paths(file, route)).flatten() {
            aliases.push(FileAlias {
                path,
                beside: beside.clone(),
            });
        }
    }
    FileAliases(aliases)
}

/// Where symbolic links lead from a file of a route, if that is another place.
fn link_target(file: &Path, route: &RouteSettings) -> Option<PathBuf> {
    let folder = &route.folder()?.path;
    let resolved = file
        .canonicalize()
        .ok()
        .filter(|resolved| resolved != file)?;

    // The folder itself is often a link to the current release.
    match resolved.strip_prefix(folder.canonicalize().ok()?) {
        Ok(name) => Some(folder.join(name)).filter(|target| target != file),
        Err(_outside) => Some(resolved),
    }
}

/// The folder below which all files are that the paths of a route name.
fn root(route: &RouteSettings) -> PathBuf {
    let literals = route
        .path
        .segments()
        .iter()
        .map_while(|segment| match segment {
            Segment::Literal(text) => Some(text),
            Segment::Parameter(_) | Segment::Rest(_) => None,
        });
    let below = match &route.rewrite {
        Some(rewrite) => relative_path(&rewrite.apply(&[])).unwrap_or_default(),
        None => literals.collect(),
    };
    route
        .folder()
        .map(|folder| folder.path.join(below))
        .unwrap_or_default()
}

/// The paths of a file in one route.
fn paths(file: &Path, route: &RouteSettings) -> Option<Vec<String>> {
    let folder = route.folder()?;
    let name = file.strip_prefix(&folder.path).ok()?.to_str()?;
    let name = format!("/{}", name.replace('%', "%25"));

    let as_index = name.strip_suffix(INDEX).filter(|rest| rest.ends_with('/'));
    let as_page = name.strip_suffix(".html").filter(|_| folder.has_html_pages);
    let names = [Some(name.as_str()), as_index, as_page]
        .into_iter()
        .flatten();
    let paths = names.filter_map(|name| match &route.rewrite {
        Some(rewrite) => rewrite.undo(&route.path, name),
        None => Some(name.to_owned()),
    });
    Some(paths.filter(|path| route.path.matches(path)).collect())
}
