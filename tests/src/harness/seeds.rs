//! The seeds of randomised tests. Some change with the commit, so that the gate tries new cases
//! over time, and yet gives the same verdict whenever it runs on one commit.

use std::{env, ops::Range, process::Command, sync::LazyLock, thread};

use crate::sandbox::report;

/// Seeds of commits are in this range: above all fixed ones, and short enough for names of objects.
const OF_COMMITS: Range<u64> = 100_000..1_000_000;

/// The tests that take their seeds from this module, each after the name of its test binary.
/// `cargo hunt` gives them fresh seeds.
pub const SEEDED_TESTS: &[(&str, &str)] = &[
    ("it", "approvals::whatever_others_do_a_run_changes_only_what_was_shown_or_nothing"),
    ("it", "charts::random_hooks::objects_and_the_order_of_hooks_are_those_of_helm"),
    ("it", "charts::random_upgrades::what_a_chart_sees_of_its_history_is_what_helm_shows_it"),
    ("it", "charts::secrets::planted_secrets_appear_in_no_output"),
    ("it", "charts::unchanged::helm_is_left_out_only_where_it_would_render_the_same"),
    (
        "it",
        "deletion::histories::nothing_is_deleted_that_must_stay_and_the_rest_goes_as_the_dry_run_says",
    ),
    ("it", "deletion::throttled::one_throttled_request_changes_no_result"),
    ("it", "deploy::histories::pods_keep_what_they_use_and_each_cluster_ends_as_the_summary_says"),
    (
        "it",
        "deploy::random_edits::object_equals_a_fresh_deployment_after_a_success_and_what_it_was_after_a_rollback",
    ),
    ("it", "deploy::random_faults::designs_and_faults_at_random_come_out_as_the_rules_say"),
    ("it", "projects::helmfile::values_order_and_needs_of_a_part_are_those_of_helmfile"),
    ("it", "projects::masking::no_output_has_an_encrypted_value_wherever_it_lands"),
    ("it", "rollbacks::other_writers::rollback_undoes_the_changes_of_its_run_and_no_others"),
    ("it", "rollouts::random_faults::rollout_that_goes_back_ends_as_without_kills"),
    ("it", "rollouts::random_faults::rollout_that_passes_ends_as_without_kills"),
    (
        "it",
        "skipped_writes::random_edits::rollbacks::run_that_is_rolled_back_leaves_every_object_as_it_was",
    ),
    ("it", "skipped_writes::random_edits::what_is_proven_the_api_server_would_not_change"),
    ("it", "store::random_faults::deployment_ends_as_if_it_had_not_been_disturbed"),
    ("it", "store::random_faults::rollback_ends_as_if_it_had_not_been_disturbed"),
    ("node", "operator::broken_operator_is_repaired_by_one_command_and_leaves_nothing_behind"),
];

/// The first seed of this commit. Without git, as in an archive of the source, it is a fixed one.
static OF_THIS_COMMIT: LazyLock<u64> = LazyLock::new(|| {
    let mut git = Command::new("git");
    git.args(["rev-parse", "HEAD"]).current_dir(env!("CARGO_MANIFEST_DIR"));

    let output = git.output().map(|output| output.stdout).unwrap_or_default();
    seed_of(&String::from_utf8_lossy(&output))
});

fn seed_of(commit: &str) -> u64 {
    let number = commit.get(..12).and_then(|digits| u64::from_str_radix(digits, 16).ok());
    OF_COMMITS.start + number.unwrap_or(0) % (OF_COMMITS.end - OF_COMMITS.start)
}

/// Returns the seeds to play, and prints them: `count` seeds of this commit and, with the long
/// tests, the `fixed` ones. Seeds that a variable chooses replace both.
pub fn seeds(count: u64, fixed: Range<u64>) -> Vec<u64> {
    let played = chosen().unwrap_or(*OF_THIS_COMMIT..*OF_THIS_COMMIT + count);
    let fixed = if has_fixed_seeds() { fixed } else { 0..0 };

    // The harness shows what a test prints only if it fails, and nothing if it hangs.
    let test = thread::current().name().unwrap_or("a test").to_owned();
    let is_listed = SEEDED_TESTS.iter().any(|(_, listed)| *listed == test);
    assert!(is_listed, "add {test} to SEEDED_TESTS, so that `cargo hunt` plays it");

    let also = if fixed.is_empty() { String::new() } else { format!(" and {fixed:?}") };
    report(&format!("{test} plays the seeds {played:?}{also}; SWITCHYARD_SEED repeats one"));

    played.chain(fixed).collect()
}

/// Like [`seeds`], for a test that plays only one.
pub fn seed() -> u64 {
    seeds(1, 0..0)[0]
}

/// Returns the first seed of this commit, whatever `SWITCHYARD_SEED` says.
pub fn seed_of_this_commit() -> u64 {
    *OF_THIS_COMMIT
}

/// Reports whether the fixed seeds are played. They are known to reach every situation of their
/// test, which a few others need not.
pub fn has_fixed_seeds() -> bool {
    cfg!(long) && chosen().is_none()
}

/// Returns the seeds in `SWITCHYARD_SEED`: a number, or a range such as `0..500`.
fn chosen() -> Option<Range<u64>> {
    let text = env::var("SWITCHYARD_SEED").ok()?;
    let seeds = parse(&text);
    Some(seeds.unwrap_or_else(|| {
        panic!("SWITCHYARD_SEED is `{text}`; set it to a number, or to a range such as 0..500")
    }))
}

fn parse(text: &str) -> Option<Range<u64>> {
    let Some((first, end)) = text.split_once("..") else {
        let seed: u64 = text.parse().ok()?;
        return Some(seed..seed.checked_add(1)?);
    };

    let seeds = first.parse().ok()?..end.parse().ok()?;
    if seeds.is_empty() { None } else { Some(seeds) }
}

#[test]
fn seed_changes_with_the_commit() {
    let seeds = ["9fe7bad0c1d2e3f4\n", "1489aae0c1d2e3f4\n", ""].map(seed_of);

    assert!(seeds.iter().all(|seed| OF_COMMITS.contains(seed)), "{seeds:?}");
    assert!(seeds[0] != seeds[1] && seeds[1] != seeds[2], "{seeds:?}");
}

#[test]
fn variable_chooses_at_least_one_seed() {
    assert_eq!(["7", "0..500"].map(parse), [Some(7..8), Some(0..500)]);
    assert_eq!(["", "5..5", "9..1", "1..", "seven"].map(parse), [const { None }; 5]);
}
