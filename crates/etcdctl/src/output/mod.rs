//! The output formats of `--write-out`. Each response implements [`Response`]; a [`Printer`] prints
//! it in the format that the user chose.

mod acknowledgement;
mod json;
mod printer;
mod text;

pub(super) use acknowledgement::Acknowledgement;
pub(super) use json::{Json, Object, RawJson};
pub(super) use printer::{Format, Printer, Response, Unsupported, print_bytes};
pub(super) use text::{Style, Text};
