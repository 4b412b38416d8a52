//! [`Log`]: the files of one member.
//!
//! There are three series of files, each with its own size limit. So a client without any right
//! cannot push changes out of the log with its refusals.
//!
//! | series | records |
//! |---|---|
//! | `changes` | changes, also those whose outcome is unknown |
//! | `refusals` | attempts that were refused or have failed |
//! | `runs` | the starts and stops of the log, and its gaps |

mod files;
mod search;
mod series;
#[cfg(test)]
mod tests;
mod writer;

pub use files::LogOptions;
pub use writer::Log;
