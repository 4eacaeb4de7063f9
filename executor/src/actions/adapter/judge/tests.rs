use switchyard_proto::v1::ObjectRef;

use super::*;
use crate::{
    actions::adapter::look::{ObjectPresence, There},
    plan::ClusterIx,
    policy::diff::changes::{DisplayValue, FieldDiff},
};

fn looks(seen: Vec<ObjectPresence>) -> Vec<StateAfterCall> {
    let name = |ix: usize| ["east", "west"][ix].to_owned();
    seen.into_iter()
        .enumerate()
        .map(|(ix, seen)| StateAfterCall { at: ClusterIx::from(ix), cluster: name(ix), seen })
        .collect()
}

fn there(foreign: Option<Reason>, change: Change, differs: Vec<FieldDiff>) -> ObjectPresence {
    let foreign = foreign.map(|reason| (reason, "one of others".to_owned()));
    ObjectPresence::There(Box::new(There {
        foreign,
        change,
        differs,
        lingers: None,
        object: ObjectRef::default(),
    }))
}

fn ours(change: Change) -> ObjectPresence {
    there(None, change, Vec::new())
}

fn other_than_declared() -> ObjectPresence {
    let shown = |text: &str| DisplayValue { text: text.into(), is_cut: false };
    let field = |path: &str, before: &str, after: &str| FieldDiff {
        path: path.into(),
        before: shown(before),
        after: shown(after),
        ..FieldDiff::default()
    };
    there(None, Change::Unchanged, vec![field("spec.a", "1", "2"), field("spec.b", "", "3")])
}

fn unknown() -> ObjectPresence {
    ObjectPresence::Unknown("no such kind".into())
}

fn on_write(
    response: Result<Unmasked, Error>,
    seen: Vec<ObjectPresence>,
) -> Result<v1::Change, Verdict> {
    written("mesh:1", &response, &looks(seen)).result.map(|done| done.change)
}

fn on_removal(
    response: Result<Unmasked, Error>,
    seen: Vec<ObjectPresence>,
) -> Result<v1::Change, Verdict> {
    removed("mesh:1", &response, &looks(seen)).result.map(|done| done.change)
}

fn failed() -> Result<Unmasked, Error> {
    Err(Error::Failed {
        address: "mesh:1".into(),
        code: tonic::Code::Unknown,
        why: "no reason".into(),
    })
}

fn lost() -> Result<Unmasked, Error> {
    Err(Error::Lost { address: "mesh:1".into(), why: String::new() })
}

fn ok() -> Result<Unmasked, Error> {
    Ok(Unmasked::default())
}

#[test]
fn ok_counts_only_with_the_object_there_and_labelled() {
    let new = || ours(Change::Created);
    assert_eq!(on_write(ok(), vec![new(), new()]), Ok(v1::Change::Created));
    assert_eq!(on_write(ok(), vec![new(), ours(Change::Unchanged)]), Ok(v1::Change::Configured));
    assert_eq!(on_write(ok(), vec![ours(Change::Unchanged)]), Ok(v1::Change::Unchanged));
    let nobodys = || there(Some(Reason::NotOurs), Change::Created, Vec::new());
    for seen in [
        ObjectPresence::Absent,
        nobodys(),
        there(Some(Reason::OwnedByDesign), Change::Configured, Vec::new()),
    ] {
        assert!(matches!(on_write(ok(), vec![new(), seen]), Err(Verdict::Unknown(_))));
    }
}

#[test]
fn ok_counts_only_with_the_object_as_it_was_declared() {
    let Err(Verdict::Unknown(failure)) =
        on_write(ok(), vec![ours(Change::Created), other_than_declared()])
    else {
        panic!("unknown")
    };
    let text = "cluster west has the object, but not as declared: spec.a is 1, declared as 2, \
                spec.b is absent, declared as 3";
    assert!(failure.message.contains(text), "{}", failure.message.text);
    assert!(matches!(on_write(lost(), vec![other_than_declared()]), Err(Verdict::Unknown(_))));
    assert!(matches!(on_write(failed(), vec![other_than_declared()]), Err(Verdict::Refused(_))));
}

#[test]
fn ok_that_nobody_can_check_is_acknowledged() {
    assert_eq!(on_write(ok(), vec![unknown(), unknown()]), Ok(v1::Change::Acknowledged));
    assert_eq!(on_removal(ok(), vec![unknown()]), Ok(v1::Change::Acknowledged));
    assert!(matches!(
        on_write(ok(), vec![unknown(), ObjectPresence::Absent]),
        Err(Verdict::Unknown(_))
    ));
    assert!(matches!(
        on_write(ok(), vec![unknown(), other_than_declared()]),
        Err(Verdict::Unknown(_))
    ));
}

#[test]
fn failed_write_stays_a_failure_and_says_what_each_cluster_holds() {
    let Err(Verdict::Refused(failure)) =
        on_write(failed(), vec![ours(Change::Created), ObjectPresence::Absent])
    else {
        panic!("refused")
    };
    let text = "cluster east has the object; cluster west does not have the object";
    assert!(failure.message.contains(text), "{}", failure.message.text);
}

#[test]
fn lost_call_is_decided_by_the_look_alone() {
    assert_eq!(on_write(lost(), vec![ours(Change::Configured)]), Ok(v1::Change::Configured));
    let nobodys = there(Some(Reason::NotOurs), Change::Created, Vec::new());
    for seen in [ours(Change::Unchanged), nobodys, ObjectPresence::Absent, unknown()] {
        assert!(matches!(on_write(lost(), vec![seen]), Err(Verdict::Unknown(_))));
    }
    assert_eq!(on_removal(lost(), vec![ObjectPresence::Absent]), Ok(v1::Change::Removed));
    assert!(matches!(on_removal(lost(), vec![ours(Change::Unchanged)]), Err(Verdict::Unknown(_))));
}

#[test]
fn removal_that_left_something_failed_whatever_was_said() {
    assert_eq!(
        on_removal(ok(), vec![ObjectPresence::Absent, ObjectPresence::Absent]),
        Ok(v1::Change::Removed)
    );
    for response in [ok(), failed()] {
        let left = on_removal(response, vec![ObjectPresence::Absent, ours(Change::Unchanged)]);
        assert!(matches!(left, Err(Verdict::Refused(_))));
    }
    assert!(matches!(on_removal(failed(), vec![unknown()]), Err(Verdict::Refused(_))));
}

#[test]
fn failed_removal_of_what_is_proven_gone_is_removed_with_the_adapters_words() {
    let judged =
        removed("mesh:1", &failed(), &looks(vec![ObjectPresence::Absent, ObjectPresence::Absent]));
    assert_eq!(judged.result.map(|done| done.change), Ok(v1::Change::Removed));
    assert!(judged.warnings[0].contains("no reason"), "{:?}", judged.warnings);
}
