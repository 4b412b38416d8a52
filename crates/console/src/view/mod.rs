//! The parts of pages. maud escapes all text; nothing here inserts text as HTML.

pub(crate) mod chart;
mod diff;
mod format;
mod frame;
mod graph;
mod layers;
mod page;
pub(crate) mod time_range;
mod widgets;

pub(crate) use diff::diff;
pub(crate) use format::{bytes, micros, percent, rate, seconds};
pub use format::{millis, shorten, time};
pub(crate) use frame::Frame;
pub(crate) use graph::graph;
pub use page::Page;
pub use widgets::{Action, Tone, badge, buttons, card, field, problem, select, table, try_card};
pub(crate) use widgets::{
    Paging, action, action_title, editor_text, failures, figure_cells, figure_titles, hidden,
    is_empty, is_failing, notice, omitted, values_notice,
};
