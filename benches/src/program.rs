//! Release builds of Catena, from the working tree or from a commit.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use framework::{Tool, git, programs::target_dir};

/// The program that `CATENA_BINARY` names.
pub(crate) fn prebuilt() -> Option<PathBuf> {
    env::var_os("CATENA_BINARY").map(PathBuf::from)
}

/// Returns the [`prebuilt`] program. If there is none, builds the working tree.
pub(crate) fn of_working_tree() -> Result<PathBuf> {
    match prebuilt() {
        Some(path) => fs::canonicalize(path).context("CATENA_BINARY"),
        None => build_working_tree("catena"),
    }
}

/// Where a measured program comes from.
pub(crate) struct Origin {
    pub(crate) commit: String,
    pub(crate) build: String,
}

/// A program counts as a build of the working tree, unless cargo has installed it from git.
pub(crate) fn origin(prebuilt: Option<PathBuf>) -> Result<Origin> {
    let mut origin = Origin {
        commit: framework::commit()?,
        build: "profile `release`".to_owned(),
    };
    let Some(program) = prebuilt else {
        return Ok(origin);
    };

    let version = Tool::new(program.clone()).run(&["version"])?.ok()?;
    let profile = version
        .split(';')
        .find_map(|part| part.trim().strip_prefix("profile: "))
        .or_else(|| profile_of_folder(&program));
    origin.build = format!("profile `{}`", profile.unwrap_or("unknown"));
    if let Some(commit) = installed_commit(&program) {
        origin.commit = commit;
        origin.build += ", installed with `cargo install --git`";
    }
    Ok(origin)
}

/// `catena-store` does not print its profile, but cargo names the folder of a build after it.
fn profile_of_folder(program: &Path) -> Option<&str> {
    let folder = program.parent()?;
    let name = folder.file_name()?.to_str()?;
    folder.join("build").is_dir().then_some(name)
}

/// Cargo records an installation as `"catena 0.6.0 (git+URL#COMMIT)" = ["catena"]`.
fn installed_commit(program: &Path) -> Option<String> {
    let list = fs::read_to_string(program.parent()?.with_file_name(".crates.toml")).ok()?;
    let name = format!("\"{}\"", program.file_name()?.to_str()?);
    let line = list.lines().find(|line| line.contains(&name))?;
    let (_, commit) = line.split_once('#')?;
    Some(commit.get(..8)?.to_owned())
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
    let status = framework::cargo()
        .args(["build", "--quiet", "--release", "--bin", binary])
        // Selects the same features of the libraries as here, so that they are not compiled again.
        .args(["--package", "catena", "--package", "catena-benches"])
        .arg("--target-dir")
        .arg(target)
        .current_dir(tree)
        .status()
        .context("cargo cannot be run")?;
    ensure!(status.success(), "{} does not build", tree.display());
    Ok(target.join("release").join(binary))
}
