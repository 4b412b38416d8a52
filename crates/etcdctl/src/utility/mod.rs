//! Commands about the program itself, and mirrors.

mod completion;
mod make_mirror;

pub(super) use self::{completion::CompletionCommand, make_mirror::MakeMirrorCommand};
