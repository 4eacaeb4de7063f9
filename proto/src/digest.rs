//! The digest that serves as a plan's id. It proves that a plan arrived complete and unaltered.
//!
//! It is computed over protobuf encodings. These are deterministic, because the messages of a plan
//! have no maps and no unknown fields, and prost writes fields in the order of their numbers. An
//! `EncodedPart` is hashed as received, so that the digest includes fields that this program does
//! not know.

use prost::{
    DecodeError, Message,
    bytes::Buf,
    encoding::{self, DecodeContext, decode_key, decode_varint, encode_varint, skip_field},
};
use ring::digest::{Context, SHA256};

use crate::v1::{PlanHeader, PlanStep};

/// Computes the digest part by part, so that the plan need not be in memory twice.
#[derive(Clone)]
pub struct PlanDigest {
    hash: Context,
    buffer: Vec<u8>,
}

impl PlanDigest {
    /// Starts with the header. Its `plan_id` and `traceparent` are left out. So are the
    /// `named_options` of its warnings, which only repeat a part of their messages.
    pub fn new(header: &PlanHeader) -> Self {
        let mut digest = Self { hash: Context::new(&SHA256), buffer: Vec::new() };
        let mut bare =
            PlanHeader { plan_id: String::new(), traceparent: String::new(), ..header.clone() };
        bare.warnings.iter_mut().for_each(|warning| warning.named_options.clear());
        digest.message(&bare);
        digest
    }

    /// Starts with a header as it was received.
    ///
    /// # Errors
    ///
    /// If the bytes are not a protobuf message.
    pub fn of_encoded_header(header: &[u8]) -> Result<Self, DecodeError> {
        let mut digest = Self { hash: Context::new(&SHA256), buffer: Vec::new() };
        digest.bytes(&covered_fields(header)?);
        Ok(digest)
    }

    /// Adds the next step. Returns its size on the wire, in bytes.
    pub fn step(&mut self, step: &PlanStep) -> usize {
        self.message(step);
        self.buffer.len()
    }

    /// Adds the next step as it was received.
    pub fn encoded_step(&mut self, step: &[u8]) {
        self.bytes(step);
    }

    /// Returns the plan's id: 64 lower-case hex digits.
    pub fn plan_id(self) -> String {
        hex::encode(self.hash.finish())
    }

    fn message(&mut self, message: &impl Message) {
        self.buffer.clear();
        message.encode_length_delimited(&mut self.buffer).expect("a vector grows as needed");
        self.hash.update(&self.buffer);
    }

    fn bytes(&mut self, message: &[u8]) {
        self.buffer.clear();
        encode_varint(message.len() as u64, &mut self.buffer);
        self.hash.update(&self.buffer);
        self.hash.update(message);
    }
}

/// Field numbers of `plan_id` and `traceparent` in a header.
const NOT_IN_THE_DIGEST: [u32; 2] = [1, 11];
/// Field number of `warnings` in a header.
const WARNINGS: u32 = 10;
/// Field number of `named_options` in a warning.
const NAMED_OPTIONS: u32 = 7;

/// Returns an encoded header without the fields that the digest leaves out.
fn covered_fields(header: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let mut kept = Vec::with_capacity(header.len());
    for (number, mut field) in fields(header)? {
        if number == WARNINGS {
            decode_key(&mut field)?;
            decode_varint(&mut field)?;

            let covered = fields(field)?.into_iter().filter(|(number, _)| *number != NAMED_OPTIONS);
            let warning: Vec<u8> = covered.flat_map(|(_, field)| field).copied().collect();
            encoding::bytes::encode(WARNINGS, &warning, &mut kept);
        } else if !NOT_IN_THE_DIGEST.contains(&number) {
            kept.extend_from_slice(field);
        }
    }
    Ok(kept)
}

/// Splits an encoded message into its fields. Returns the number of each, and its bytes including
/// the key.
fn fields(mut message: &[u8]) -> Result<Vec<(u32, &[u8])>, DecodeError> {
    let mut fields = Vec::new();
    while message.has_remaining() {
        let start = message;
        let (number, wire_type) = decode_key(&mut message)?;
        skip_field(wire_type, number, &mut message, DecodeContext::default())?;
        fields.push((number, &start[..start.len() - message.len()]));
    }
    Ok(fields)
}

/// Returns the id of the plan that consists of `header` and `steps`.
pub fn plan_id<'a>(header: &PlanHeader, steps: impl IntoIterator<Item = &'a PlanStep>) -> String {
    let mut digest = PlanDigest::new(header);
    for step in steps {
        digest.step(step);
    }
    digest.plan_id()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::{NamedOption, Warning};

    fn header() -> PlanHeader {
        PlanHeader { clusters: vec!["east".into()], step_count: 1, ..Default::default() }
    }

    #[test]
    fn trace_context_and_id_play_no_part() {
        let other = PlanHeader { plan_id: "x".into(), traceparent: "00-1-2-01".into(), ..header() };
        assert_eq!(plan_id(&header(), []), plan_id(&other, []));
    }

    #[test]
    fn bytes_have_the_digest_of_their_message() {
        let header =
            PlanHeader { plan_id: "x".into(), traceparent: "00-1-2-01".into(), ..header() };
        let step = PlanStep { id: "a".into(), ..Default::default() };
        let of_bytes = |header: &[u8]| {
            let mut digest = PlanDigest::of_encoded_header(header).unwrap();
            digest.encoded_step(&step.encode_to_vec());
            digest.plan_id()
        };
        let bytes = header.encode_to_vec();
        assert_eq!(of_bytes(&bytes), plan_id(&header, [&step]));
        // The unknown field 1000 is part of the digest.
        let longer = [&bytes[..], &[0xc2, 0x3e, 1, b'z']].concat();
        assert_ne!(of_bytes(&longer), plan_id(&header, [&step]));
        assert!(PlanDigest::of_encoded_header(&bytes[..bytes.len() - 1]).is_err());
    }

    #[test]
    fn numbers_left_out_are_those_of_id_and_trace_context() {
        let header = crate::pool().get_message_by_name("switchyard.v1.PlanHeader").unwrap();
        let number = |name| header.get_field_by_name(name).unwrap().number();
        assert_eq!(NOT_IN_THE_DIGEST, [number("plan_id"), number("traceparent")]);
    }

    #[test]
    fn client_may_drop_the_named_options_of_a_warning() {
        let with_warning = |message: &str, named_options| {
            let warning = Warning { message: message.into(), named_options, ..Default::default() };
            PlanHeader { warnings: vec![warning], ..header() }
        };
        let option = NamedOption { name: "only".into(), value: String::new() };
        let complete = with_warning("add `only`", vec![option]);

        let id = plan_id(&with_warning("add `only`", Vec::new()), []);

        assert_eq!(plan_id(&complete, []), id);
        assert_eq!(PlanDigest::of_encoded_header(&complete.encode_to_vec()).unwrap().plan_id(), id);
        assert_ne!(plan_id(&with_warning("other", Vec::new()), []), id);
    }

    #[test]
    fn every_part_plays_a_part() {
        let step = PlanStep { id: "a".into(), ..Default::default() };
        let with = plan_id(&header(), [&step]);
        assert_eq!(with.len(), 64);
        assert_ne!(with, plan_id(&header(), []));
        assert_ne!(with, plan_id(&PlanHeader { dry_run: true, ..header() }, [&step]));
        let moved = PlanStep { runs_after: vec!["b".into()], ..step.clone() };
        assert_ne!(with, plan_id(&header(), [&moved]));
    }
}
