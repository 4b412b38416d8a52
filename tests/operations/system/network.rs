//! [`Network`]: the hosts `1`, `2` and `3` in network namespaces, and the host `c` of the client.

use std::{
    fs::File,
    os::fd::AsFd,
    process,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    thread,
};

use anyhow::Result;
use framework::{RunningTool, Tool, ToolOutput, programs::MissingProgram};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio_util::sync::CancellationToken;

pub(crate) const CLIENT: &str = "10.77.0.100";

pub(crate) fn address(host: usize) -> String {
    format!("10.77.0.{host}")
}

/// Dropping it removes the hosts, and ends their processes and threads.
pub(crate) struct Network {
    name: String,
    script: Tool,
    /// The namespace that the thread has left.
    outside: File,
    closing: CancellationToken,
}

impl Network {
    /// Creates the hosts, and moves the calling thread to that of the client.
    pub(crate) fn enter() -> Result<Self> {
        static COUNT: AtomicU32 = AtomicU32::new(0);

        let name = format!(
            "r{}x{}",
            process::id() % 1_000_000,
            COUNT.fetch_add(1, Relaxed)
        );

        let script = framework::root().join("tests/store/robustness/tools/netns3.sh");
        let network = Self {
            script: Tool::new(script).env("NS", &name).env("NET", "10.77.0"),
            name,
            outside: File::open("/proc/thread-self/ns/net")?,
            closing: CancellationToken::new(),
        };
        network
            .run("up")
            .map_err(|error| MissingProgram::new("a network of namespaces", error))?;
        enter(&network.file("c")?)?;
        Ok(network)
    }

    fn file(&self, host: &str) -> Result<File> {
        Ok(File::open(format!("/run/netns/{}{host}", self.name))?)
    }

    /// Runs a command of the script, such as `cut 1 2`.
    pub(crate) fn run(&self, line: &str) -> Result<String> {
        self.script
            .run(&Vec::from_iter(line.split_whitespace()))?
            .ok()
    }

    /// Runs a script of the shell on the host of the client. `$NS` is the prefix of the namespaces.
    pub(crate) fn shell(&self, script: &str) -> Result<ToolOutput> {
        self.script.run(&["exec", "c", "sh", "-ec", script])
    }

    pub(crate) fn spawn(&self, host: usize, line: &str) -> Result<RunningTool> {
        self.script.spawn(&Vec::from_iter(
            format!("exec {host} {line}").split_whitespace(),
        ))
    }

    /// Runs a task in a thread whose sockets belong to a host.
    pub(crate) fn spawn_task(
        &self,
        host: &str,
        task: impl Future<Output = Result<()>> + Send + 'static,
    ) -> Result<()> {
        let (file, closing) = (self.file(host)?, self.closing.clone());
        thread::spawn(move || {
            enter(&file).expect("the test has entered a namespace before");
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            let ended = runtime
                .expect("a runtime starts")
                .block_on(closing.run_until_cancelled(task));
            ended
                .transpose()
                .expect("the task runs until the network closes");
        });
        Ok(())
    }
}

fn enter(file: &File) -> Result<()> {
    Ok(move_into_link_name_space(
        file.as_fd(),
        Some(LinkNameSpaceType::Network),
    )?)
}

impl Drop for Network {
    fn drop(&mut self) {
        self.closing.cancel();
        // The script ends all processes on the hosts, so it must not run on one.
        if let Err(error) = enter(&self.outside).and_then(|()| self.run("down")) {
            eprintln!("cannot remove the network {}: {error}", self.name);
        }
    }
}
