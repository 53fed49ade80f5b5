//! Errors as a status and a message.

use super::response::{self, Response};
use docker_types::models::ErrorResponse;
use http::StatusCode;
use std::fmt::Display;
use tonic::Code;

pub(crate) type Result<T, E = ApiError> = std::result::Result<T, E>;

/// A refusal or failure. Clients branch on the status and print the message.
#[derive(Debug)]
pub(crate) struct ApiError {
    pub status: StatusCode,
    pub message: String,
}

impl ApiError {
    pub fn new(status: StatusCode, message: impl Display) -> Self {
        Self {
            status,
            message: message.to_string(),
        }
    }

    pub fn invalid(message: impl Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn not_found(message: impl Display) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    pub fn conflict(message: impl Display) -> Self {
        Self::new(StatusCode::CONFLICT, message)
    }

    pub fn internal(message: impl Display) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    }

    /// Refuses a feature that Docker has and clusterd lacks.
    pub fn unsupported(message: impl Display) -> Self {
        Self::new(StatusCode::NOT_IMPLEMENTED, message)
    }

    pub fn into_response(self) -> Response {
        let mut response = response::json(&ErrorResponse {
            message: self.message,
        });
        *response.status_mut() = self.status;
        response
    }
}

impl From<engine::Error> for ApiError {
    fn from(error: engine::Error) -> Self {
        use engine::Error;
        match error {
            Error::NotFound(_) => Self::not_found(error),
            Error::Invalid(_) => Self::invalid(error),
            Error::Conflict(_) => Self::conflict(error),
            Error::Forbidden(_) => Self::new(StatusCode::FORBIDDEN, error),
            Error::Failed(_) | Error::Io { .. } => Self::internal(error),
        }
    }
}

impl From<tonic::Status> for ApiError {
    fn from(status: tonic::Status) -> Self {
        let code = match status.code() {
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
                StatusCode::BAD_REQUEST
            }
            Code::AlreadyExists => StatusCode::CONFLICT,
            Code::PermissionDenied | Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(code, status.message())
    }
}

impl From<tokio::task::JoinError> for ApiError {
    fn from(error: tokio::task::JoinError) -> Self {
        Self::internal(error)
    }
}
