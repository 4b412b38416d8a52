//! Installs the packages for the scripts that drive Chromium.

use std::{env, fs, io, path::Path, process::Command};

use framework::{
    Tool,
    programs::{MissingProgram, install_once, run_install_command},
};

/// Names of Chromium in distributions.
const BROWSERS: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];

const PACKAGE: [(&str, &str); 2] = [
    ("package.json", include_str!("package.json")),
    ("package-lock.json", include_str!("package-lock.json")),
];

/// A script of this directory.
pub(super) fn script(name: &str) -> Result<Tool, MissingProgram> {
    let [script, modules, chromium] = paths(name)?;
    Ok(Tool::new("node".into())
        .leading_arg(&script)
        .env("NODE_PATH", &modules)
        .env("CHROMIUM", &chromium))
}

/// Like [`script`], as a command for a shell.
pub(crate) fn script_command(name: &str) -> Result<String, MissingProgram> {
    let [script, modules, chromium] = paths(name)?;
    Ok(format!(
        "env NODE_PATH='{modules}' CHROMIUM='{chromium}' node '{script}'"
    ))
}

/// The paths of a script, of its packages and of the browser.
fn paths(name: &str) -> Result<[String; 3], MissingProgram> {
    let path = env::var_os("PATH").unwrap_or_default();
    let mut programs = env::split_paths(&path).flat_map(|dir| BROWSERS.map(|name| dir.join(name)));
    let missing = || {
        MissingProgram::new(
            "Chromium",
            "no such program on the PATH; Debian's package is chromium",
        )
    };
    let chromium = programs
        .find(|program| program.is_file())
        .ok_or_else(missing)?;
    let dir = install_once("console-browser", PACKAGE[1].1.as_bytes(), install);
    let dir = dir.map_err(|error| MissingProgram::new("Playwright", error))?;
    let script = format!(
        "{}/../../tests/system/console/{name}",
        env!("CARGO_MANIFEST_DIR")
    );
    Ok([
        script,
        dir.join("node_modules").display().to_string(),
        chromium.display().to_string(),
    ])
}

fn install(dir: &Path) -> io::Result<()> {
    for (name, text) in PACKAGE {
        fs::write(dir.join(name), text)?;
    }
    let mut npm = Command::new("npm");
    npm.current_dir(dir).args(["ci", "--silent"]);
    run_install_command(npm, "node with npm")
}
