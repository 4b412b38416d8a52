//! Release builds of Catena, from the working tree or from a commit.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use framework::{git, programs::target_dir};

/// Returns the program that `CATENA_BINARY` names. Without this variable, builds the working tree.
pub(crate) fn of_working_tree() -> Result<PathBuf> {
    match env::var_os("CATENA_BINARY") {
        Some(path) => fs::canonicalize(path).context("CATENA_BINARY"),
        None => build_working_tree("catena"),
    }
}

/// Builds the working tree with an allocator that counts; returns the path of the program.
pub(crate) fn counting_catena() -> Result<PathBuf> {
    build_working_tree("counting-catena")
}

fn build_working_tree(binary: &str) -> Result<PathBuf> {
    let tree = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    build(&tree, &target_dir().canonicalize()?, binary)
}

/// Builds a revision; returns the path of the program. The checkout and its target directory are
/// kept, so that the next build is incremental.
pub(crate) fn of_revision(revision: &str) -> Result<PathBuf> {
    let target = target_dir().join("before");
    fs::create_dir_all(&target)?;
    let target = target.canonicalize()?;
    let tree = target.join("tree");
    check_out(revision, &tree)?;
    build(&tree, &target, "catena")
}

fn check_out(revision: &str, tree: &Path) -> Result<()> {
    let commit = git(&["rev-parse", "--verify", &format!("{revision}^{{commit}}")])?;
    let path = tree.display().to_string();
    let checkout = ["checkout", "--quiet", "--detach", "--force", &commit];
    let add = [
        "worktree", "add", "--quiet", "--detach", "--force", &path, &commit,
    ];
    if tree.exists() {
        git(&[&["-C", &path], &checkout[..]].concat())?;
    } else {
        git(&add)?;
    }
    Ok(())
}

fn build(tree: &Path, target: &Path, binary: &str) -> Result<PathBuf> {
    // In 0.2.0 and 0.3.0, only the profile `dist` is fully optimised.
    let has_exceptions =
        fs::read_to_string(tree.join("Cargo.toml"))?.contains("[profile.dist.package]");
    let profile = if has_exceptions { "dist" } else { "release" };
    let status = framework::cargo()
        .args(["build", "--quiet", "--profile", profile, "--bin", binary])
        // Selects the same features of the libraries as here, so that they are not compiled again.
        .args(["--package", "catena", "--package", "catena-benches"])
        .arg("--target-dir")
        .arg(target)
        .current_dir(tree)
        .status()
        .context("cargo cannot be run")?;
    ensure!(status.success(), "{} does not build", tree.display());
    Ok(target.join(profile).join(binary))
}
