//! Test programs in Python.

use std::{path::PathBuf, process::Command};

use super::{
    Tool,
    install::{MissingProgram, install_once, peers_dir, run_install_command},
};

/// Returns a program of `tests/peers/python` with these PyPI packages (`name==release`, separated by
/// spaces) on its path, installing them if necessary. Their dependencies must be listed too.
pub fn python(program: &str, packages: &str) -> Result<Tool, MissingProgram> {
    let path = peers_dir().join("python").join(program);
    let packages = python_packages(packages)?.display().to_string();
    Ok(Tool::new("python3".into())
        .env("PYTHONPATH", &packages)
        .leading_arg(&path.display().to_string()))
}

/// Returns the folder with these packages, for `PYTHONPATH`; see [`python`].
pub fn python_packages(packages: &str) -> Result<PathBuf, MissingProgram> {
    let first = packages.split(' ').next().unwrap_or_default();
    // Hypothesis examines the sources of all modules that are not below `site-packages`.
    let name = format!("site-packages/{}", first.replace("==", "-"));
    let fetched = install_once(&name, packages.as_bytes(), |dir| {
        let mut pip = Command::new("python3");
        pip.args(["-m", "pip", "install", "--quiet", "--no-deps", "--upgrade"])
            .args(["--disable-pip-version-check", "--root-user-action=ignore"])
            .arg("--target")
            .arg(dir.join("packages"))
            .args(packages.split(' '));
        run_install_command(pip, "python3 with pip")
    });

    let dir =
        fetched.map_err(|error| MissingProgram::new(&format!("{packages} of PyPI"), error))?;
    Ok(dir.join("packages"))
}
