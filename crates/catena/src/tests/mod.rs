//! Tests that compare the definition of the command line with the help and the manual.

mod manual;
mod reference;
mod short_help;
mod suggestions;
