//! Kubernetes, its clients, Traefik, oauth2-proxy, grpcurl and a server with the API of S3, from conda-forge.

use std::{path::PathBuf, process::Command};

use super::{MissingProgram, install_once, run_install_command};

/// The version that [`kubernetes`] installs.
pub const KUBERNETES_VERSION: &str = "1.34.3";

/// The folder with kube-apiserver, kube-controller-manager and kubeadm.
pub fn kubernetes() -> Result<PathBuf, MissingProgram> {
    install(
        "kubernetes",
        &format!("kubernetes-server={KUBERNETES_VERSION}"),
    )
}

/// The folder with helm and kubectl.
pub fn helm() -> Result<PathBuf, MissingProgram> {
    install(
        "helm",
        &format!("kubernetes-helm=4.2.0 kubernetes-client={KUBERNETES_VERSION}"),
    )
}

/// The folder with `weed`.
pub fn seaweedfs() -> Result<PathBuf, MissingProgram> {
    install("seaweedfs", "seaweedfs=4.18")
}

/// The folder with `traefik`.
pub fn traefik() -> Result<PathBuf, MissingProgram> {
    install("traefik", "traefik=3.7.1")
}

/// The folder with `oauth2-proxy`.
pub fn oauth2_proxy() -> Result<PathBuf, MissingProgram> {
    install("oauth2-proxy", "oauth2-proxy=7.15.1")
}

/// The folder with `grpcurl`.
pub fn grpcurl() -> Result<PathBuf, MissingProgram> {
    install("grpcurl", "grpcurl=1.9.3")
}

fn install(name: &'static str, packages: &str) -> Result<PathBuf, MissingProgram> {
    let installed = install_once(name, packages.as_bytes(), |dir| {
        let mut micromamba = Command::new("micromamba");
        micromamba
            .args(["create", "--yes", "--channel", "conda-forge", "--prefix"])
            .arg(dir.join("env"))
            .args(packages.split(' '));
        run_install_command(micromamba, "micromamba")
    });
    let dir = installed.map_err(|error| MissingProgram::new(name, error))?;
    Ok(dir.join("env/bin"))
}
