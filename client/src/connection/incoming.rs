//! Tells the agent's kinds of frame apart.

use bytes::BytesMut;
use tokio_util::codec::Decoder;

use crate::wire::instances::Weights;
use crate::wire::workers::{self, Limits, Mixed, MixedDecoder};
use crate::wire::{ResponseFrame, WireError, waiting};

pub(super) enum Incoming {
    Response(ResponseFrame),
    Limits(Limits),
    Weights(Weights),
}

#[derive(Default)]
pub(super) struct IncomingDecoder(MixedDecoder<ResponseFrame, Limits>);

impl Decoder for IncomingDecoder {
    type Item = Incoming;
    type Error = WireError;

    fn decode(&mut self, buffer: &mut BytesMut) -> Result<Option<Incoming>, WireError> {
        if waiting::is_next(buffer) {
            return Ok(workers::decode(buffer)?.map(Incoming::Weights));
        }
        Ok(self.0.decode(buffer)?.map(|frame| match frame {
            Mixed::Frame(frame) => Incoming::Response(frame),
            Mixed::Workers(limits) => Incoming::Limits(limits),
        }))
    }
}
