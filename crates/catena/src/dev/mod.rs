//! `catena dev`: a store and the built-in services in one process, with temporary data, and a team's
//! programs beside it.
//!
//! Each program runs with the parts of `catena register`, but in this process. So its registration, its
//! port and its local ports outlast a restart.
//!
//! | module | contents |
//! |---|---|
//! | `command` | the flags, and the start of the store and the services |
//! | `plan` | the programs of `catena.yaml`, in the order of their calls |
//! | `project` | runs the folder, the programs and the user's command, and stops them |
//! | `program` | the life of one program, with its restarts |
//! | `folder` | applies the folder of documents |
//! | `edits` | notices changed files |
//! | `output` | one stream of lines, each with the name of its program |

mod command;
mod edits;
mod environment;
mod folder;
mod output;
mod plan;
mod program;
mod project;

pub(crate) use command::{Options, main};
