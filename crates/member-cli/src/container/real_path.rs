//! [`real_path`]: where the files of a path are stored.

use std::{
    fs,
    path::{Component, Path, PathBuf, absolute},
};

/// Linux follows as many links in one path. The bound ends a loop of links.
const LINKS_MAX: usize = 40;

/// The absolute path without `..` and symbolic links. Unlike for [`fs::canonicalize`], neither the path
/// nor the target of a link has to exist.
pub(crate) fn real_path(path: &Path) -> PathBuf {
    let Ok(path) = absolute(path) else {
        return path.to_owned();
    };

    let mut real = PathBuf::new();
    let mut links_left = LINKS_MAX;
    follow(&mut real, &path, &mut links_left);
    real
}

fn follow(real: &mut PathBuf, path: &Path, links_left: &mut usize) {
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir => {
                real.pop();
            }
            // The root replaces the whole path.
            _ => real.push(component),
        }

        if *links_left > 0
            && let Ok(target) = fs::read_link(&*real)
        {
            *links_left -= 1;
            real.pop();
            follow(real, &target, links_left);
        }
    }
}
