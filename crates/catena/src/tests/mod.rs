//! Tests that compare the definition of the command line with the help, the manual and the code.

mod audit;
mod manual;
mod reference;
mod settings;
mod short_help;
mod suggestions;
