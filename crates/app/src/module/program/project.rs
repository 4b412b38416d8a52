//! [`Project`]: the file that names a team's programs, and its folder of documents.

use std::{
    collections::BTreeMap,
    path::{self, Path, PathBuf},
};

use catena_config::{Format, outline};
use catena_registry::ServiceName;
use serde::Deserialize;

use super::Description;
use crate::settings::{parse, suggest};

/// The content of `catena.yaml`. Its paths are absolute once it is read.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Project {
    /// The programs, by the names of their services.
    pub programs: BTreeMap<String, Description>,
    /// The folder that `catena dev` applies.
    pub config: Option<PathBuf>,
    /// The namespace of `catena dev`.
    pub namespace: Option<String>,
    /// The built-in services with routes that `catena dev` starts.
    pub built_in: Vec<String>,
    /// Called services that `catena dev` does not start.
    pub external: Vec<String>,
    /// The directory of the file.
    #[serde(skip)]
    pub directory: PathBuf,
    /// The path of the file, as the user has given it.
    #[serde(skip)]
    pub path: PathBuf,
    #[serde(skip)]
    text: String,
}

impl Project {
    /// The name of the file that `catena dev` looks for.
    pub const FILE_NAME: &str = "catena.yaml";

    /// Reads and checks the file. An error names its line.
    pub fn read(path: &Path) -> Result<Self, String> {
        let shown = path.display();
        let unreadable = |error: &dyn std::error::Error| format!("cannot read {shown}: {error}");
        let text = catena_text::read_file(path).map_err(|error| unreadable(&error))?;
        let absolute = path::absolute(path).map_err(|error| unreadable(&error))?;

        let read = Format::Yaml.read(Self::FILE_NAME, text.as_bytes());
        let project = read.map_err(|error| match &error {
            catena_config::Error::Unreadable { line, reason, .. } if *line > 0 => {
                format!("{shown} line {line}: {reason}")
            }
            _ => match error.line_in(Format::Yaml, text.as_bytes()) {
                Some(line) => format!("{shown} line {line}: {error}"),
                None => format!("{shown}: {error}"),
            },
        })?;

        let mut project = Self {
            directory: absolute.parent().unwrap_or(&absolute).to_owned(),
            path: path.to_owned(),
            text: text.to_string(),
            ..project
        };
        project.check()?;

        project.config = project.config.map(|it| project.directory.join(it));
        for program in project.programs.values_mut() {
            let dir = program.dir.as_ref().map(|dir| project.directory.join(dir));
            program.dir = Some(dir.unwrap_or_else(|| project.directory.clone()));
        }
        Ok(project)
    }

    fn check(&self) -> Result<(), String> {
        if let Some(namespace) = &self.namespace {
            parse::namespace(namespace).map_err(|problem| self.fault("namespace", &problem))?;
        }
        for (name, program) in &self.programs {
            let path = format!("programs.{name}");
            ServiceName::new(name).map_err(|error| self.fault(&path, &error.to_string()))?;
            program
                .check()
                .map_err(|fault| self.fault(&format!("{path}.{}", fault.key), &fault.problem))?;
        }
        Ok(())
    }

    /// The message for a problem with the value at a path such as `programs.api.calls`.
    pub fn fault(&self, path: &str, problem: &str) -> String {
        let file = self.path.display();
        match outline::line_of(&self.text, Format::Yaml, path) {
            Some(line) => format!("{file} line {line}: {path}: {problem}"),
            None => format!("{file}: {path}: {problem}"),
        }
    }

    /// Reads the description of one program from a project's file.
    pub fn read_program(path: &Path, name: &str) -> Result<Description, String> {
        let mut programs = Self::read(path)?.programs;
        programs.remove(name).ok_or_else(|| {
            let suggestion = suggest(name, programs.keys());
            format!("{} has no program {name}{suggestion}", path.display())
        })
    }
}
