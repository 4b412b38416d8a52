//! [`Plan`]: what `dev` runs beside its store and its services.

use std::{collections::BTreeSet, ffi::OsString, path::PathBuf, process::ExitCode};

use anyhow::{Result, anyhow, bail, ensure};
use catena_app::module::{
    Values, nearest,
    program::{Description, Project},
};

use super::edits::{SOURCES, Selection};
use crate::modules;

/// The exit code of a shell's command after Ctrl-C.
const INTERRUPTED: u8 = 130;

pub(super) struct Plan {
    /// Each comes after the programs that it calls, unless they call each other.
    pub(super) programs: Vec<PlannedProgram>,
    /// The folder of documents.
    pub(super) folder: Option<PathBuf>,
    /// The project's file.
    pub(super) file: PathBuf,
    /// The user's command. If it is empty, `dev` follows edits until a signal.
    pub(super) command: Vec<OsString>,
}

pub(super) struct PlannedProgram {
    pub(super) name: String,
    pub(super) description: Description,
    /// The names of the services that it calls.
    pub(super) callees: Vec<String>,
    pub(super) watched: Option<Selection>,
}

impl Plan {
    /// Checks what only `dev` needs from the project. `values` say which built-in services run.
    pub(super) fn new(project: Project, values: &Values, command: Vec<OsString>) -> Result<Self> {
        if let Some(folder) = &project.config {
            let problem = format!("{} is not a directory", folder.display());
            ensure!(folder.is_dir(), project.fault("config", &problem));
        }

        let built_in = modules::started(values);
        let built_in = Vec::from_iter(built_in.iter().map(|it| it.registered_name()));
        let mut programs = Vec::new();
        for (name, description) in &project.programs {
            let fault = |key: &str, problem: &str| {
                anyhow!(project.fault(&format!("programs.{name}.{key}"), problem))
            };
            if name == "gateway" {
                let problem = "this is the name of Catena's gateway: choose another one";
                bail!(project.fault("programs.gateway", problem));
            }
            if let Some(dir) = description.dir.as_ref().filter(|dir| !dir.is_dir()) {
                return Err(fault(
                    "dir",
                    &format!("{} is not a directory", dir.display()),
                ));
            }

            let mut program = PlannedProgram {
                name: name.clone(),
                description: description.clone(),
                callees: callees(&project, description, &built_in)
                    .map_err(|problem| fault("calls", &problem))?,
                watched: watched(&project, description)
                    .map_err(|problem| fault("watch", &problem))?,
            };
            if !command.is_empty() {
                // The command may edit files, and another run may need the same port.
                program.watched = None;
                program.description.port = None;
                program.description.calls.clone_from(&program.callees);
            }
            programs.push(program);
        }

        Ok(Self {
            programs: in_order_of_calls(programs),
            folder: project.config,
            file: project.path,
            command,
        })
    }

    /// The exit code after a signal. A command that was interrupted has not passed.
    pub(super) fn code_if_interrupted(&self) -> ExitCode {
        if self.command.is_empty() {
            ExitCode::SUCCESS
        } else {
            ExitCode::from(INTERRUPTED)
        }
    }
}

/// The services that a program calls. In a new store, any unknown name is a mistake.
fn callees(
    project: &Project,
    description: &Description,
    built_in: &[&str],
) -> Result<Vec<String>, String> {
    let own = project.programs.keys().chain(&project.external);
    let known = BTreeSet::from_iter(own.map(String::as_str).chain(built_in.iter().copied()));

    let calls = description.parsed_calls()?.0.into_keys();
    let names = Vec::from_iter(calls.map(|name| name.to_string()));
    for name in &names {
        if project.programs.get(name).is_some_and(|it| it.worker) {
            return Err(format!("{name} is a worker, and takes no calls"));
        }
        if !known.contains(name.as_str()) {
            let advice = match nearest(name, &known) {
                Some(near) => format!("did you mean {near}?"),
                None => "add it to programs, built-in or external".to_owned(),
            };
            return Err(format!("no program is named {name}: {advice}"));
        }
    }
    Ok(names)
}

fn watched(project: &Project, description: &Description) -> Result<Option<Selection>, String> {
    let selection = match &description.watch {
        Some(patterns) if patterns.is_empty() => return Ok(None),
        Some(patterns) if patterns.iter().any(|pattern| pattern.starts_with("..")) => {
            return Err("expected patterns for files below the directory of this file".to_owned());
        }
        Some(patterns) => Selection::new(&project.directory, patterns),
        None => Selection::new(
            description.dir.as_ref().unwrap_or(&project.directory),
            &SOURCES,
        ),
    };
    selection.map(Some).map_err(|error| error.to_string())
}

fn in_order_of_calls(mut waiting: Vec<PlannedProgram>) -> Vec<PlannedProgram> {
    let mut ordered = Vec::new();
    while !waiting.is_empty() {
        // Follows calls to a program that waits for no other, or around a cycle.
        let mut next = 0;
        for _ in 0..waiting.len() {
            let callees = &waiting[next].callees;
            let is_called = |other: &PlannedProgram| callees.contains(&other.name);
            let mut others = (0..waiting.len()).filter(|index| *index != next);
            next = others
                .find(|index| is_called(&waiting[*index]))
                .unwrap_or(next);
        }
        ordered.push(waiting.remove(next));
    }
    ordered
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::run::settings::all_settings;

    fn plan(text: &str) -> Result<Plan> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("catena.yaml");
        fs::write(&path, text)?;
        let project = Project::read(&path).map_err(anyhow::Error::msg)?;
        Plan::new(project, &all_settings(), Vec::new())
    }

    #[test]
    fn programs_come_after_those_that_they_call() {
        for (calls, expected) in [
            (["b, c", "c", ""], "c b a"),
            (["c", "a, user", "c"], "c a b"),
            (["b", "c", "b"], "b a c"),
        ] {
            let entries = ["a", "b", "c"].into_iter().zip(calls);
            let entries =
                entries.map(|(name, it)| format!("  {name}: {{command: x, calls: [{it}]}}"));
            // A byte-order mark and CRLF change nothing.
            let text = format!(
                "\u{feff}programs:\r\n{}",
                Vec::from_iter(entries).join("\r\n")
            );
            let programs = plan(&text).unwrap().programs;
            let names = Vec::from_iter(programs.into_iter().map(|it| it.name));
            assert_eq!(names.join(" "), expected, "{calls:?}");
        }
    }

    #[test]
    fn mistake_names_its_line() {
        let start = "programs:\n  stock: {command: x}\n  mail: {command: x, worker: true}\n  api:\n    command: x\n";
        for (line, expected) in [
            ("    calls: [stokc]", "did you mean stock?"),
            (
                "    calls: [billing]",
                "add it to programs, built-in or external",
            ),
            ("    calls: [mail]", "mail is a worker"),
            ("    cals: [stock]", "calls"),
            ("    health: healthz", "such as /healthz"),
            ("    scheme: tcp", "expected http, https, grpc or grpcs"),
            ("    settings: true", "expected json or yaml"),
            ("    stop-timeout: 5", "programs.api.stop-timeout"),
            ("    port: 70000", "programs.api.port"),
            ("    dir: none", "is not a directory"),
            ("    watch: [../other]", "below the directory"),
            ("    command: y", "duplicate key"),
            ("  web: {command: npm start}", "a list"),
            (
                "  web: {command: x, worker: true, port: 80}",
                "a worker has no port",
            ),
            ("  Web: {command: x}", "programs.Web"),
            ("config: none", "is not a directory"),
            ("namespace: Prod", "namespace"),
        ] {
            let error = plan(&format!("{start}{line}\n")).err().unwrap().to_string();
            assert!(error.contains("catena.yaml line 6: "), "{line}: {error}");
            assert!(error.contains(expected), "{line}: {error}");
        }
    }
}
