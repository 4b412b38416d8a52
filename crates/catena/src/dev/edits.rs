//! [`Edits`]: notices that files were changed, added or removed.
//!
//! It compares listings, because the events of the system miss changes on the shared folders of virtual
//! machines and containers, and their number of watched directories is limited.

use std::{
    collections::BTreeMap,
    fs,
    future::pending,
    hash::{DefaultHasher, Hasher},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};

use catena_util::task::spawn_blocking;
use ignore::{
    Match, WalkBuilder,
    gitignore::{Gitignore, GitignoreBuilder},
};
use tokio::time::sleep;

/// What a program watches unless its description says otherwise. Programs write other files themselves.
pub(super) const SOURCES: [&str; 22] = [
    "*.go",
    "**/go.mod",
    "*.rs",
    "**/Cargo.toml",
    "*.java",
    "*.kt",
    "**/pom.xml",
    "*.gradle",
    "*.kts",
    "*.py",
    "*.js",
    "*.mjs",
    "*.cjs",
    "*.jsx",
    "*.ts",
    "*.tsx",
    "**/package.json",
    "*.rb",
    "*.php",
    "*.cs",
    "*.html",
    "*.tmpl",
];

const PAUSE_MIN: Duration = Duration::from_millis(200);

/// The pause is at least this many times as long as a listing takes, so that a large tree costs little.
const PAUSE_FACTOR: u32 = 30;

/// How long files must stay unchanged. Editors, formatters and git write in several steps.
const SETTLE_TIME: Duration = Duration::from_millis(100);

type Listing = BTreeMap<PathBuf, FileState>;

#[derive(Clone, Copy, PartialEq)]
struct FileState {
    /// The times of the last changes of the content and of the inode, and the size. The file is read only
    /// when these change.
    stamp: (Option<SystemTime>, [i64; 2], u64),
    /// A program that writes the same generated file at each start must not restart for ever.
    content_hash: u64,
}

/// Some files below a directory.
#[derive(Clone, Debug)]
pub(super) struct Selection {
    root: PathBuf,
    patterns: Gitignore,
    /// Whether it leaves out what git ignores.
    obeys_git: bool,
}

impl Selection {
    /// The files below `root` that match patterns in the syntax of `.gitignore`, unless git ignores them.
    pub(super) fn new(root: &Path, patterns: &[impl AsRef<str>]) -> Result<Self, ignore::Error> {
        let mut builder = GitignoreBuilder::new(root);
        for pattern in patterns {
            builder.add_line(None, &anchored(pattern.as_ref()))?;
        }
        Ok(Self {
            root: root.to_owned(),
            patterns: builder.build()?,
            obeys_git: true,
        })
    }

    /// A file, or all files and directories below a directory.
    pub(super) fn whole(path: &Path) -> Self {
        Self {
            root: path.to_owned(),
            patterns: Gitignore::empty(),
            obeys_git: false,
        }
    }

    fn list(&self, known: &Listing) -> Listing {
        let walk = WalkBuilder::new(&self.root)
            .standard_filters(self.obeys_git)
            .hidden(true)
            .require_git(false)
            .follow_links(true)
            .filter_entry(|entry| entry.file_name() != "node_modules")
            .build();

        let mut listing = Listing::new();
        for entry in walk.flatten() {
            // In a folder of documents, an empty directory stands for an application without any.
            let counts = |kind: fs::FileType| kind.is_file() || (kind.is_dir() && !self.obeys_git);
            if entry.file_type().is_some_and(counts)
                && self.selects(entry.path())
                && let Ok(file) = entry.metadata()
            {
                let stamp = (
                    file.modified().ok(),
                    [file.ctime(), file.ctime_nsec()],
                    file.len(),
                );
                let unchanged = known.get(entry.path()).filter(|known| known.stamp == stamp);
                let state = unchanged.copied().unwrap_or_else(|| {
                    let mut hasher = DefaultHasher::new();
                    hasher.write(&fs::read(entry.path()).unwrap_or_default());
                    FileState {
                        stamp,
                        content_hash: hasher.finish(),
                    }
                });
                listing.insert(entry.into_path(), state);
            }
        }
        listing
    }

    fn selects(&self, file: &Path) -> bool {
        if !self.obeys_git {
            return true;
        }
        let paths = file.ancestors().take_while(|path| *path != self.root);
        let matches: Vec<_> = paths
            .map(|path| self.patterns.matched(path, path != file))
            .collect();
        matches.iter().any(Match::is_ignore) && !matches.iter().any(Match::is_whitelist)
    }
}

/// People write `api` or `./api` for a directory beside the file. For git, the first means that name at any
/// depth, and the second nothing.
fn anchored(pattern: &str) -> String {
    if let Some(excluded) = pattern.strip_prefix('!') {
        return format!("!{}", anchored(excluded));
    }
    if pattern == "." || pattern == "./" {
        return "*".to_owned();
    }
    if pattern.starts_with(['*', '/']) {
        return pattern.to_owned();
    }
    format!("/{}", pattern.trim_start_matches("./"))
}

/// The changes of some files.
pub(super) struct Edits {
    /// `None` if nothing is watched.
    selection: Option<Selection>,
    known: Listing,
}

impl Edits {
    /// Notices the changes from now on.
    pub(super) async fn start(selection: Option<Selection>) -> Self {
        let mut edits = Self {
            selection,
            known: Listing::new(),
        };
        edits.known = edits.list().await;
        edits
    }

    /// Waits for a change, and returns the name of one changed file. This is cancel-safe.
    pub(super) async fn next(&mut self) -> String {
        let Some(selection) = self.selection.clone() else {
            return pending().await;
        };

        let mut previous = None;
        loop {
            let begun = Instant::now();
            let listing = self.list().await;
            let Some(file) = first_difference(&self.known, &listing) else {
                self.known = listing;
                sleep(PAUSE_MIN.max(begun.elapsed() * PAUSE_FACTOR)).await;
                continue;
            };

            if previous.as_ref() == Some(&listing) {
                let name = file.strip_prefix(&selection.root).unwrap_or(file);
                let name = name.display().to_string();
                self.known = listing;
                return name;
            }
            previous = Some(listing);
            sleep(SETTLE_TIME).await;
        }
    }

    async fn list(&self) -> Listing {
        let Some(selection) = self.selection.clone() else {
            return Listing::new();
        };
        let known = self.known.clone();
        let listed = spawn_blocking(move || selection.list(&known)).await;
        listed.unwrap_or_default()
    }
}

fn first_difference<'a>(old: &'a Listing, new: &'a Listing) -> Option<&'a Path> {
    let mut files = new.keys().chain(old.keys());
    let hash = |listing: &Listing, file: &Path| listing.get(file).map(|state| state.content_hash);
    let changed = files.find(|file| hash(old, file) != hash(new, file));
    changed.map(PathBuf::as_path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_selected_files_that_git_does_not_ignore_are_watched() {
        let root = tempfile::tempdir().unwrap();
        for file in [
            ".gitignore",
            "api/.main.go.swp",
            "api/app.db",
            "api/main.go",
            "dist/app.js",
            "web/node_modules/a/index.js",
            "worker/api/main.go",
        ] {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "dist/").unwrap();
        }

        for (patterns, expected) in [
            (&SOURCES[..], "api/main.go worker/api/main.go"),
            (&["./api"], "api/app.db api/main.go"),
            (&["api", "!*.db"], "api/main.go"),
            (&[".", "!worker"], "api/app.db api/main.go"),
        ] {
            let listing = Selection::new(root.path(), patterns)
                .unwrap()
                .list(&Listing::new());
            let names = listing.keys().map(|it| it.strip_prefix(&root).unwrap());
            let names = Vec::from_iter(names.map(|it| it.to_str().unwrap()));
            assert_eq!(names.join(" "), expected, "{patterns:?}");
        }
    }

    #[tokio::test]
    async fn new_empty_directory_is_an_edit_of_a_folder() {
        let root = tempfile::tempdir().unwrap();
        let mut edits = Edits::start(Some(Selection::whole(root.path()))).await;

        fs::create_dir(root.path().join("prices")).unwrap();

        assert_eq!(edits.next().await, "prices");
    }
}
