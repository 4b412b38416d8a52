//! A team's programs under `catena register` and `catena dev`.

mod calls;
mod project;
mod settings;

use std::collections::BTreeMap;

use anyhow::Result;
use framework::{Cluster, RunningTool, Setup, Target, Tool, wait_until};

use crate::STEP_TIMEOUT;

/// A store, and `catena` with its endpoints.
struct Site {
    store: Cluster,
    catena: Tool,
}

/// A program without a port, which has printed its environment.
struct Worker {
    register: RunningTool,
    variables: BTreeMap<String, String>,
}

impl Site {
    async fn start() -> Result<Self> {
        let store = Cluster::start(Setup::new(Target::Catena, 1)).await?;
        let catena =
            Tool::new(framework::catena_binary()).env("CATENA_ENDPOINTS", &store.endpoints());
        Ok(Self { store, catena })
    }

    /// Runs a command whose arguments are separated by spaces, and returns its standard output.
    fn run(&self, line: &str, input: &str) -> Result<String> {
        let arguments: Vec<&str> = line.split(' ').collect();
        self.catena.run_with_input(&arguments, input)?.ok()
    }

    /// Repeats a command until its output has a text.
    async fn wait_for(&self, line: &str, text: &str) -> Result<String> {
        wait_until(&format!("{line}: {text}"), STEP_TIMEOUT, async || {
            self.run(line, "").ok().filter(|it| it.contains(text))
        })
        .await
    }

    /// Registers a server that runs already.
    async fn register(&self, flags: &str) -> Result<RunningTool> {
        let arguments: Vec<&str> = ["register"].into_iter().chain(flags.split(' ')).collect();
        let register = self.catena.spawn(&arguments)?;
        register.wait_for_output("the program is healthy").await?;
        Ok(register)
    }

    async fn worker(&self, flags: &str) -> Result<Worker> {
        let mut arguments = vec!["register", "--worker"];
        arguments.extend(flags.split(' '));
        arguments.extend(["--", "sh", "-c", "env; echo printed; exec sleep 600"]);
        let register = self.catena.spawn(&arguments)?;

        let printed = register.wait_for_output("printed\n").await?;
        let variables = printed.lines().filter_map(|line| line.split_once('='));
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        Ok(Worker {
            register,
            variables: variables.collect(),
        })
    }
}
