//! Requests: the commands that the log carries, their validation and their cost.

pub mod check;
mod command;
pub mod quota;

pub use command::{
    Command, LeaseCheckpoint, Member, MemberChange, Outcome, Position, Request, Response,
};
