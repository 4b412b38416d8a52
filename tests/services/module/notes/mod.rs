//! A small built-in service: it signs notes, with a signature that documents can change.

mod grpc;
mod pins;

use std::sync::Arc;

use catena_app::{
    App, RunningService, Service, StartError,
    module::{Context, Finding, Key, Module, ModuleSettings, Parts, key_roots::Root, rest::Routes},
};
use catena_collector::health::CheckSource;
use catena_console::section::Section;
use clap::{ArgMatches, Command};
use parking_lot::Mutex;

use self::{
    grpc::{DESCRIPTORS, Note, NotesServer},
    pins::Pins,
};

pub(crate) struct NotesModule;

#[tonic::async_trait]
impl Module for NotesModule {
    fn name(&self) -> &'static str {
        "notes"
    }

    fn title(&self) -> &'static str {
        "Notes service"
    }

    fn serves(&self) -> &'static str {
        "catena.notes.Notes"
    }

    fn settings(&self) -> Vec<Key> {
        let signature = Key::new("signature", "NAME", "Name below each note");
        vec![signature.default("Ann").live()]
    }

    fn descriptors(&self) -> &'static [u8] {
        &DESCRIPTORS
    }

    fn grpc_services(&self) -> &'static [&'static str] {
        &["catena.notes.Notes"]
    }

    fn routes(&self) -> Option<&'static Routes> {
        Some(&pins::ROUTES)
    }

    fn key_roots(&self) -> &'static [Root] {
        &pins::KEY_ROOTS
    }

    fn add_parts(&self, app: &App, parts: &mut Parts) {
        let pins = Arc::new(Pins(app.clone()));
        parts.add::<dyn CheckSource>(pins.clone());
        parts.add::<dyn Section>(pins);
    }

    async fn start(&self, context: &Context<'_>) -> Result<RunningService, StartError> {
        let settings = Arc::new(Mutex::new(context.settings.clone()));
        let current = settings.clone();
        let server = NotesServer(Arc::new(move |Note { text }| Note {
            text: format!("{text}, by {}", current.lock().text("signature")),
        }));
        let service = Service::new(self.name()).grpc(server);
        let served = context.serve_with_documents(
            service.descriptors(self.descriptors()),
            |_| Ok(()),
            move |_, documents| *settings.lock() = documents.settings.clone(),
        );
        served.await
    }

    async fn examine(&self, settings: &ModuleSettings) -> Vec<Finding> {
        let detail = format!("notes are signed by {}", settings.text("signature"));
        vec![Finding::ok("notes", detail)]
    }

    fn commands(&self) -> Vec<Command> {
        let namespace = Command::new("namespace").about("Print the namespace of the notes");
        vec![Command::new("notes").subcommand(namespace)]
    }

    async fn run_command(&self, app: &App, _: &str, _: &ArgMatches) -> Result<String, StartError> {
        Ok(format!("notes of {}", app.namespace()))
    }
}
