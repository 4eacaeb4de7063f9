//! The kinds of fault that are known and not fixed yet. The hunt reports them separately, and they
//! do not make it fail. Remove an entry together with its fault.

use crate::{
    finding::Finding,
    history::{Edit, Job, Operation, Request, Step, flag::Flag},
    judge::Symptom,
};

pub(crate) struct KnownFault {
    /// The area of the product, and the fault.
    pub(crate) description: &'static str,
    symptoms: &'static [Symptom],
    /// Reports whether a finding with one of these symptoms has the circumstances of the fault.
    applies: fn(&Finding) -> bool,
}

pub(crate) const FAULTS: &[KnownFault] = &[
    KnownFault {
        description: "projects: an undeploy fails if only another environment has a deployment",
        symptoms: &[Symptom::Stuck, Symptom::WrongPrediction],
        applies: |finding| {
            any_job(finding, |job| job.environment().is_some())
                && complains(finding, "deployed there with")
        },
    },
    KnownFault {
        description: "projects: one environment deletes a deployment that another one shares",
        symptoms: &[Symptom::SharedDeleted],
        applies: |_| true,
    },
    KnownFault {
        description: "projects: an older checkout spares an object for an undeployed environment",
        symptoms: &[Symptom::Stuck],
        applies: |finding| {
            request(finding, |request| request.operation == Operation::Undeploy)
                && complains(finding, "has it in the file")
        },
    },
    KnownFault {
        description: "projects: a rollback advises a flag that it does not have",
        symptoms: &[Symptom::Stuck],
        applies: |finding| {
            request(finding, |request| {
                let has_unknown_flag = request.has(Flag::Adopt) || request.has(Flag::TakeOwnership);
                matches!(request.operation, Operation::Rollback(_) | Operation::Repair)
                    && has_unknown_flag
            })
        },
    },
    KnownFault {
        description: "controllers: --force-conflicts removes a key that was added to a selector",
        symptoms: &[Symptom::FieldErased],
        applies: |finding| concerns(finding, "Service"),
    },
    KnownFault {
        description: "controllers: a reformatted value or a key in a selector counts as drift",
        symptoms: &[Symptom::FalseDrift],
        applies: |finding| complains(finding, "conflict with \"controller\""),
    },
    KnownFault {
        description: "controllers: a workload that was scaled to zero counts as healthy",
        symptoms: &[Symptom::FalseHealth],
        applies: |finding| finding.history.steps.iter().any(scales_to_zero),
    },
    KnownFault {
        description: "controllers: a rollback fails after a PVC has grown",
        symptoms: &[Symptom::Stuck],
        applies: |finding| complains(finding, "can not be less than"),
    },
    KnownFault {
        description: "controllers: a repair deploys a version that was partly rolled back",
        symptoms: &[Symptom::WrongVersion],
        applies: |finding| {
            request(finding, |request| request.operation == Operation::Repair)
                && finding.transcript.contains("not rolled back, because")
        },
    },
    KnownFault {
        description: "controllers: a StatefulSet that owns its PVCs cannot be recreated",
        symptoms: &[Symptom::Stuck],
        applies: |finding| {
            complains(finding, "is not recreated") && complains(finding, "StatefulSet")
        },
    },
];

/// Returns the known fault that explains a finding.
pub(crate) fn explanation(finding: &Finding) -> Option<&'static KnownFault> {
    let symptom = finding.violation.symptom;
    FAULTS.iter().find(|fault| fault.symptoms.contains(&symptom) && (fault.applies)(finding))
}

/// Reports whether the request that broke the law has a property.
fn request(finding: &Finding, has_property: fn(&Request) -> bool) -> bool {
    finding.request.as_ref().is_some_and(has_property)
}

fn any_job(finding: &Finding, has_property: fn(&Job) -> bool) -> bool {
    finding.history.jobs().any(has_property)
}

fn scales_to_zero(step: &Step) -> bool {
    matches!(step, Step::ByHand(Edit::Patch { patch, .. }) if patch["spec"]["replicas"] == 0)
}

fn concerns(finding: &Finding, kind: &str) -> bool {
    finding.violation.object.as_ref().is_some_and(|key| key.kind == kind)
}

fn complains(finding: &Finding, words: &str) -> bool {
    let mut complaints = finding.report.iter().flat_map(|report| &report.complaints);
    complaints.any(|complaint| complaint.contains(words))
}
