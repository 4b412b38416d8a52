//! [`Page`]: a part of a list.

use serde_json::{Value, json};

use crate::{error::Result, params::Params};

#[derive(Clone, Copy)]
pub(crate) struct Page {
    /// The first page is 1.
    pub(crate) number: Option<usize>,
    /// Without a size, the page has the whole list.
    pub(crate) size: Option<usize>,
}

impl Page {
    pub(crate) fn take(params: &mut Params) -> Result<Self> {
        Ok(Self {
            number: params.take_number("pageNo")?,
            size: params.take_number("pageSize")?,
        })
    }

    pub(crate) fn of<T>(self, all: &[T]) -> &[T] {
        let size = self.size.unwrap_or(usize::MAX);
        let earlier = self
            .number
            .unwrap_or(1)
            .saturating_sub(1)
            .saturating_mul(size);
        let rest = all.get(earlier..).unwrap_or_default();
        &rest[..size.min(rest.len())]
    }

    /// The items of the page, with Nacos' counts.
    pub(crate) fn describe(self, total: usize, items: Vec<Value>) -> Value {
        let pages = total.div_ceil(self.size.unwrap_or(usize::MAX).max(1));
        json!({"totalCount": total, "pageNumber": self.number.unwrap_or(1), "pagesAvailable": pages, "pageItems": items})
    }
}
