//! Hides the types of messages from tonic, without a further copy of their bytes.

use bytes::{Buf, Bytes};
use prost::DecodeError;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

/// Request or reply of a call. Unlike those of [`prost::Message`], its methods aren't generic, so they are compiled once.
pub trait Payload: Send + Sync + 'static {
    /// Appends the encoded message.
    fn write(&self, buffer: &mut EncodeBuf<'_>);

    /// Decodes a message.
    fn read(bytes: Bytes) -> Result<Self, DecodeError>
    where
        Self: Sized;
}

pub(crate) fn decode<M: Payload>(bytes: Bytes) -> Result<M, Status> {
    M::read(bytes).map_err(undecodable)
}

fn undecodable(error: DecodeError) -> Status {
    Status::internal(error.to_string())
}

/// Message of any type that waits to be encoded.
pub struct Outgoing(Box<dyn Payload>);

impl Outgoing {
    pub(crate) fn new(message: impl Payload) -> Self {
        Self(Box::new(message))
    }
}

/// Encodes any message, and leaves received messages encoded.
pub(crate) struct AnyCodec;

impl Codec for AnyCodec {
    type Encode = Outgoing;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for AnyCodec {
    type Item = Outgoing;
    type Error = Status;

    fn encode(&mut self, message: Outgoing, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.0.write(buffer);
        Ok(())
    }
}

impl Decoder for AnyCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
