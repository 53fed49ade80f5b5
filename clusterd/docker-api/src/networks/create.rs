//! Creates a network.

use super::settings;
use crate::protocol::{ApiError, Request, Response, Result, response};
use crate::{Api, swarm};
use api::proto::CreateNetworkRequest;
use docker_types::models::NetworkCreateResponse;
use engine::networks::Driver;

pub(super) async fn create(api: &Api, mut request: Request) -> Result<Response> {
    let (driver, settings, warnings) = settings::read(request.json().await?)?;
    let networks = api.engine.networks();
    let id = match driver {
        Driver::Overlay => {
            let node = swarm::check_active(api).await?;
            networks.check_name(&settings.spec.name).await?;
            let spec = Some((&settings.spec).into());
            let made = api
                .control()
                .create_network(CreateNetworkRequest { spec })
                .await;
            let made = made.map_err(|status| swarm::of_node(&node, status.into()))?;
            api::convert::network_id(&made.get_ref().id)
                .map_err(ApiError::internal)?
                .to_string()
        }
        _ => networks.create(settings).await?,
    };
    let warning = warnings.join("; ");
    Ok(response::created(&NetworkCreateResponse { id, warning }))
}
