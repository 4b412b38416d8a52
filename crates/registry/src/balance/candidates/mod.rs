//! Determines which instances may take a call. One of them is then picked by a
//! [`rule`](super::rule).

mod group;
mod selector;
mod subset;
mod zone;

pub(crate) use self::selector::Selection;
pub use self::selector::{Exclusion, Fallback, Selector};
pub(super) use self::{
    group::{Generations, Group, PickRequest},
    selector::has_labels,
};
