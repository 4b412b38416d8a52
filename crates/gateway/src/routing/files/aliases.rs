//! The other paths under which routes serve a file.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use catena_middleware::path::{FileAliases, Segment, host};
use http::Request;

use super::{folder::INDEX, relative_path};
use crate::routing::RouteSettings;

/// The paths of the file that `own` serves for a request, in all `routes` for the same host.
///
/// A route for a subfolder is an exception to a route for the whole folder, so the latter is left out.
pub(in crate::routing) fn aliases<B>(
    file: &Path,
    own: &RouteSettings,
    routes: &[Arc<RouteSettings>],
    request: &Request<B>,
) -> FileAliases {
    let (host, own_root) = (host(request).unwrap_or_default(), root(own));
    let routes = routes.iter().filter(|route| {
        route.conditions.hosts.rank(&host).is_some() && root(route).starts_with(&own_root)
    });
    FileAliases(
        routes
            .filter_map(|route| paths(file, route))
            .flatten()
            .collect(),
    )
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
