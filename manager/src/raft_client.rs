//! Client for calls between managers. Each call carries the version of the managers' protocol, and a manager refuses
//! calls of another version: misread messages would give the two managers different states.

use api::proto::raft_client::RaftClient;
use raft_store::wire::VERSION;
use rpc::MESSAGE_MAX;
use tonic::metadata::MetadataMap;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// Metadata key of the version.
const KEY: &str = "clusterd-manager-version";

/// Client for another manager that sends the version with each call.
pub type Client = RaftClient;

/// Returns a client on this connection.
pub fn client(channel: Channel) -> Client {
    RaftClient::new(InterceptedService::new(channel, AddVersion))
        .max_decoding_message_size(MESSAGE_MAX)
        .max_encoding_message_size(MESSAGE_MAX)
}

/// Adds the version to a call's metadata.
#[derive(Debug, Clone, Copy)]
pub struct AddVersion;

impl Interceptor for AddVersion {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.metadata_mut().insert(KEY, VERSION.into());
        Ok(request)
    }
}

/// Refuses a caller of another version, with the manager to upgrade.
pub fn check_version(metadata: &MetadataMap) -> Result<(), Status> {
    let told = metadata.get(KEY).and_then(|value| value.to_str().ok());
    // The first version sent none.
    let version = told.map_or(Some(1), |told| told.parse::<u32>().ok());
    let (has, cure) = match version {
        Some(VERSION) => return Ok(()),
        Some(version) if version > VERSION => {
            (version.to_string(), "upgrade the cluster's managers first")
        }
        Some(version) => (version.to_string(), "upgrade clusterd on its machine"),
        None => (format!("{told:?}"), "upgrade clusterd on its machine"),
    };
    Err(Status::failed_precondition(format!(
        "this manager uses version {VERSION} of the managers' protocol, the calling clusterd uses {has}; {cure}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manager_of_another_version_is_refused_with_the_one_to_upgrade() {
        let told = |version: &str| {
            let mut metadata = MetadataMap::new();
            metadata.insert(KEY, version.parse().unwrap());
            check_version(&metadata).map_err(|status| status.message().to_owned())
        };
        assert_eq!(told(&VERSION.to_string()), Ok(()));
        assert!(
            check_version(&MetadataMap::new()).is_ok(),
            "the first version said none"
        );
        let newer = told("7").unwrap_err();
        assert!(
            newer.contains("uses 7; upgrade the cluster's managers first"),
            "{newer}"
        );
        let older = told("0").unwrap_err();
        assert!(
            older.contains("uses 0; upgrade clusterd on its machine"),
            "{older}"
        );
        assert!(told("x").is_err());
        let mut call = AddVersion.call(Request::new(())).unwrap();
        assert_eq!(check_version(call.metadata_mut()).map_err(drop), Ok(()));
    }
}
