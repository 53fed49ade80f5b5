//! Access to the image store from endpoints: threads, errors and events.

use super::config_file::ConfigFile;
use crate::Api;
use crate::protocol::{ApiError, Result};
use http::StatusCode;
use images::{Error, ImageId, ImageInfo};
use jiff::Timestamp;
use std::collections::BTreeMap;
use std::sync::Arc;

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        let status = match &error {
            // Clients search for these words.
            Error::NotFound { name, .. } => {
                return Self::not_found(format!("No such image: {name}"));
            }
            Error::NotInRegistry { .. } => StatusCode::NOT_FOUND,
            Error::BadReference { .. } | Error::AmbiguousId { .. } | Error::Invalid { .. } => {
                StatusCode::BAD_REQUEST
            }
            Error::InUse { id, .. } | Error::SeveralNames { id, .. } => {
                return Self::conflict(format!(
                    "conflict: unable to delete {id}: {}",
                    error.full()
                ));
            }
            Error::NoRecipe { .. } => StatusCode::CONFLICT,
            Error::Unauthorized { .. } => StatusCode::UNAUTHORIZED,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, error.full())
    }
}

/// Runs `work` on a blocking thread.
pub(super) async fn blocking<T: Send + 'static>(
    api: &Arc<Api>,
    work: impl FnOnce(&Api) -> Result<T> + Send + 'static,
) -> Result<T> {
    let api = api.clone();
    support::task::spawn_blocking(move || work(&api)).await?
}

/// Publishes an event of an image. Without a name, the id stands for it.
pub(super) fn publish(api: &Api, action: &str, id: ImageId, name: Option<&str>) {
    let id = id.to_string();
    api.engine
        .events()
        .publish("image", action, &id, &[("name", name.unwrap_or(&id))]);
}

/// Returns the time at which an image was built, or 1970 if it is unknown.
pub(super) fn created(image: &ImageInfo) -> Timestamp {
    image
        .created
        .as_deref()
        .and_then(|text| text.parse().ok())
        .unwrap_or_default()
}

/// Returns the labels of an image, or `None` if it was removed meanwhile.
pub(super) fn labels(api: &Api, id: ImageId) -> Result<Option<BTreeMap<String, String>>> {
    match api.images.config_json(id) {
        Err(Error::NotFound { .. }) => Ok(None),
        file => {
            // An invalid file must not hide the other images of a list.
            let config = ConfigFile::read(&file?).unwrap_or_default().config;
            Ok(Some(
                config.and_then(|config| config.labels).unwrap_or_default(),
            ))
        }
    }
}
