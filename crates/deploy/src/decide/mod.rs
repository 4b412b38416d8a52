//! What a description yields.

pub(crate) mod machine;
pub(crate) mod plan;
