//! Deployments that are compared with their current revisions.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use serde_json::json;

use super::{
    Format, Screen, json, markdown,
    style::{BAD, CLUSTERS, GOOD, STRONG, WARY, paint, paragraph, pluralize, some_of},
    text::{changes::changes_of, deployments, summary::warnings},
};
use crate::view::{
    changes::MergedChanges,
    counts::counted,
    drift::{DriftFinding, DriftResult, DriftVerdict},
    run::Run,
};

const REPAIR: &str = "`switchyard deploy NAME` repairs a deployment, and with --force-conflicts \
                      also what others have written";

/// The output so far. Lines of JSON are printed at once, so that a large fleet is never in memory.
pub(crate) struct DriftReport<'a> {
    screen: &'a Screen,
    format: Format,
    /// Whether a deployment gets a section even if there is nothing to say about it.
    shows_all: bool,
    /// The text of each section, by its title.
    sections: BTreeMap<String, String>,
    /// The worst verdict of each deployment, by its design and namespace.
    verdicts: BTreeMap<(String, String), DriftVerdict>,
    unread_clusters: usize,
    /// Whether a deployment has drifted from a revision that can be deployed again.
    can_repair: bool,
    worst: DriftVerdict,
}

impl<'a> DriftReport<'a> {
    pub(crate) fn new(screen: &'a Screen, format: Format, shows_all: bool) -> Self {
        let worst = DriftVerdict::Unchanged;
        Self {
            screen,
            format,
            shows_all,
            sections: BTreeMap::new(),
            verdicts: BTreeMap::new(),
            unread_clusters: 0,
            can_repair: false,
            worst,
        }
    }

    pub(crate) fn add(&mut self, finding: DriftFinding<'_>) {
        let verdict = finding.found.verdict();
        self.worst = self.worst.max(verdict);
        self.can_repair |=
            verdict == DriftVerdict::Drifted && matches!(finding.found, DriftResult::Compared(_));
        match finding.deployment {
            Some(deployment) => {
                let entry = self
                    .verdicts
                    .entry((deployment.design_id.clone(), deployment.namespace.clone()));
                entry.and_modify(|worst| *worst = verdict.max(*worst)).or_insert(verdict);
            }
            None => self.unread_clusters += finding.clusters.len(),
        }

        if self.format == Format::Json {
            return self.screen.result(&as_json(&finding, verdict));
        }

        let title = title(&finding);
        let text = match finding.found {
            DriftResult::NotCompared(why) => paragraph(&paint(WARY, "? not compared: "), &why, ""),
            DriftResult::NotDeployed => paint(WARY, "it is not deployed there"),
            DriftResult::Lost(what) => paragraph(&paint(WARY, "gone: "), &what, ""),
            DriftResult::Compared(events) => {
                let run = Run::read(&[], &events);
                if !self.shows_all
                    && MergedChanges::of(&run).shown().is_empty()
                    && warnings(&run).is_empty()
                {
                    return;
                }
                changes_of(&run)
            }
        };
        *self.sections.entry(title).or_default() += &format!("{text}\n");
    }

    /// Prints the text or the page, and returns the worst verdict.
    pub(crate) fn finish(self) -> DriftVerdict {
        let sections: String = self
            .sections
            .iter()
            .map(|(title, text)| format!("{}\n{text}\n", paint(STRONG, title)))
            .collect();

        match self.format {
            Format::Json => {}
            Format::Markdown => {
                self.screen.result(&markdown::of_texts("Drift", &self.summary(), &sections))
            }
            Format::Text => {
                self.screen.result(&format!("{sections}{}", self.summary()));
                if self.can_repair {
                    self.screen.say(REPAIR);
                }
            }
        }
        self.worst
    }

    fn summary(&self) -> String {
        let counts = counted(self.verdicts.values().copied());
        let counts =
            counts.into_iter().map(|(verdict, number)| describe_count(verdict, number)).join(", ");

        let deployments = match self.verdicts.len() {
            0 => "no deployments were found".to_owned(),
            number => format!("{}: {counts}", pluralize(number, "deployment")),
        };
        match self.unread_clusters {
            0 => deployments,
            number => format!("{deployments}; {} cannot be read", pluralize(number, "cluster")),
        }
    }
}

fn describe_count(verdict: DriftVerdict, number: usize) -> String {
    let (style, words) = match verdict {
        DriftVerdict::Unchanged => (GOOD, "unchanged"),
        DriftVerdict::Drifted => (WARY, "drifted"),
        DriftVerdict::WouldFail => (BAD, "drifted, whose repair would fail"),
        DriftVerdict::Unknown => (WARY, "not compared in full"),
    };
    paint(style, &format!("{number} {words}"))
}

fn title(DriftFinding { deployment, clusters, .. }: &DriftFinding<'_>) -> String {
    let clusters = some_of(clusters, CLUSTERS);
    match deployment {
        None => format!("cluster {clusters}"),
        Some(deployment) => deployments::title(deployment, &clusters),
    }
}

/// Returns the events of the comparison, if there was one, and then `{"drift": …}`.
fn as_json(
    DriftFinding { deployment, clusters, found }: &DriftFinding<'_>,
    verdict: DriftVerdict,
) -> String {
    let result = match verdict {
        DriftVerdict::Unchanged => "UNCHANGED",
        DriftVerdict::Drifted => "DRIFTED",
        DriftVerdict::WouldFail => "WOULD_FAIL",
        DriftVerdict::Unknown => "UNKNOWN",
    };
    let mut fields = json!({"clusters": clusters, "result": result});
    if let Some(deployment) = deployment {
        fields["designId"] = deployment.design_id.as_str().into();
        fields["name"] = deployment.name.as_str().into();
        fields["instance"] = deployment.instance.as_str().into();
        fields["namespace"] = deployment.namespace.as_str().into();
    }

    let mut lines = Vec::new();
    match found {
        DriftResult::Compared(events) => lines.extend(events.iter().map(json::object)),
        DriftResult::NotCompared(why) | DriftResult::Lost(why) => {
            fields["message"] = why.as_str().into()
        }
        DriftResult::NotDeployed => fields["message"] = "it is not deployed there".into(),
    }
    lines.push(json::value(&json!({"drift": fields})));
    lines.join("\n")
}
