//! Quick tests, with services of their own. `tests/cli` runs the commands, and `tests/system` the clusters.

mod decide;
mod disk;
pub(crate) mod fixtures;
mod model;
