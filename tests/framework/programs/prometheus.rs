//! Prometheus, its Alertmanager and `promtool`, from Debian's packages.

use std::path::PathBuf;

use super::{
    MissingProgram, Tool,
    debian::{ALERTMANAGER, PROMETHEUS},
};

/// Finds or fetches Alertmanager.
pub fn alertmanager() -> Result<Tool, MissingProgram> {
    const NAME: &str = "prometheus-alertmanager";

    let programs = ALERTMANAGER.programs(&[NAME])?;
    let program = programs.command(NAME).get_program().to_owned();
    let Some(dir) = programs.unpacked else {
        return Ok(Tool::new(program.into()));
    };

    // Debian's build reads its templates from /usr/share, so it gets a mount namespace of its own.
    let script = r#"mount --bind "$0/usr/share" /usr/share && exec "$@""#;
    let (dir, program) = (dir.to_string_lossy(), program.to_string_lossy());
    let arguments = [
        "--map-root-user",
        "--mount",
        "sh",
        "-c",
        script,
        &dir,
        &program,
    ];

    let unshare = Tool::new("unshare".into());
    Ok(arguments.into_iter().fold(unshare, Tool::leading_arg))
}

/// Finds or fetches the server of Prometheus.
pub fn prometheus() -> Result<PathBuf, MissingProgram> {
    let command = PROMETHEUS.programs(&["prometheus"])?.command("prometheus");
    Ok(command.get_program().into())
}

/// Finds or fetches `promtool`.
pub fn promtool() -> Result<Tool, MissingProgram> {
    let command = PROMETHEUS.programs(&["promtool"])?.command("promtool");
    Ok(Tool::new(command.get_program().into()))
}
