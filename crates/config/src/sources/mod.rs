//! Where documents come from: files, the store, the environment and the command line.
//!
//! Files and the store are followed. Each change makes its source send a [`SourceUpdate`] with all
//! of its documents, and the [`Updater`](crate::apply::Updater) finds out what has changed.

mod event_queue;
#[cfg_attr(not(target_os = "linux"), path = "no_file_events.rs")]
mod file_events;
mod files;
mod history;
mod initial_load;
mod last_good;
mod pairs;
mod store;
mod stored_documents;
mod update;

pub(crate) use files::follow as follow_files;
pub(crate) use history::{Histories, History};
pub(crate) use initial_load::{InitialLoad, file_layers, load_local_documents};
pub(crate) use last_good::{LastGood, LastGoodWriter, save_all as save_last_good};
pub(crate) use store::{Reading, read_published};
pub(crate) use stored_documents::{Scope, StorePosition};
pub(crate) use update::{Source, SourceUpdate, StoreUpdate};
