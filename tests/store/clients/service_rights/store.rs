//! [`Store`]: a member with authentication, and the programs that use it.

use std::time::Duration;

use anyhow::Result;
use catena_client::{Kv, Remote, request};
use framework::{Cluster, Setup, Target, Tool, ToolOutput, wait_until};

use crate::security::enable_authentication;

/// Time limit for any step.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// The password of all services.
const PASSWORD: &str = "secret";

pub(super) struct Store {
    pub(super) cluster: Cluster,
    pub(super) root: Remote,
}

impl Store {
    pub(super) async fn start(target: Target) -> Result<Self> {
        let cluster = Cluster::start(Setup::new(target, 1).flags(&["--bcrypt-cost=4"])).await?;
        let root = enable_authentication(&cluster).await?;
        Ok(Self { cluster, root })
    }

    /// The endpoint with the login of a user.
    pub(super) fn endpoint(&self, user: &str) -> String {
        let password = if user == "root" { "p%40ss" } else { PASSWORD };
        let login = format!("//{user}:{password}@");
        self.cluster.endpoints().replace("//", &login)
    }

    pub(super) fn client(&self, user: &str) -> Result<Remote> {
        Ok(Remote::builder(&[self.endpoint(user)]).connect()?)
    }

    /// `catena`, which logs in as this user.
    pub(super) fn program(&self, user: &str) -> Result<Tool> {
        let program = Tool::new(Target::Catena.program()?);
        Ok(program.env("CATENA_ENDPOINTS", &self.endpoint(user)))
    }

    /// Runs `catena ctl` as root. Spaces separate the arguments.
    pub(super) fn ctl(&self, arguments: &str, input: &str) -> Result<ToolOutput> {
        let ctl = self.program("root")?.leading_arg("ctl");
        ctl.run_with_input(&Vec::from_iter(arguments.split(' ')), input)
    }

    /// Runs `catena ctl grant`, and returns its output.
    pub(super) fn grant(&self, arguments: &str) -> Result<String> {
        let input = format!("{PASSWORD}\n");
        self.ctl(&format!("grant {arguments}"), &input)?.ok()
    }

    /// Waits for a key with this prefix whose value contains `text`.
    pub(super) async fn wait_for_key(&self, prefix: &str, text: &str) -> Result<()> {
        let what = format!("a key below {prefix} has {text:?}");
        wait_until(&what, STEP_TIMEOUT, async || {
            let found = self.root.range(request::get_prefix(prefix.to_owned()));
            let kvs = found.await.ok()?.kvs;
            let mut values = kvs.iter().map(|kv| kv.view().value);
            let has_text = values.any(|value| String::from_utf8_lossy(&value).contains(text));
            has_text.then_some(())
        })
        .await
    }
}
