//! [`DevProgram`]: the life of one program under `dev`.
//!
//! ```text
//!        ┌────────────── an edit ───────────────┐
//!        ▼                                      │
//!   restarting ── healthy ──► up ───────────────┤      calls wait while it is restarting,
//!        └──────── exits ─────┴──► down ────────┘      and fail while it is down
//! ```

use std::{io, time::Duration};

use anyhow::{Context, Result};
use catena_app::{App, module::program::exit_code};
use catena_registry::{Instance, Registration, Status};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;

use super::{edits::Edits, environment::use_store, output::Output};
use crate::register::{Settings, Surroundings};

/// How long the callers need to notice a restart. Most of them are in this process.
const DRAIN_DELAY: Duration = Duration::from_millis(250);

/// The time between two notes about a program that is not healthy yet.
const NOTE_INTERVAL: Duration = Duration::from_secs(20);

/// How the last start of a program has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Starting,
    Up,
    Exited,
}

pub(super) struct DevProgram {
    pub(super) name: String,
    pub(super) app: App,
    pub(super) settings: Settings,
    /// The store of `dev`.
    pub(super) endpoints: String,
    /// Variables besides those of `catena register`.
    pub(super) variables: Vec<(String, String)>,
    /// The programs that must be up before this one starts, unless they exit.
    pub(super) callees: Vec<watch::Receiver<State>>,
    pub(super) state: watch::Sender<State>,
    pub(super) edits: Edits,
    /// Changes when the folder of documents is applied.
    pub(super) applied: watch::Receiver<()>,
    pub(super) stopping: CancellationToken,
    pub(super) output: Output,
}

/// Why a run of the command has ended.
enum End {
    Edited(String),
    Exited,
    Stopping,
}

impl DevProgram {
    /// Runs until `dev` stops, and no process of the program is left.
    pub(super) async fn run(mut self) {
        let stopping = self.stopping.clone();
        match stopping.run_until_cancelled(self.prepare()).await {
            Some(Ok((registration, surroundings))) => {
                self.keep_running(&registration, &surroundings).await;
                surroundings.stop().await;
            }
            Some(Err(error)) => self.note(&format!("cannot start: {error:#}")),
            None => {}
        }
        self.state.send_replace(State::Exited);
        self.app.shut_down().await;
    }

    async fn prepare(&mut self) -> Result<(Registration, Surroundings)> {
        set_status(&mut self.settings.instance, Status::Starting, true);
        let registration = self.settings.register(&self.app).await?;
        for callee in &mut self.callees {
            let _has_ended = callee.wait_for(|state| *state != State::Starting).await;
        }
        let surroundings = Surroundings::start(&self.app, &self.settings).await?;
        Ok((registration, surroundings))
    }

    async fn keep_running(&mut self, registration: &Registration, surroundings: &Surroundings) {
        loop {
            self.applied.mark_unchanged();
            let ended = self.run_once(registration, surroundings).await;
            match ended.unwrap_or_else(|error| self.could_not_run(&error)) {
                End::Edited(_) => {}
                End::Stopping => return,
                End::Exited => {
                    publish_status(registration, Status::Down, false).await;
                    self.state.send_replace(State::Exited);
                    tokio::select! {
                        file = self.edits.next() => self.note(&format!("starting, because {file} has changed")),
                        Ok(()) = self.applied.changed() => self.note("starting with the new documents"),
                        () = self.stopping.cancelled() => return,
                    }
                }
            }
            publish_status(registration, Status::Starting, true).await;
            self.state.send_replace(State::Starting);
        }
    }

    fn could_not_run(&self, error: &anyhow::Error) -> End {
        self.note(&format!("{error:#}"));
        End::Exited
    }

    async fn run_once(
        &mut self,
        registration: &Registration,
        surroundings: &Surroundings,
    ) -> Result<End> {
        let command = surroundings.command(&self.settings);
        let mut command = command.context("the program has no command")?;
        // Some tools that watch files exit when their input ends.
        let (input, _open_input) = io::pipe()?;
        command.stdin(input).envs(self.variables.iter().cloned());
        use_store(&mut command, &self.endpoints);
        let captured = self.output.capture(&self.name, &mut command)?;
        let mut program = surroundings.start_program(command, &self.settings)?;

        let observe = observer(&self.name, &self.state, self.output);
        let end = tokio::select! {
            never = self.settings.health.report_to(registration, observe) => match never {},
            _read_again_below = program.wait() => End::Exited,
            file = self.edits.next() => End::Edited(file),
            () = self.stopping.cancelled() => End::Stopping,
        };

        if let End::Edited(file) = &end {
            publish_status(registration, Status::Draining, true).await;
            sleep(DRAIN_DELAY).await;
            self.note(&format!("restarting, because {file} has changed"));
        }
        let status = program.stop().await?;
        captured.finish().await;
        if let End::Exited = end {
            self.note(&format!("has exited with code {}", exit_code(status)));
        }
        Ok(end)
    }

    fn note(&self, text: &str) {
        self.output.note(&self.name, text);
    }
}

/// Reports the first successful check of a run, and why it takes long.
fn observer(name: &str, state: &watch::Sender<State>, output: Output) -> impl FnMut(&Result<()>) {
    let started = Instant::now();
    let mut next_note = started + NOTE_INTERVAL;
    move |checked| match checked {
        _ if *state.borrow() != State::Starting => {}
        Ok(()) => {
            let seconds = started.elapsed().as_secs_f64();
            output.note(name, &format!("is up after {seconds:.1} s"));
            state.send_replace(State::Up);
        }
        Err(error) if Instant::now() >= next_note => {
            let advice = "it must listen on the port in the variable PORT";
            output.note(name, &format!("is not up yet ({error:#}); {advice}"));
            next_note += NOTE_INTERVAL;
        }
        Err(_) => {}
    }
}

fn set_status(instance: &mut Instance, status: Status, calls_wait: bool) {
    instance.status = status;
    instance.metadata.remove(Instance::RESTARTING_LABEL);
    if calls_wait {
        let label = Instance::RESTARTING_LABEL.to_owned();
        instance.metadata.insert(label, "true".to_owned());
    }
}

async fn publish_status(registration: &Registration, status: Status, calls_wait: bool) {
    let updated = registration.update(|instance| set_status(instance, status, calls_wait));
    if let Err(error) = updated.await {
        tracing::warn!(%error, "cannot write the status of a program");
    }
}
