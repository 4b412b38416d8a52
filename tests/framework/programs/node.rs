//! Test programs for Node.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::Command,
};

use super::{Tool, install_once, run_install_command};

/// Returns a script with the [packages](node_modules) of its folder.
pub fn node(name: &str, script: &Path) -> io::Result<Tool> {
    let modules = node_modules(name, &script.with_file_name(""))?;
    Ok(Tool::new("node".into())
        .env("NODE_PATH", &modules.to_string_lossy())
        .leading_arg(&script.to_string_lossy()))
}

/// Returns the folder with the packages of a project, for `NODE_PATH`. They are installed below `target/peers/<name>`.
pub fn node_modules(name: &str, project: &Path) -> io::Result<PathBuf> {
    let dir = install_once(name, &fs::read(project.join("package-lock.json"))?, |dir| {
        for file in ["package.json", "package-lock.json"] {
            fs::copy(project.join(file), dir.join(file))?;
        }
        let mut npm = Command::new("npm");
        npm.current_dir(dir).args(["ci", "--silent"]);
        run_install_command(npm, "node with npm")
    })?;
    Ok(dir.join("node_modules"))
}
