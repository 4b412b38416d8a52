//! Installs the packages for the scripts that drive Chromium.

use std::env;

use framework::{
    Tool,
    programs::{MissingProgram, node_modules, root},
};

/// Names of Chromium in distributions.
const BROWSERS: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];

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

    let project = root().join("tests/operations/system/console");
    let modules = node_modules("console-browser", &project);
    let modules = modules.map_err(|error| MissingProgram::new("Playwright", error))?;
    Ok([project.join(name), modules, chromium].map(|path| path.display().to_string()))
}
