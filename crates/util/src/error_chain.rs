//! Prints an error with its sources.

use std::{error::Error, iter};

/// The messages of an error and of all its sources, separated by colons.
pub fn error_chain(error: &dyn Error) -> String {
    let sources = iter::successors(error.source(), |&source| source.source());
    sources.fold(error.to_string(), |text, source| {
        format!("{text}: {source}")
    })
}
