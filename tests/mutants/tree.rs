//! A copy of the source tree, to which mutants are applied.
//!
//! It has its own target directory, because cargo does not distinguish its crates from the
//! originals. Compiled dependencies are linked from the original target directory, which saves most
//! of the build time.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, bail, ensure};

use crate::mutant::Mutant;

/// The names of the workspace's packages begin like this. Their builds differ between the original
/// tree and the copy.
const WORKSPACE_PREFIX: &str = "catena";

/// The copy.
pub(crate) struct Tree {
    /// Its root directory.
    pub(crate) root: PathBuf,
    /// Its target directory.
    pub(crate) target: PathBuf,
    /// Locked while the copy is in use, so that no other process applies mutants to it.
    _lock: File,
}

/// An applied patch. It is reverted when this value is dropped.
pub(crate) struct Applied<'a> {
    tree: &'a Tree,
    before: BTreeMap<PathBuf, Vec<u8>>,
}

/// Returns the files of the tree, relative to its root: those that git tracks or would track, or
/// all except build results if there is no git repository.
pub(crate) fn files(root: &Path) -> Result<BTreeSet<PathBuf>> {
    let mut git = Command::new("git");
    git.args([
        "ls-files",
        "-z",
        "--cached",
        "--others",
        "--exclude-standard",
    ]);

    let listed = git.current_dir(root).output();
    if let Ok(listed) = listed
        && listed.status.success()
    {
        let names = String::from_utf8(listed.stdout)?;
        let names = names.split('\0').filter(|name| !name.is_empty());
        let there = names
            .map(PathBuf::from)
            .filter(|name| root.join(name).is_file());
        return Ok(there.collect());
    }

    let mut found = BTreeSet::new();
    walk(root, Path::new(""), &mut found)?;
    Ok(found)
}

fn walk(root: &Path, folder: &Path, found: &mut BTreeSet<PathBuf>) -> Result<()> {
    for entry in fs::read_dir(root.join(folder))? {
        let entry = entry?;
        let name = folder.join(entry.file_name());
        let kind = entry.file_type()?;
        if kind.is_dir() && entry.file_name() != "target" && entry.file_name() != ".git" {
            walk(root, &name, found)?;
        } else if kind.is_file() {
            found.insert(name);
        }
    }
    Ok(())
}

impl Tree {
    /// Updates the copy to the tree at `root`. Unchanged files keep their modification time, so
    /// that cargo does not compile them again.
    pub(crate) fn copy(root: &Path, target: &Path) -> Result<Self> {
        let folder = target.join("mutants");
        fs::create_dir_all(&folder)?;
        let lock = File::create(folder.join("lock"))?;
        lock.lock()
            .context("cannot lock the copy of the source tree")?;

        let tree = Self {
            _lock: lock,
            root: folder.join("tree"),
            target: folder.join("target"),
        };
        fs::create_dir_all(&tree.root)?;

        let wanted = files(root)?;
        let mut there = BTreeSet::new();
        walk(&tree.root, Path::new(""), &mut there)?;
        for gone in there.difference(&wanted) {
            fs::remove_file(tree.root.join(gone))?;
        }

        for file in &wanted {
            let content = fs::read(root.join(file))?;
            tree.write(file, &content)
                .with_context(|| format!("copy {}", file.display()))?;
        }

        if !tree.target.exists() {
            tree.link_libraries(&target.join("extended"))?;
        }
        Ok(tree)
    }

    fn write(&self, file: &Path, content: &[u8]) -> io::Result<()> {
        let to = self.root.join(file);
        if fs::read(&to).is_ok_and(|there| there == content) {
            return Ok(());
        }
        if let Some(folder) = to.parent() {
            fs::create_dir_all(folder)?;
        }
        fs::write(to, content)
    }

    /// Links the compiled dependencies. Rustc replaces its output files instead of changing them,
    /// so links are safe. Files that are changed in place are copied, and so are all files if links
    /// are not supported.
    fn link_libraries(&self, from: &Path) -> Result<()> {
        let to = self.target.join("extended/build");
        fs::create_dir_all(&to)?;
        let Ok(packages) = fs::read_dir(from.join("build")) else {
            return Ok(());
        };

        for package in packages {
            let package = package?;
            let name = package.file_name();
            if !name.to_string_lossy().starts_with(WORKSPACE_PREFIX) {
                // Another build may remove a file meanwhile. Cargo compiles what is missing.
                match link_or_copy(&package.path(), &to.join(&name)) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error)?,
                    _ => {}
                }
            }
        }
        Ok(())
    }

    fn git_apply(&self, mutant: &Mutant, check: bool) -> Result<()> {
        let mut git = Command::new("git");
        git.arg("apply");
        if check {
            git.arg("--check");
        }

        // Otherwise git would use the surrounding repository and its root.
        let ceiling = self.root.parent().unwrap_or(&self.root);
        let applied = git
            .arg(&mutant.path)
            .current_dir(&self.root)
            .env("GIT_CEILING_DIRECTORIES", ceiling)
            .stdin(Stdio::null())
            .output()
            .context("cannot start git")?;

        ensure!(
            applied.status.success(),
            "{} does not apply any more:\n{}",
            mutant.title(),
            String::from_utf8_lossy(&applied.stderr)
        );
        Ok(())
    }

    /// Checks that all mutants apply.
    pub(crate) fn check(&self, mutants: &[Mutant]) -> Result<()> {
        let failed = mutants
            .iter()
            .filter_map(|mutant| self.git_apply(mutant, true).err())
            .map(|error| error.to_string());
        let failed: Vec<String> = failed.collect();
        if !failed.is_empty() {
            bail!("{}", failed.join("\n"));
        }
        Ok(())
    }

    /// Applies a mutant.
    pub(crate) fn apply(&self, mutant: &Mutant) -> Result<Applied<'_>> {
        let read = |file: &PathBuf| Ok((file.clone(), fs::read(self.root.join(file))?));
        let before: BTreeMap<_, _> = mutant.files.iter().map(read).collect::<io::Result<_>>()?;
        let applied = Applied { tree: self, before };
        self.git_apply(mutant, false)?;
        let same = applied
            .before
            .iter()
            .all(|(file, before)| fs::read(self.root.join(file)).is_ok_and(|now| now == *before));
        ensure!(!same, "{} changed nothing", mutant.title());
        Ok(applied)
    }
}

impl Drop for Applied<'_> {
    fn drop(&mut self) {
        for (file, content) in &self.before {
            if let Err(error) = self.tree.write(file, content) {
                // The next run copies the tree again.
                eprintln!("cannot restore {}: {error}", file.display());
            }
        }
    }
}

fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    let meta = fs::metadata(from)?;
    if meta.is_dir() {
        fs::create_dir_all(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            link_or_copy(&from.join(&name), &to.join(&name))?;
        }
        return Ok(());
    }

    let product = from
        .extension()
        .is_some_and(|kind| kind == "rlib" || kind == "rmeta" || kind == "so");
    if product && fs::hard_link(from, to).is_ok() {
        return Ok(());
    }
    fs::copy(from, to)?;

    // Keeps the modification times, which cargo compares.
    File::open(to)?.set_modified(meta.modified()?)?;
    Ok(())
}
