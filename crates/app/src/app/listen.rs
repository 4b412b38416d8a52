//! Opens the port of a service, or explains why it cannot be opened.

use tokio::net::TcpListener;

use super::App;
use crate::StartError;

impl App {
    /// Listens on an address. If other machines can reach it, the mesh, authentication or
    /// `--insecure` is required.
    pub(super) async fn listen(
        &self,
        address: &str,
        flag: &str,
        is_in_mesh: bool,
    ) -> Result<TcpListener, StartError> {
        let error = |reason| StartError::Listen {
            address: address.to_owned(),
            reason,
        };
        let listener = TcpListener::bind(address)
            .await
            .map_err(|cause| error(format!("{cause}: {}", listen_remedy(address, flag, &cause))))?;
        let is_local = listener.local_addr()?.ip().is_loopback();
        match is_local || is_in_mesh || self.inner.settings.allows_other_machines() {
            true => Ok(listener),
            false => Err(StartError::Setting(unprotected(address, flag))),
        }
    }
}

/// The error for an address that other machines can reach without authentication.
pub(crate) fn unprotected(address: &str, flag: &str) -> String {
    let port = address.rsplit_once(':').map_or("", |(_, port)| port);
    format!(
        "other machines can reach {address} without authentication: turn it on with --auth, set \
         {flag} to a loopback address, such as 127.0.0.1:{port}, or allow access with --insecure"
    )
}

/// What to do if a process cannot listen on an address, which `flag` sets.
pub fn listen_remedy(address: &str, flag: &str, error: &std::io::Error) -> String {
    let port = address.rsplit_once(':').map_or("", |(_, port)| port);
    match error.kind() {
        std::io::ErrorKind::AddrInUse => {
            let command = catena_util::platform::command_to_find_listener(port);
            format!(
                "`{command}` shows the process that listens there: stop it, or set another \
                 address with {flag}"
            )
        }
        std::io::ErrorKind::PermissionDenied => {
            format!(
                "only privileged processes may use ports below 1024: set a higher one with {flag}"
            )
        }
        _ => format!("set an address of this machine with {flag}; `ip address` lists them"),
    }
}
