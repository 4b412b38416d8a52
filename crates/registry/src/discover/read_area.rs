//! Reads one area of a service's keys, as a user of the store with limited rights.

use catena_client::{
    Error, Kv,
    pb::{RangeRequest, RangeResponse},
};
use tonic::Code;

use crate::layout::Area;

/// Reads a range of an area. Returns `None` if the area is [`Area::Root`] or [`Area::Added`], and the
/// user may not read it.
///
/// These keys begin with the name of the service, so a permission for all services would include
/// the data of other applications. A user without the permission still finds the instances of all
/// other layouts.
pub(super) async fn read_area(
    kv: &dyn Kv,
    area: Area,
    range: RangeRequest,
) -> Result<Option<RangeResponse>, Error> {
    let is_optional = matches!(area, Area::Root | Area::Added(_));
    match kv.range(range).await {
        Err(error) if is_optional && error.code() == Code::PermissionDenied => Ok(None),
        response => response.map(Some),
    }
}
