//! The first password of `root`: from `--root-password-file`, or from the variables of Bitnami's image.

use std::{env, path::Path};

use anyhow::{Context, Result, bail, ensure};

pub(crate) const VARIABLE: &str = "ETCD_ROOT_PASSWORD";
pub(crate) const FILE_VARIABLE: &str = "ETCD_ROOT_PASSWORD_FILE";

/// bcrypt ignores the rest of a longer password.
const BYTES_MAX: usize = 72;

/// Unlike others, these variables also count beside a configuration file: ignoring them would leave the store open.
pub(super) fn read(flag: Option<&Path>) -> Result<Option<String>> {
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty());

    // The variable for the file also sets the flag.
    let flag = flag.filter(|path| variable(FILE_VARIABLE).as_deref() != Some(path.as_os_str()));
    if flag.is_none() && crate::container::has_own_auth_setup() {
        return Ok(None);
    }

    let file = flag.map(Into::into).or_else(|| variable(FILE_VARIABLE));

    let (text, source) = match (file, variable(VARIABLE)) {
        (None, None) => {
            // Compose makes a variable that is not set an empty one.
            let is_empty = env::var_os(VARIABLE).is_some();
            ensure!(
                !is_empty || crate::container::is_allowed_to_be_open(),
                "{VARIABLE} is empty: set a password, or remove the variable"
            );
            return Ok(None);
        }
        (Some(_), Some(_)) => bail!(
            "set {VARIABLE} or --root-password-file, not both; {FILE_VARIABLE} also sets that flag"
        ),
        (Some(path), None) => {
            let text = catena_text::read_file(Path::new(&path));
            (
                text.context("cannot read --root-password-file")?,
                "--root-password-file",
            )
        }
        (None, Some(value)) => {
            let text = value.into_string().ok();
            (
                text.with_context(|| format!("{VARIABLE} is not valid UTF-8"))?,
                VARIABLE,
            )
        }
    };

    let password = text.trim_end_matches(['\r', '\n']);
    ensure!(
        (1..=BYTES_MAX).contains(&password.len()),
        "{source} must have a password of 1 to {BYTES_MAX} bytes"
    );
    Ok(Some(password.to_owned()))
}
