use proptest::{collection::vec, prelude::*, sample::Index, test_runner::RngSeed};

use super::*;

/// Returns a basis with an object to delete for each mark, which says whether it is asked to be
/// kept.
fn basis(objects: usize, marks: &[bool]) -> ApprovalBasis {
    let deletable = marks.iter().enumerate().map(|(number, &is_asked_to_keep)| DeletableObject {
        cluster: "east".into(),
        name: format!("configmaps shop/{number:04}"),
        uid: format!("uid {number}"),
        is_asked_to_keep,
    });
    ApprovalBasis {
        tokens: (0..objects).map(|number| format!("token {number}")).collect(),
        deletable: deletable.collect(),
        ..ApprovalBasis::default()
    }
}

fn parsed(text: &str) -> ApprovalDigest {
    ApprovalDigest::parse(text).expect("a preview has returned it")
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn run_may_delete_what_was_shown_and_nothing_else(objects in vec(any::<(bool, bool)>(), 0..900)) {
        let (marks, is_deleted): (Vec<_>, Vec<_>) = objects.into_iter().unzip();
        let basis = basis(3, &marks);
        let shown: Vec<_> = (0..marks.len()).filter(|&ix| is_deleted[ix] && !marks[ix]).collect();

        let digest = parsed(&basis.digest(|position| is_deleted[position]));
        let approved = basis.check(&digest).unwrap();

        // A digest has a maximum length, and then approves only the first deletions.
        prop_assert!(shown.starts_with(&approved));
        prop_assert!(approved == shown || digest.lengths.len() == MOST_LENGTHS);
    }

    #[test]
    fn any_change_is_refused(objects in 1..60_usize, which in any::<Index>(), change in 0..7) {
        let before = basis(objects, &[false, false, true]);
        let digest = parsed(&before.digest(|_| true));
        let mut after = before.clone();
        let position = which.index(objects);

        match change {
            0 => after.outline = hash_of([position.to_string()]),
            1 => after.content = hash_of([position.to_string()]),
            2 => after.last_runs.push("run".into()),
            3 => after.tokens[position].push('x'),
            4 => after.deletable[position % 3].uid.push('x'),
            5 => after.deletable[position % 3].is_asked_to_keep ^= true,
            _ => _ = after.deletable.pop(),
        }

        let differences = after.check(&digest).unwrap_err();
        if let [BasisDifference::Objects(positions)] = &differences[..] {
            prop_assert!(positions.contains(&position));
            prop_assert!(positions.len() <= objects.div_ceil(GROUPS));
        }
    }
}

#[test]
fn refusal_tells_what_has_changed() {
    let before = basis(5, &[false]);
    let digest = parsed(&before.digest(|_| true));

    let mut after = before.clone();
    after.tokens[3] = "edited".into();
    after.deletable.clear();
    let other_manifest = ApprovalBasis { content: [1; 32], ..before.clone() };
    let other_steps = ApprovalBasis { outline: [1; 32], ..after.clone() };

    assert_eq!(
        after.check(&digest),
        Err(vec![BasisDifference::Objects(vec![3]), BasisDifference::Deletable])
    );
    assert_eq!(other_manifest.check(&digest), Err(vec![BasisDifference::Content]));
    assert_eq!(other_steps.check(&digest), Err(vec![BasisDifference::Outline]));
}

#[test]
fn kept_objects_cannot_be_cut_off_a_digest() {
    let basis = basis(1, &[false, false]);
    let digest = basis.digest(|position| position == 0);
    let (digits, lengths) = digest.split_once('-').unwrap();

    assert_eq!((digits.len(), lengths), (64, "1"));
    assert!(basis.check(&parsed(digits)).is_err());
    assert!(basis.check(&parsed(&format!("{digits}-2"))).is_err());
}

#[test]
fn other_texts_are_no_digests() {
    let digits = "0".repeat(64);
    for text in ["", "abc", &digits[2..], &format!("{digits}00"), &format!("{digits}-"), "é-1"] {
        assert_eq!(ApprovalDigest::parse(text), None, "{text}");
    }
}
