//! Converts the registry of a request.

use prost_types::value::Kind;
use switchyard_proto::v1;

use super::Mistakes;
use crate::{
    budget::Budget,
    registry::{
        Address, Chart, Port, Protocol, Registrant,
        form::{Form, Model},
        values,
    },
};

pub(super) fn form(registry: v1::Registry, mistakes: &mut Mistakes, budget: &Budget) -> Form {
    let v1::Registry { registrants, models, default_registrant } = registry;
    let models = models.into_iter().enumerate().map(|(index, model)| {
        let v1::Model { name, version, registrant, chart, is_annotation } = model;
        let chart = chart.map(|chart| self::chart(chart, index, mistakes, budget));
        Model { name, version, registrant, chart, is_annotation }
    });
    let models = models.collect();

    let registrants = registrants.into_iter().enumerate().map(|(index, registrant)| {
        let v1::Registrant { name, kind, host, port, protocol } = registrant;
        let protocol = match v1::AdapterProtocol::try_from(protocol) {
            Ok(v1::AdapterProtocol::Unspecified | v1::AdapterProtocol::Auto) => Protocol::Auto,
            Ok(v1::AdapterProtocol::Provision) => Protocol::Provision,
            Ok(v1::AdapterProtocol::ProcessOam) => Protocol::ProcessOam,
            Err(_) => {
                let field = format!("registry.registrants[{index}].protocol");
                mistakes.add(field, format!("unknown protocol {protocol}"));
                Protocol::Auto
            }
        };
        Registrant { name, kind, address: Address::new(&host, &self::port(port)), protocol }
    });
    Form { registrants: registrants.collect(), models, default_registrant }
}

/// Converts the chart of the model at `index`.
fn chart(chart: v1::Chart, index: usize, mistakes: &mut Mistakes, budget: &Budget) -> Chart {
    let v1::Chart { url, version, namespace, values } = chart;
    let mut chart = Chart { url, version, namespace, ..Chart::default() };
    if values.is_empty() {
        return chart;
    }

    match values::of_text(&values, budget) {
        Ok(json) => chart.values = json,
        // That is no mistake in the values. Planning reports it.
        Err(_) if budget.check().is_err() => {}
        Err(error) => {
            mistakes.add(format!("registry.models[{index}].chart.values"), error.to_string())
        }
    }
    chart
}

fn port(port: Option<prost_types::Value>) -> Port {
    match port.and_then(|value| value.kind) {
        None | Some(Kind::NullValue(_)) => Port::Absent,
        Some(Kind::NumberValue(number)) => Port::Number(number.to_string()),
        Some(Kind::StringValue(text)) => Port::Text(text),
        Some(_) => Port::Other,
    }
}
