//! The health of each object of a deployment, with the causes.

use std::{cmp::Reverse, collections::BTreeMap};

use askama::Template;
use switchyard_proto::v1::{GetStatusResponse, ObjectStatus};

use crate::{
    console::problem::Problem,
    output::html::page::{Live, Paged},
    view::{
        counts::counted,
        deployment::{address, foreign_change, object_state},
        names::{LOG, object_label},
        states::StateLabel,
    },
};

/// Number of objects on a page.
const ROWS: usize = 50;

#[derive(Template)]
#[template(path = "console/health.html")]
struct Health<'a> {
    status: &'a GetStatusResponse,
    counts: BTreeMap<StateLabel, usize>,
    objects: Paged<ObjectRow<'a>>,
}

struct ObjectRow<'a> {
    label: String,
    state: StateLabel,
    status: &'a ObjectStatus,
}

pub(super) fn section(status: &GetStatusResponse, live: Live) -> Result<String, Problem> {
    let mut objects: Vec<_> = status.objects.iter().collect();
    objects.sort_by_key(|object| (Reverse(object_state(object).0), object.changed_by.is_empty()));

    let counts = counted(objects.iter().map(|object| object_state(object).1));

    let objects = Paged::of(objects, Some(live), "objects", ROWS).map(|status| ObjectRow {
        label: object_label(status.object.as_ref()),
        state: object_state(status).1,
        status,
    });
    Ok(Health { status, counts, objects }.render()?)
}
