//! A member in one of the two images: its defaults, and the mistakes that are easy to make there.
//!
//! The images cannot set these defaults as `ETCD_` variables, because a flag for the same setting would then be an error.

mod bitnami;
mod data_dir;
mod image;
mod real_path;
mod volumes;

pub use bitnami::authentication_variable;
pub(crate) use bitnami::{check_may_be_open, has_own_auth_setup, is_allowed_to_be_open};
pub(crate) use image::Image;
pub use image::{check_member_of_services, is_inside, warn_about_settings};
pub(crate) use real_path::real_path;
pub(crate) use volumes::{is_in_volume, is_mount_point};
