//! Quick tests, with services of their own. `tests/operations/cli` runs the commands, and `tests/operations/system` the clusters.

mod decide;
mod disk;
pub(crate) mod fixtures;
mod model;
