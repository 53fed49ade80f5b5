//! Messages for users in the status of a call. The text is the status's own, and its marks travel in a header.

use crate::model::Message;
use crate::proto::Marks;
use crate::wire::Marked;
use prost::Message as _;
use tonic::metadata::{BinaryMetadataValue, MetadataValue};
use tonic::{Code, Status};

/// Header with the marks of a status's text.
pub const MARKS_HEADER: &str = "x-cluster-marks-bin";

/// Returns the status that refuses a call.
pub fn refusal(code: Code, message: impl Into<Message>) -> Status {
    let message = message.into();
    let mut status = Status::new(code, message.wire_text());
    status
        .metadata_mut()
        .insert_bin(MARKS_HEADER, header(&message));
    status
}

/// Returns the message of a status.
#[must_use]
pub fn of_status(status: &Status) -> Message {
    read(
        status.message().to_owned(),
        status.metadata().get_bin(MARKS_HEADER),
    )
}

pub fn header(message: &Message) -> BinaryMetadataValue {
    MetadataValue::from_bytes(&message.wire_marks().unwrap_or_default().encode_to_vec())
}

pub fn read(text: String, header: Option<&BinaryMetadataValue>) -> Message {
    let marks = header.and_then(|header| Marks::decode(header.to_bytes().ok()?).ok());
    Message::from_wire(text, marks)
}
