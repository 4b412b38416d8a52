//! [`StoreTls`]: the certificates of the members of a local cluster, and of their clients.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use catena_deploy::{
    Authority, CA, Holder, MEMBER_NAME, ROOT, VALIDITY_DAYS, client_variables, create_folder,
    replace_file,
};

use crate::server::shell_quoted;

/// Directory below the data directory.
const DIRECTORY: &str = "store-tls";

/// The file with the variables for clients.
const ENV_FILE: &str = "env";

/// The files for `--store-tls`. All members have the same certificate.
#[derive(Clone, Debug)]
pub(super) struct StoreTls {
    dir: PathBuf,
}

impl StoreTls {
    /// Returns `None` for a cluster without TLS. An existing cluster cannot change, because its
    /// members have stored the URLs of their peers.
    pub(super) fn plan(
        data_dir: &Path,
        is_wanted: bool,
        is_existing: bool,
    ) -> Result<Option<Self>> {
        let (dir, shown) = (data_dir.join(DIRECTORY), data_dir.display());
        match (is_existing, dir.exists(), is_wanted) {
            (_, true, false) => bail!(
                "{shown} holds a cluster with TLS: add --store-tls, or choose another --data-dir"
            ),
            (true, false, true) => bail!(
                "{shown} holds a cluster without TLS: leave out --store-tls, or choose another --data-dir"
            ),
            _ => Ok(is_wanted.then_some(Self { dir })),
        }
    }

    /// Creates the files, or renews the certificates. The authority and the keys stay the same.
    pub(super) fn prepare(&self, endpoints: &str) -> Result<()> {
        let holders = [member(), Holder::Client(ROOT.to_owned())];
        if self.dir.exists() {
            let authority = Authority::open(&self.dir)?;
            for holder in &holders {
                let certificate = authority.certify(holder, &self.dir, VALIDITY_DAYS)?;
                replace_file(&self.dir, holder.certificate_file(), &certificate)?;
            }
        } else {
            create_folder(&self.dir, &|dir| {
                let authority = Authority::create(dir)?;
                let issue = |holder| authority.issue(holder, dir, VALIDITY_DAYS);
                holders.iter().try_for_each(issue)
            })?;
        }

        // No ETCDCTL_ENDPOINTS: etcdctl would then refuse the flag --endpoints.
        let (endpoints, files) = (shell_quoted(endpoints), client_variables(&self.dir)?);
        let variables = format!("export CATENA_ENDPOINTS={endpoints}\n{files}");
        replace_file(&self.dir, ENV_FILE, &variables)
    }

    /// The flags of a member.
    pub(super) fn flags(&self) -> Vec<String> {
        let [ca, certificate, key] = [CA, member().certificate_file(), member().key_file()]
            .map(|name| self.dir.join(name).display().to_string());
        let mut flags = vec![format!("--peer-cert-allowed-cn={MEMBER_NAME}")];
        for side in ["", "peer-"] {
            flags.extend([
                format!("--{side}cert-file={certificate}"),
                format!("--{side}key-file={key}"),
                format!("--{side}trusted-ca-file={ca}"),
                format!("--{side}client-cert-auth=true"),
            ]);
        }
        flags
    }

    /// The shell command after which etcdctl and `catena ctl` can connect.
    pub(super) fn shell_command(&self) -> String {
        format!(". {}", shell_quoted(self.dir.join(ENV_FILE)))
    }
}

fn member() -> Holder {
    Holder::Member("127.0.0.1".to_owned())
}
