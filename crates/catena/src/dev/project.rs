//! Runs a [`Plan`] beside the store and the services: the folder, the programs, and then the user's command.

use std::{
    collections::BTreeMap,
    future::pending,
    io::{self, IsTerminal},
    process::ExitCode,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use catena_app::module::{
    Values,
    program::{Program, exit_code, variables_of},
};
use catena_config::{AppName, ConfigCenter};
use catena_util::task::{join_all, spawn};
use tokio::{
    process::Command,
    sync::watch,
    time::{sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    edits::{Edits, Selection},
    environment::use_store,
    folder::Folder,
    output::Output,
    plan::Plan,
    program::{DevProgram, State},
};
use crate::{
    register,
    run::{Process, report},
    shutdown::StopRequests,
};

/// The time for the user's command to exit after SIGTERM.
const COMMAND_STOP_TIMEOUT: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A project that runs.
struct Running<'a> {
    process: &'a Process,
    plan: Plan,
    output: Output,
    /// The variables with the addresses of the system.
    addresses: Vec<(String, String)>,
    states: BTreeMap<String, watch::Receiver<State>>,
    applied: watch::Sender<()>,
    stopping: CancellationToken,
    tasks: Vec<AbortOnDropHandle<()>>,
    command: Option<Program>,
}

/// Runs until a signal, or until the user's command exits. No process of a program is left afterwards.
pub(super) async fn run(
    process: &Process,
    values: &Values,
    plan: Plan,
    output: Output,
    start_timeout: Duration,
    requests: &mut StopRequests,
) -> Result<ExitCode> {
    let interrupted = plan.code_if_interrupted();
    let mut running = Running::new(process, plan, output);
    let ended = tokio::select! {
        ended = running.run(values, start_timeout) => ended,
        stopped = process.store.member_stopped() => stopped.map(|()| ExitCode::FAILURE),
        _request = requests.next() => Ok(interrupted),
    };

    tokio::select! {
        () = running.stop() => ended,
        // The watchdogs stop the programs.
        second = requests.next() => second.end_process(),
    }
}

impl<'a> Running<'a> {
    fn new(process: &'a Process, plan: Plan, output: Output) -> Self {
        let namespace = process.app().namespace().to_owned();
        let mut addresses = vec![("CATENA_NAMESPACE".to_owned(), namespace)];
        let gateways = process.urls.iter().filter(|(it, _)| it.is_entry_point());
        addresses.extend(gateways.map(|(_, url)| ("GATEWAY_URL".to_owned(), url.clone())));

        Self {
            process,
            plan,
            output,
            addresses,
            states: BTreeMap::new(),
            applied: watch::Sender::new(()),
            stopping: CancellationToken::new(),
            tasks: Vec::new(),
            command: None,
        }
    }

    async fn run(&mut self, values: &Values, start_timeout: Duration) -> Result<ExitCode> {
        let programs = self.prepare_programs(values).await?;
        self.print_addresses(&programs);
        self.wait_for_services().await?;

        let follows_edits = self.plan.command.is_empty();
        let folder = self.folder();
        let watched = folder.as_ref().filter(|_| follows_edits);
        let edits = Edits::start(watched.map(|it| Selection::whole(&it.path))).await;
        let mut has_fault = false;
        if let Some(folder) = &folder
            && let Err(error) = folder.apply().await
        {
            ensure!(follows_edits, error);
            folder.report(&error);
            has_fault = true;
        }

        let programs = programs.into_iter().map(|program| spawn(program.run()));
        self.tasks.extend(programs.map(AbortOnDropHandle::new));
        if !follows_edits {
            return self.run_command(start_timeout).await;
        }

        let follow_folder = async {
            if let Some(folder) = &folder {
                folder.follow(edits, &self.applied).await;
            }
        };
        let announce = self.announce_start(has_fault);
        tokio::join!(announce, self.follow_file(), follow_folder);
        pending().await
    }

    /// Gives each program its port. None starts yet.
    async fn prepare_programs(&mut self, values: &Values) -> Result<Vec<DevProgram>> {
        let endpoints = self.process.store.address();
        let mut variables = self.addresses.clone();
        // Python would keep its lines back, because its output is a pipe.
        variables.push(("PYTHONUNBUFFERED".to_owned(), "1".to_owned()));

        let mut programs = Vec::new();
        for planned in &self.plan.programs {
            let options = register::Options::of_dev(&planned.name, &endpoints, values);
            let settings = options.settings_with(&planned.description)?;
            if let Some(port) = &settings.port {
                let address = port.endpoint.address();
                self.addresses.extend(variables_of(&planned.name, &address));
            }

            let callees = planned.callees.iter().filter_map(|it| self.states.get(it));
            let callees = callees.cloned().collect();
            let (state, receiver) = watch::channel(State::Starting);
            self.states.insert(planned.name.clone(), receiver);
            programs.push(DevProgram {
                name: planned.name.clone(),
                app: settings.app(self.process.app().kv())?,
                settings,
                endpoints: endpoints.clone(),
                variables: variables.clone(),
                callees,
                state,
                edits: Edits::start(planned.watched.clone()).await,
                applied: self.applied.subscribe(),
                stopping: self.stopping.clone(),
                output: self.output,
            });
        }
        Ok(programs)
    }

    fn print_addresses(&self, programs: &[DevProgram]) {
        let mut rows = report::address_rows(self.process);
        for program in programs {
            let (address, serves) = match &program.settings.port {
                Some(port) => (port.endpoint.to_string(), "your program"),
                None => ("-".to_owned(), "your worker"),
            };
            rows.push([program.name.clone(), address, serves.to_owned()]);
        }
        self.output.print(&report::table(&rows));
    }

    /// Waits until the services are ready. The gateway must be a listener, so that an apply waits for it.
    async fn wait_for_services(&self) -> Result<()> {
        self.process.store.ready().await;
        let app = self.process.app();
        let gateway = AppName::new(app.namespace(), "gateway")?;
        let center = ConfigCenter::new(app.kv());
        while !center
            .listeners(&gateway)
            .await
            .is_ok_and(|all| !all.is_empty())
        {
            sleep(POLL_INTERVAL).await;
        }
        crate::run::wait_until_ready(&app.health()).await;
        Ok(())
    }

    fn folder(&self) -> Option<Folder> {
        Some(Folder {
            path: self.plan.folder.clone()?,
            endpoints: self.process.store.address(),
            namespace: self.process.app().namespace().to_owned(),
            output: self.output,
        })
    }

    /// Waits until each program is up or has exited.
    async fn wait_for_programs(&self) {
        for mut state in self.states.values().cloned() {
            let _has_ended = state.wait_for(|state| *state != State::Starting).await;
        }
    }

    /// The names of the programs in a state, separated by commas; `None` if there are none.
    fn programs_in(&self, wanted: State) -> Option<String> {
        let found = self.states.iter().filter(|(_, it)| *it.borrow() == wanted);
        let names = Vec::from_iter(found.map(|(name, _)| name.as_str()));
        (!names.is_empty()).then(|| names.join(", "))
    }

    async fn announce_start(&self, folder_had_fault: bool) {
        let applied = self.applied.subscribe();
        self.wait_for_programs().await;
        let store = self.process.store.address();
        let namespace = self.process.app().namespace();
        let mut text = format!(
            "dev is ready on {store}, in the namespace {namespace}; all data is deleted when it stops"
        );
        if let Some(names) = self.programs_in(State::Exited) {
            text += &format!("\nnot running until the next edit: {names}");
        }
        if folder_had_fault && !applied.has_changed().unwrap_or_default() {
            text += "\nno route or document is published until the folder is corrected";
        }
        self.output.print(&text);
    }

    async fn follow_file(&self) {
        let mut edits = Edits::start(Some(Selection::whole(&self.plan.file))).await;
        loop {
            edits.next().await;
            let file = self.plan.file.display();
            let text = format!("{file} has changed: start `catena dev` again to use it");
            self.output.print(&text);
        }
    }

    async fn run_command(&mut self, start_timeout: Duration) -> Result<ExitCode> {
        let _named_below = timeout(start_timeout, self.wait_for_programs()).await;
        if let Some(names) = self.programs_in(State::Exited) {
            bail!("the command was not run, because these programs have exited: {names}");
        }
        if let Some(names) = self.programs_in(State::Starting) {
            bail!(
                "the command was not run, because these programs were not up within --start-timeout \
                 {start_timeout:?}: {names}"
            );
        }

        let (name, arguments) = self.plan.command.split_first().context("no command")?;
        let mut command = Command::new(name);
        command.args(arguments).envs(self.addresses.iter().cloned());
        use_store(&mut command, &self.process.store.address());
        if io::stdin().is_terminal() {
            // Only the process group of `dev` may read the terminal, and Ctrl-C reaches all of it.
            let status = command.kill_on_drop(true).status().await;
            return Ok(exit_code(status.with_context(|| format!("cannot start {name:?}"))?).into());
        }
        let program = Program::start(&mut command, COMMAND_STOP_TIMEOUT)?;
        let status = self.command.insert(program).wait().await?;
        Ok(exit_code(status).into())
    }

    async fn stop(mut self) {
        if let Some(command) = &mut self.command
            && let Err(error) = command.stop().await
        {
            tracing::warn!(%error, "cannot stop the command");
        }
        self.stopping.cancel();
        join_all(self.tasks).await;
    }
}
