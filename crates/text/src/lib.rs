//! Internal: parsers for text that people write: in files, flags, environment variables and requests.
//!
//! There is one parser for each kind of value, so that a value has the same meaning wherever it is
//! written. Only numbers such as `016` are different in etcd's flags, where they are octal. The
//! parsers accept what etcd accepts, and ignore what editors and shells add: a byte-order mark,
//! carriage returns, and spaces around the value.
//!
//! | kind | parser |
//! |---|---|
//! | file | [`read_file`], [`decode`]; [`position`] for errors |
//! | secret | [`secret`] |
//! | list | [`list`] |
//! | boolean, number | [`boolean`], [`unsigned`], [`signed`] |
//! | size, share, CPU | [`bytes`]; [`share`], [`percentage`], [`weight`]; [`cores`] |
//! | time | [`duration`], [`nanoseconds`], [`rate`]; [`point_in_time`] |
//! | URL | [`Url`], [`MemberUrl`]; [`percent_decode`] |
//!
//! Errors of [`decode`] and of values say what is expected, and never contain the text, because it
//! may be a secret. [`printable`] prepares untrusted text for a terminal, and [`nearest`] suggests a name for a
//! misspelt one.

mod decode;
mod list;
mod member_url;
mod nearest;
mod percent;
mod point_in_time;
mod printable;
mod quantity;
mod time;
mod type_description;
mod url;
mod value;

pub use decode::{DecodeError, decode, position, read_file, secret};
pub use list::{list, trim};
pub use member_url::MemberUrl;
pub use nearest::{nearest, suggestion};
pub use percent::{percent_decode, percent_decode_lossy};
pub use point_in_time::{PointInTime, point_in_time};
pub use printable::printable;
pub use quantity::{bytes, cores, percentage, share, weight};
pub use time::{duration, nanoseconds, rate};
pub use type_description::type_description;
pub use url::{Url, UrlError, without_user};
pub use value::{ValueError, boolean, signed, unsigned};
