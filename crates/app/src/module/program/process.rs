//! [`Program`]: the processes of a command.
//!
//! The command gets a process group of its own. So Ctrl-C in a terminal does not reach it before
//! the instance is drained, and signals reach the real server behind a wrapper such as `npm start`.

use std::{
    io::{self, IsTerminal},
    os::unix::process::ExitStatusExt,
    path::Path,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use rustix::process::{
    Pid, Signal, WaitOptions, kill_process_group, test_kill_process_group, waitpgid,
};
use tokio::{
    process::{Child, Command},
    time::{sleep, timeout},
};

/// The interval between checks whether the group still has processes.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Stops the process group `$1` when stdin closes, and kills it after `$2` seconds. Then it removes the
/// directory `$3`, if one is given.
///
/// The watchdog is a shell, so that it survives `killall -9 catena`. Linux's parent-death signal
/// would reach only the first process of the command.
const WATCHDOG: &str = r#"directory=$3
trap '[ -z "$directory" ] || rm -rf -- "$directory"' EXIT
read -r line
kill -TERM "-$1" 2>/dev/null || exit
left=$2
while [ "$left" -gt 0 ]; do
    sleep 1
    kill -0 "-$1" 2>/dev/null || exit
    left=$((left - 1))
done
kill -KILL "-$1""#;

/// A running command. If it is dropped, or this process dies, the watchdog stops the command.
pub struct Program {
    child: Child,
    group: Pid,
    stop_timeout: Duration,
    /// `None` on a system without a shell.
    watchdog: Option<Child>,
}

impl Program {
    /// Starts a command, which has `stop_timeout` to exit after SIGTERM.
    pub fn start(command: &mut Command, stop_timeout: Duration) -> io::Result<Self> {
        Self::start_with_secrets(command, stop_timeout, None)
    }

    /// Like [`start`](Self::start). If this process dies, the watchdog also removes a temporary directory
    /// with the command's secrets.
    pub fn start_with_secrets(
        command: &mut Command,
        stop_timeout: Duration,
        directory: Option<&Path>,
    ) -> io::Result<Self> {
        let name = command.process_group(0).as_std().get_program().to_owned();
        // A process outside the foreground group is suspended if it reads from the terminal.
        if io::stdin().is_terminal() {
            command.stdin(Stdio::null());
        }

        let child = command.spawn();
        let child =
            child.map_err(|error| io::Error::other(format!("cannot start {name:?}: {error}")))?;
        let group = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        let group = group.ok_or_else(|| io::Error::other("the command has no process id"))?;
        let watchdog = start_watchdog(group, stop_timeout, directory).inspect_err(|error| {
            tracing::warn!(
                %error,
                "cannot start /bin/sh as a watchdog: if this process is killed, the command keeps \
                 running"
            );
        });

        Ok(Self {
            child,
            group,
            stop_timeout,
            watchdog: watchdog.ok(),
        })
    }

    /// The id of the first process.
    pub fn id(&self) -> u32 {
        self.group.as_raw_nonzero().get().cast_unsigned()
    }

    /// Waits until the first process of the command exits. This is cancel-safe.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        self.child.wait().await
    }

    /// Sends SIGTERM to all processes of the command, and kills those that do not exit in time.
    /// Returns the status of the first process.
    pub async fn stop(&mut self) -> io::Result<ExitStatus> {
        self.signal(Signal::TERM);
        if timeout(self.stop_timeout, self.wait_for_group())
            .await
            .is_err()
        {
            tracing::warn!(
                timeout = ?self.stop_timeout,
                "killing the command, which has not exited after SIGTERM; a longer --stop-timeout \
                 or --scaler-stop-timeout gives it more time"
            );
            self.kill();
        }

        if let Some(watchdog) = &mut self.watchdog {
            watchdog.kill().await?;
        }
        self.wait().await
    }

    /// Kills all processes of the command.
    pub fn kill(&self) {
        self.signal(Signal::KILL);
    }

    fn signal(&self, signal: Signal) {
        let _all_have_exited = kill_process_group(self.group, signal);
    }

    async fn wait_for_group(&mut self) {
        let _read_again_later = self.wait().await;
        while test_kill_process_group(self.group).is_ok() {
            // As process 1 of a container, this process inherits orphans. They stay in the group
            // until they are reaped.
            let _no_orphan = waitpgid(self.group, WaitOptions::NOHANG);
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn start_watchdog(
    group: Pid,
    stop_timeout: Duration,
    directory: Option<&Path>,
) -> io::Result<Child> {
    Command::new("/bin/sh")
        .args(["-c", WATCHDOG, "catena-watchdog"])
        .arg(group.as_raw_nonzero().to_string())
        .arg(stop_timeout.as_secs().max(1).to_string())
        .args(directory)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .process_group(0)
        .spawn()
}

/// The exit code as a shell reports it: 128 plus the number of the signal, if one ended the process.
pub fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    code.and_then(|code| code.try_into().ok()).unwrap_or(1)
}

/// Whether SIGTERM has ended the process, or the process for which it is a wrapper.
pub fn is_terminated(status: ExitStatus) -> bool {
    i32::from(exit_code(status)) == 128 + Signal::TERM.as_raw()
}
