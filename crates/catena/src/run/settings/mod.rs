//! The settings of `catena run`: those of every program, those of each built-in service, and those
//! of an embedded store member.
//!
//! `catena-app` defines and reads the first two kinds. With `--registry embedded`, the member has
//! etcd's flags, with the same precedence: `--data-dir`, `ETCD_DATA_DIR`, and `data-dir` in the
//! file's table `[member]`.

mod addresses;
mod flags;
mod locale;
mod state_dir;
#[cfg(test)]
mod tests;
mod values;

pub(crate) use flags::{RunOptions, all_settings};
pub(crate) use locale::apply_locale;
pub(crate) use values::{RunSettings, SettingValues, StoreSettings};
