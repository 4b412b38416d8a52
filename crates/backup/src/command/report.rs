//! Prints whether a backup is complete.

use std::{path::Path, process::ExitCode};

use catena_terminal::{print, print_to_stderr};

use crate::archive::Manifest;

/// Returns the exit code of the command: 1 for an incomplete backup.
pub(super) fn report(path: &Path, manifest: &Manifest) -> ExitCode {
    let verdict = if manifest.is_complete() {
        "verified"
    } else {
        "incomplete"
    };
    print(&format!(
        "{} is {verdict}; it was {manifest}",
        path.display()
    ));

    let Some(lack) = manifest.lack() else {
        return ExitCode::SUCCESS;
    };

    let advice = if manifest.missing.is_empty() {
        "see the check `keys` of `catena status`"
    } else {
        "their machine must run, with a service `backup` whose settings name the files in use; \
         `catena status` shows whether these files are old"
    };
    print_to_stderr(format_args!("catena: INCOMPLETE: {lack}: {advice}"));
    ExitCode::FAILURE
}
