//! Endpoints of the section `volumes`.

use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result};
use std::sync::Arc;

pub(crate) async fn route(
    _api: &Arc<Api>,
    _method: &str,
    _path: &[&str],
    _request: Request,
) -> Result<Response> {
    Err(ApiError::no_route())
}
