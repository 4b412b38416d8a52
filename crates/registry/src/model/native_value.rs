//! Instances as values of the native layout, for programs that write registrations for others.

use super::{Instance, ServiceName};
use crate::{Layout, Result, layout};

impl Instance {
    /// The value of the instance in [`Layout::Native`]. Fails if the instance cannot be registered.
    pub fn to_native_value(&self) -> Result<String> {
        self.check()?;
        Ok(Layout::Native.value(self))
    }

    /// Decodes a value in [`Layout::Native`]. `None` if it is not an instance of `service`.
    pub fn from_native_value(service: &ServiceName, value: &[u8]) -> Option<Self> {
        layout::from_json(service, serde_json::from_slice(value).ok()?)
    }
}
