//! systemd's notification protocol (`sd_notify`): one datagram for each change of state.

use std::{env, io, os::unix::net::UnixDatagram, time::Duration};

use tracing::warn;

/// The environment variable with the path of the service manager's socket.
pub const SOCKET_ENV: &str = "NOTIFY_SOCKET";

/// The process serves clients.
pub const READY: &str = "READY=1";

/// The process is about to stop.
pub const STOPPING: &str = "STOPPING=1";

/// The services of a supervised process have shut down, and its member keeps running. systemd shows
/// the text as the status of the unit.
pub const DRAINED: &str = "STATUS=the services have stopped";

/// The time for the other steps of a shutdown, beside the stop timeout of services.
const OTHER_STOP_TIME: Duration = Duration::from_secs(30);

/// Reports that the process is about to stop, and that its services need up to `stop_timeout`. systemd
/// then waits that long, also beyond the `TimeoutStopSec` of the unit.
pub fn send_stopping(stop_timeout: Duration) {
    send_state(STOPPING);
    let micros = (stop_timeout + OTHER_STOP_TIME).as_micros();
    send_state(&format!("EXTEND_TIMEOUT_USEC={micros}"));
}

/// Sends a state to the service manager, if there is one. As in etcd, the process continues if that
/// fails: a shell can have inherited the variable from a unit that has ended.
pub fn send_state(state: &str) {
    if let Ok(path) = env::var(SOCKET_ENV)
        && !path.is_empty()
        && let Err(error) = send(&path, state)
    {
        warn!(%error, "failed to notify the service manager");
    }
}

/// A path that begins with `@` names a socket in Linux's abstract namespace.
#[cfg(target_os = "linux")]
fn send(path: &str, state: &str) -> io::Result<()> {
    use std::os::{linux::net::SocketAddrExt, unix::net::SocketAddr};
    let address = match path.strip_prefix('@') {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(path)?,
    };
    UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address)?;
    Ok(())
}

#[cfg(not(target_os = "linux"))]
fn send(path: &str, state: &str) -> io::Result<()> {
    UnixDatagram::unbound()?.send_to(state.as_bytes(), path)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_is_sent_to_the_socket() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        send(path.to_str().unwrap(), READY).unwrap();
        let mut buffer = [0; 64];
        let length = socket.recv(&mut buffer).unwrap();
        assert_eq!(&buffer[..length], READY.as_bytes());
        assert!(send("/nonexistent/socket", READY).is_err());
    }
}
