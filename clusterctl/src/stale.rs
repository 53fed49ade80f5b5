//! Calls that a manager answers without the leader.

use tonic::metadata::MetadataValue;
use tonic::service::Interceptor;
use tonic::{Request, Status};

/// Request header that lets any manager answer a read from its local state, which may be out of date.
const STALE_HEADER: &str = "x-cluster-stale";

/// Adds the [`STALE_HEADER`] to each request if set.
#[derive(Clone)]
pub struct StaleHeader(pub bool);

impl Interceptor for StaleHeader {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if self.0 {
            let yes = MetadataValue::from_static("1");
            request.metadata_mut().insert(STALE_HEADER, yes);
        }
        Ok(request)
    }
}
