//! Runs the scripts that drive Chromium, and installs their packages.

use std::{env, time::Duration};

use anyhow::{Result, ensure};
use framework::{
    Tool,
    programs::{MissingProgram, node_modules, root},
};

/// Names of Chromium in distributions.
const BROWSERS: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];

/// A script of this directory.
pub(crate) fn script(name: &str) -> Result<Tool, MissingProgram> {
    let [script, modules, chromium] = paths(name)?;
    Ok(Tool::new("node".into())
        .leading_arg(&script)
        .env("NODE_PATH", &modules)
        .env("CHROMIUM", &chromium))
}

/// Runs a script to its end, and returns its output.
pub(crate) async fn run(script: &Tool, args: &[&str]) -> Result<String> {
    let running = script.spawn(args)?;
    // Each step of a script has a time limit of its own.
    while !running.output().contains("script: ") {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    ensure!(
        running.output().contains("script: passed"),
        "{}",
        running.output()
    );
    Ok(running.output())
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
