//! The servers of Kubernetes, from conda-forge.

use std::{path::PathBuf, process::Command};

use super::{MissingProgram, install_once, run_install_command};

/// The version that [`kubernetes`] installs.
pub const KUBERNETES_VERSION: &str = "1.34.3";

/// The folder with kube-apiserver, kube-controller-manager and kubeadm.
pub fn kubernetes() -> Result<PathBuf, MissingProgram> {
    let installed = install_once("kubernetes", KUBERNETES_VERSION.as_bytes(), |dir| {
        let mut micromamba = Command::new("micromamba");
        micromamba
            .args(["create", "--yes", "--channel", "conda-forge", "--prefix"])
            .arg(dir.join("env"))
            .arg(format!("kubernetes-server={KUBERNETES_VERSION}"));
        run_install_command(micromamba, "micromamba")
    });
    let dir = installed.map_err(|error| MissingProgram::new("Kubernetes", error))?;
    Ok(dir.join("env/bin"))
}
