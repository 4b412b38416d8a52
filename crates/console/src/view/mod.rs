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
pub(crate) use format::{bytes, micros, millis, percent, rate, seconds, shorten, time};
pub(crate) use frame::Frame;
pub(crate) use graph::graph;
pub(crate) use page::Page;
pub(crate) use widgets::{
    Paging, Tone, action, action_title, badge, card, field, figure_cells, figure_titles, hidden,
    is_failing, notice, problem, select, table, try_card, values_notice,
};
