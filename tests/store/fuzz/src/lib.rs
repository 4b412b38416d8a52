//! Fuzzers for all code that reads data from disks, other members or operators.
//!
//! | target | input | if the input is accepted |
//! |---|---|---|
//! | [`wal`] | segments of the log | all entries can be read, and more can be appended |
//! | [`snapshot`] | a snapshot stream between members | writing it again gives the same stream |
//! | [`bbolt`] | a snapshot file of etcd | writing it again gives the same pairs |
//! | [`command`] | commands of the log | two stores that apply them are equal |
//! | [`peer`] | messages between members | encoding them again gives the same message |
//! | [`config`] | flags, variables, a configuration file | equivalent flags give equal settings |
//!
//! Invalid input must be rejected with an error text. [`memory`] checks that the used memory is
//! proportional to the size of the input, so that a wrong length field cannot cause a large
//! allocation.
//!
//! Most formats have checksums, which random changes invalidate. An option in the first byte of an
//! input corrects them first, so that the code after the checksum validation is fuzzed too.

pub mod bbolt;
pub mod command;
pub mod config;
pub mod disk;
pub mod memory;
pub mod peer;
pub mod snapshot;
mod state;
pub mod wal;

/// Option: correct the checksums of the input.
pub const FIX_CHECKSUMS: u8 = 1;

/// Splits an input into its first byte and the rest.
fn split(input: &[u8]) -> (u8, &[u8]) {
    input
        .split_first()
        .map_or((0, input), |(first, rest)| (*first, rest))
}

/// Splits an input into parts. Each part has a length of four bytes; the last part may be shorter.
fn parts(mut input: &[u8]) -> Vec<&[u8]> {
    let mut parts = Vec::new();
    while let Some((length, rest)) = input.split_first_chunk() {
        let length = (u32::from_le_bytes(*length) as usize).min(rest.len());
        let (part, rest) = rest.split_at(length);
        parts.push(part);
        input = rest;
    }
    parts
}

/// Creates an input from parts.
pub fn join_parts<'a>(first: u8, parts: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut input = vec![first];
    for part in parts {
        let length = u32::try_from(part.len()).expect("a seed is small");
        input.extend_from_slice(&length.to_le_bytes());
        input.extend_from_slice(part);
    }
    input
}

/// Checks that an error has a text.
fn check_error(error: impl std::fmt::Display) {
    let text = error.to_string();
    assert!(!text.trim().is_empty(), "the error has no text");
}

/// Reads a number from the input, if it is long enough.
fn number(bytes: &[u8], at: usize) -> Option<usize> {
    let bytes = bytes.get(at..at.checked_add(4)?)?;
    Some(u32::from_le_bytes(bytes.try_into().ok()?) as usize)
}
