//! Estimates how much memory a request takes once it is decoded, before it is decoded.
//!
//! Two bytes can encode one more model of the registry, which takes a hundred times as much memory.
//! Texts are not counted here: they take as much as on the wire, which was counted while they
//! arrived. The walk follows the messages of `PlanRequest`. A field it does not know counts as a
//! small message, so that fields added later are not free.

use prost::encoding::{WireType, decode_key, decode_varint};
use prost_types::Value;
use switchyard_proto::v1::{Model, Registrant};

/// Type of a message inside a request.
#[derive(Clone, Copy)]
enum Shape {
    Request,
    Design,
    Files,
    FilesByCluster,
    Struct,
    Entry,
    Value,
    List,
    Registry,
    Registrant,
    FleetInput,
    Fleet,
    /// A cluster or an override of a fleet.
    OfFleet,
    Chart,
    ChartFacts,
    /// Values of some clusters, or the revisions of a release.
    OfChart,
    /// Any message whose fields hold no messages.
    Flat,
}

/// Lists grow by doubling, and while one is moved, the old and the new allocation both exist.
const GROWING: usize = 3;
/// Size of a text in a list.
const TEXT: usize = GROWING * size_of::<String>() + 16;
/// Size of a value in a list, and of its copy in the document tree.
const ITEM: usize = GROWING * size_of::<Value>() + 64;
/// Size of a map entry, and of its copy in the document tree. Maps are B-trees whose leaves have
/// room for eleven entries.
const ENTRY: usize = 2 * (size_of::<String>() + size_of::<Value>()) + 96;
/// Size of the first leaf of a map.
const LEAF: usize = 11 * (size_of::<String>() + size_of::<Value>()) + 64;
/// Size of a registrant, and of its copy in the planner's own registry type.
const REGISTRANT: usize = GROWING * size_of::<Registrant>() + 500;
/// Size of a model, and of its copy in the planner's own registry type.
const MODEL: usize = GROWING * size_of::<Model>() + 700;
/// Size of a part of a fleet, and of its copy in JSON.
const OF_FLEET: usize = 800;
/// Size of the facts about a cluster, or of a message within a chart or its facts.
const OF_CHART: usize = 1000;
/// Size assumed for an unknown field.
const OTHER: usize = 200;

/// Returns the estimate in bytes. Malformed input is weighed up to the error, because decoding
/// stops there too.
pub(super) fn weigh(message: &[u8]) -> usize {
    let mut weight = 0_usize;
    // The unread rest of the current message and of those around it. Decoding limits their depth as
    // well.
    let mut open = vec![(message, Shape::Request)];
    while let Some((rest, shape)) = open.last_mut() {
        let shape = *shape;
        if rest.is_empty() {
            open.pop();
            continue;
        }
        let Ok((field, wire)) = decode_key(rest) else { return weight };
        let length = match wire {
            WireType::LengthDelimited => decode_varint(rest).ok(),
            WireType::Varint => decode_varint(rest).ok().map(|_| 0),
            WireType::ThirtyTwoBit => Some(4),
            WireType::SixtyFourBit => Some(8),
            // Groups are decoded into nothing.
            WireType::StartGroup | WireType::EndGroup => Some(0),
        };
        let length = length.and_then(|length| usize::try_from(length).ok());
        let Some((content, behind)) = length.and_then(|length| rest.split_at_checked(length))
        else {
            return weight;
        };
        *rest = behind;
        if wire == WireType::LengthDelimited {
            let (bytes, within) = part(shape, field);
            weight = weight.saturating_add(bytes);
            if !matches!(within, Shape::Flat) {
                open.push((content, within));
            }
        }
    }
    weight
}

/// Returns the size of a field of a message, and the type of its content.
fn part(shape: Shape, field: u32) -> (usize, Shape) {
    match (shape, field) {
        (Shape::Request, 1) => (0, Shape::Design),
        (Shape::Request, 4) => (TEXT, Shape::Flat),
        (Shape::Request, 6) => (0, Shape::Registry),
        (Shape::Design | Shape::Entry, 1) | (Shape::Value, 3) => (0, Shape::Flat),
        (Shape::Design, 2) => (0, Shape::Struct),
        (Shape::Design, 3) => (0, Shape::Files),
        (Shape::Design, 4) => (0, Shape::FilesByCluster),
        // A group has names and files, as `Files` has only the latter.
        (Shape::FilesByCluster, 1) => (3 * TEXT, Shape::Files),
        (Shape::Files, 1 | 2) => (2 * TEXT, Shape::Flat),
        (Shape::Struct, 1) => (ENTRY, Shape::Entry),
        (Shape::Entry, 2) => (0, Shape::Value),
        (Shape::Value, 5) => (LEAF, Shape::Struct),
        (Shape::Value, 6) => (0, Shape::List),
        (Shape::List, 1) => (ITEM, Shape::Value),
        (Shape::Registry, 1) => (REGISTRANT, Shape::Registrant),
        (Shape::Registry, 2) => (MODEL, Shape::Flat),
        (Shape::Registrant, 4) => (0, Shape::Value),
        (Shape::Registry, 3) | (Shape::Registrant, _) => (0, Shape::Flat),
        (Shape::Request, 21 | 22) => (OF_FLEET, Shape::Flat),
        (Shape::Request, 19) => (0, Shape::FleetInput),
        (Shape::FleetInput, 2) => (0, Shape::Fleet),
        (Shape::Fleet, _) => (OF_FLEET, Shape::OfFleet),
        // A check of a stage has as many fields as the stage.
        (Shape::OfFleet, 9) => (2 * OF_FLEET, Shape::Flat),
        (Shape::OfFleet, _) => (OF_FLEET, Shape::Flat),
        (Shape::Design, 5) => (0, Shape::Chart),
        (Shape::Request, 26) => (OF_CHART, Shape::ChartFacts),
        (Shape::Chart, 3) | (Shape::ChartFacts, 8) => (OF_CHART, Shape::OfChart),
        (Shape::ChartFacts, 9) | (Shape::OfChart, _) => (OF_CHART, Shape::Flat),
        _ => (OTHER, Shape::Flat),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;
    use prost_types::{ListValue, Struct, value::Kind};
    use switchyard_proto::v1::{Design, PlanRequest, Registry, design::Source};

    fn of(request: PlanRequest) -> usize {
        weigh(&request.encode_to_vec())
    }

    #[test]
    fn texts_weigh_nothing() {
        let design = Design { source: Some(Source::Document("x".repeat(1_000))) };
        assert_eq!(of(PlanRequest { design: Some(design), ..PlanRequest::default() }), 0);
    }

    #[test]
    fn empty_models_and_registrants_weigh_what_they_become() {
        let registry = Registry { models: vec![Model::default(); 1_000], ..Registry::default() };
        assert_eq!(
            of(PlanRequest { registry: Some(registry), ..PlanRequest::default() }),
            1_000 * MODEL
        );
        let registry =
            Registry { registrants: vec![Registrant::default(); 1_000], ..Registry::default() };
        assert_eq!(
            of(PlanRequest { registry: Some(registry), ..PlanRequest::default() }),
            1_000 * REGISTRANT
        );
        assert_eq!(
            of(PlanRequest { clusters: vec![String::new(); 1_000], ..PlanRequest::default() }),
            1_000 * TEXT
        );
    }

    #[test]
    fn structured_values_are_found_at_any_depth() {
        let value = |kind| Value { kind: Some(kind) };
        let list = value(Kind::ListValue(ListValue { values: vec![Value::default(); 10] }));
        let inner = Struct { fields: [("a".to_owned(), list)].into() };
        let outer = Struct { fields: [("b".to_owned(), value(Kind::StructValue(inner)))].into() };
        let design = Design { source: Some(Source::Structured(outer)) };
        let weight = of(PlanRequest { design: Some(design), ..PlanRequest::default() });
        assert_eq!(weight, ENTRY + LEAF + ENTRY + 10 * ITEM);
    }

    #[test]
    fn what_is_no_message_ends_the_walk() {
        assert_eq!(weigh(&[0xff; 100]), 0);
        assert_eq!(weigh(&[0x22, 0, 0x22, 200]), TEXT);
    }
}
