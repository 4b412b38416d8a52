//! The administrator's environment variables, as shell commands.

use std::path::Path;

use anyhow::Result;
use catena_member_cli::server::shell_quoted;

use super::{directory::Directory, files::replace_private_file};
use crate::model::{
    description::Description,
    holder::Holder,
    host::endpoints,
    layout::{AUTH_FILE, BACKUP_KEY, CA, ENV_FILE},
};

/// Shell commands that make etcdctl and `catena ctl` use the certificate of `root` in `folder`.
pub fn client_variables(folder: &Path) -> Result<String> {
    let folder = std::path::absolute(folder)?;
    let root = Holder::root();
    let files = [
        ("CACERT", CA),
        ("CERT", root.certificate_file()),
        ("KEY", root.key_file()),
    ];
    let lines = files.map(|(name, file)| {
        let path = shell_quoted(folder.join(file));
        format!("export ETCDCTL_{name}={path} CATENA_{name}={path}\n")
    });
    Ok(lines.concat())
}

pub(super) fn write(directory: &Directory, description: &Description) -> Result<()> {
    let names = directory.binary.variables;
    let admin = std::path::absolute(directory.admin())?;
    let endpoints = shell_quoted(endpoints(&description.hosts));
    let ca = shell_quoted(admin.join(CA));
    let auth = shell_quoted(admin.join(AUTH_FILE));

    let mut text = String::from(
        "# `catena cluster update` writes this file again, also after the directory has moved.\n",
    );
    text += &format!("export ETCDCTL_ENDPOINTS={endpoints} CATENA_ENDPOINTS={endpoints}\n");
    text += &client_variables(&admin)?;
    text += &format!("export CATENA_SERVICES_CA={ca} {}={auth}\n", names.auth);

    if description.namespace() != "default" {
        let namespace = shell_quoted(description.namespace());
        text += &format!("export CATENA_NAMESPACE={namespace}\n");
    }
    if let Some(url) = description.bucket() {
        let url = shell_quoted(url);
        let key = shell_quoted(admin.join(BACKUP_KEY));
        text += &format!("export {}={url} {}={key}\n", names.bucket, names.identity);
    }

    replace_private_file(&admin, ENV_FILE, &text)
}
