//! Warns where the registry has no entry or no chart for exactly what a component names. Components
//! that would get the same warning share one.

use std::collections::HashSet;

use serde_json::json;

use super::{WarningCode, Warnings};
use crate::{
    design::Component,
    problem::quoted,
    registry::{Address, EntrySource, Found, KUBERNETES, ModelWarning, meshery::is_chart},
};

/// Longest URL that is repeated from a design, in bytes.
const MAX_URL: usize = 1_024;

/// The messages of the warnings so far, so that none is repeated.
#[derive(Default)]
pub(super) struct Told(HashSet<String>);

impl Told {
    pub(super) fn of_entry(
        &mut self,
        component: &Component<'_>,
        found: Found<'_>,
        model_warning: ModelWarning<'_>,
        warnings: &mut Warnings,
    ) {
        let [model, kind, version] =
            [&*component.model, &component.kind, &component.model_version].map(quoted);
        let taken = quoted(found.model.map_or("", |model| &model.version));
        let (name, address) = found
            .registrant
            .map_or(("", &Address::None), |registrant| (&registrant.name, &registrant.address));

        let rest = match model_warning {
            ModelWarning::OtherVersion if component.model_version.is_empty() => {
                format!(
                    "several versions of model {model}, and the design names none; the newest, \
                     {taken}, is used"
                )
            }
            ModelWarning::OtherVersion => {
                format!(
                    "no version {version} of model {model} for this component; the nearest, \
                     {taken}, is used"
                )
            }
            ModelWarning::OtherKinds => {
                format!(
                    "no kind {kind} in model {model}; the component goes to the model's adapter \
                     at {address}, which may not know it"
                )
            }
            ModelWarning::Overrides(other) => format!(
                "kind {kind} of model {model} for registrant {}, so the adapter at {other}, which \
                 has registered it too, does not get it",
                quoted(name)
            ),
            ModelWarning::OtherModel => {
                format!(
                    "no model {model}; kind {kind} is applied directly, because cluster {} serves \
                     it",
                    quoted(name)
                )
            }
        };

        self.add(
            component,
            WarningCode::ModelChosen,
            format!("the registry lists {rest}"),
            warnings,
        );
    }

    /// Warns that the design names a chart which the registry does not have. A design cannot choose
    /// what is installed, so the warning only offers a line to whoever keeps the registry.
    pub(super) fn of_chart(
        &mut self,
        component: &Component<'_>,
        found: Found<'_>,
        warnings: &mut Warnings,
    ) {
        let of_model = component.rest.str_at(&["model", "metadata", "source_uri"]);
        let of_component = component.rest.str_at(&["metadata", "source_uri"]);
        let mut urls = of_model.into_iter().chain(of_component);
        let Some(url) = urls.find(|url| is_chart(url)) else { return };
        let Some(registrant) = found.registrant else { return };
        if url.len() + component.model.len() > MAX_URL
            || !url.bytes().all(|byte| byte.is_ascii_graphic())
        {
            return;
        }

        let (place, version, registrant) = match found
            .model
            .filter(|model| model.source == EntrySource::Configured)
        {
            Some(entry) => {
                ("in place of the model's entry", entry.version.as_str(), registrant.name.as_str())
            }
            None if registrant.address == Address::None => ("under `models`", "", KUBERNETES),
            None if found.model.is_none() => ("under `models`", "", registrant.name.as_str()),
            // The offered line would take the model away from the adapter that has registered it.
            None => return,
        };

        let version = if version.is_empty() {
            String::new()
        } else {
            format!(", version: {}", json!(version))
        };
        let [name, registrant, url] =
            [&*component.model, registrant, &switchyard_proto::presentable(url)]
                .map(|text| json!(text));

        let message = format!(
            "the registry has no chart for model {}, so none is installed. The design names one; \
             if you trust it, put this line into the registry {place}: - {{name: {name}{version}, \
             registrant: {registrant}, chart: {{url: {url}}}}}",
            quoted(&component.model)
        );
        self.add(component, WarningCode::ChartMissing, message, warnings);
    }

    fn add(
        &mut self,
        component: &Component<'_>,
        code: WarningCode,
        message: String,
        warnings: &mut Warnings,
    ) {
        if !self.0.contains(&message) {
            warnings.add(|| {
                self.0.insert(message.clone());
                component.model_warning(code, message)
            });
        }
    }
}
