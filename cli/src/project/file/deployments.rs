//! Reads which deployments a project has in an environment, and what each one needs.

use std::collections::HashMap;

use itertools::Itertools as _;
use switchyard_planner::document::{Map, Node, Value};
use switchyard_proto::v1::Problem;

use super::{
    Extent,
    declared::Declared,
    options,
    reader::{MappingField, ProjectReader, check_quotes, field},
    source, suggestion,
};
use crate::project::decide::order;

const KEYS: &[&str] = &["name", "needs", "environments", "enabled", "select", "patches", "images"];
const KEYS_OF_A_NEED: &[&str] = &["name", "until"];
const UNTIL: [(&str, Until); 2] = [("ready", Until::Ready), ("applied", Until::Applied)];
const MAX_DEPLOYMENTS: usize = 1_000;
/// The default is never the namespace of a context, which differs between the people who deploy a
/// project.
const DEFAULT_NAMESPACE: &str = "default";

/// How far a need has to get before its dependent starts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Until {
    Ready,
    Applied,
}

/// The names of the deployments that an environment does not have.
#[derive(Default)]
struct AbsentNames {
    elsewhere: Vec<String>,
    disabled: Vec<String>,
}

/// Checks the keys of the defaults and of all deployments, also of those that are for other
/// environments.
pub(super) fn check_all(reader: &mut ProjectReader<'_>, project: &Map<'static>) -> Option<()> {
    if let Some(defaults) = project.get("defaults") {
        reader.fields(defaults, "`defaults`", &[&options::keys()]);
    }

    let all = field(project, "deployments")?;
    let items = all.node.as_list().or_else(|| reader.wrong(all, "a list"))?;
    if !(1..=MAX_DEPLOYMENTS).contains(&items.len()) {
        let advice = "`switchyard undeploy` removes all deployments of a project";
        return reader.refuse(
            all.node.at,
            format!("`deployments` must have 1 to {MAX_DEPLOYMENTS} items; {advice}"),
        );
    }

    for item in items {
        check_quotes(reader, item);
        let problems_before = reader.problems.len();
        let keys = [KEYS, source::KEYS_OF_FILES, source::KEYS_OF_A_CHART, &options::keys()];
        let Some(fields) = reader.fields(item, "a deployment", &keys) else { continue };
        // A missing key is not reported beside an unknown one, which may be its misspelling.
        if reader.problems.len() > problems_before {
            continue;
        }
        if fields.get("name").is_none() {
            reader.report(item.at, "a deployment needs a `name`, like that of a Helm release");
        }
        source::check_keys(reader, &fields, item.at);
    }
    Some(())
}

/// Returns the deployments of an environment, each after its needs, and warnings about them.
pub(super) fn read(
    reader: &mut ProjectReader<'_>,
    project: &Map<'static>,
    environments: &Map<'static>,
    environment: &str,
    extent: Extent,
) -> Option<(Vec<Declared>, Vec<Problem>)> {
    let defaults = project.get("defaults").and_then(Node::as_map).cloned().unwrap_or_default();
    let all = project.get("deployments")?;

    let mut deployments = Vec::new();
    let mut absent = AbsentNames::default();
    for written in all.as_list()?.iter().filter_map(Node::as_map) {
        let names = if !is_in(reader, written, environments, environment) {
            &mut absent.elsewhere
        } else if !is_enabled(reader, written, extent) {
            &mut absent.disabled
        } else {
            deployments.extend(declared(reader, written, &defaults));
            continue;
        };

        // Its name may have a variable that is set only where it is deployed.
        let name = reader.scope.substitute(written.get("name")?);
        names.extend(name.as_ref().and_then(Node::as_str).map(str::to_owned));
        reader.scope.mistakes.clear();
    }

    // Otherwise a need would be blamed for a mistake in a name.
    if !reader.problems.is_empty() {
        return None;
    }
    if deployments.is_empty() {
        return reader.refuse(
            all.at,
            format!(
                "no deployment is for the environment {environment}; check their `environments` \
                 and `enabled`"
            ),
        );
    }

    let mut warnings = link(reader, &mut deployments, &absent, environment);
    let deployments = in_order(reader, deployments)?;
    warnings.extend(deployments.iter().filter_map(|declared| ignored_wait(reader, declared)));
    Some((deployments, warnings))
}

/// A command that needs only the names may lack the variable of the switch. It then counts as on,
/// so that an undeploy leaves nothing behind.
fn is_enabled(reader: &mut ProjectReader<'_>, written: &Map<'static>, extent: Extent) -> bool {
    let Some(field) = field(written, "enabled") else { return true };
    let problems_before = reader.problems.len();
    let is_enabled = reader.flag(field);
    if extent != Extent::All {
        reader.problems.truncate(problems_before);
    }
    is_enabled.unwrap_or(true)
}

/// Returns a warning if a deployment has `wait: false`, and is waited for all the same.
fn ignored_wait(reader: &ProjectReader<'_>, declared: &Declared) -> Option<Problem> {
    let wait = declared.own.get("wait")?;
    if !declared.is_needed_ready || wait.value != Value::Bool(false) {
        return None;
    }

    let name = &declared.name;
    let why = format!(
        "`wait: false` has no effect, since another deployment needs {name}; write `needs: \
         [{{name: {name}, until: applied}}]` there to start before it is ready"
    );
    Some(reader.map.problem("", wait.at, why))
}

fn is_in(
    reader: &mut ProjectReader<'_>,
    written: &Map<'static>,
    environments: &Map<'static>,
    environment: &str,
) -> bool {
    let Some(field) = field(written, "environments") else { return true };
    let names = reader.texts(Some(field));
    for (name, at) in names.iter().filter(|(name, _)| environments.get(name).is_none()) {
        let advice = suggestion(name, environments.iter().map(|entry| &*entry.key));
        let advice = advice.unwrap_or_else(|| "add it to the project's `environments`".into());
        reader.report(*at, format!("there is no environment {name}; {advice}"));
    }
    names.iter().any(|(name, _)| name == environment)
}

fn declared(
    reader: &mut ProjectReader<'_>,
    own: &Map<'static>,
    defaults: &Map<'static>,
) -> Option<Declared> {
    let mut fields = defaults.clone();
    for entry in own.iter() {
        fields.set(entry.key.clone(), entry.node.clone());
    }

    let name_field = field(own, "name")?;
    let ((name, namespace, select), place_trace) = reader.traced(|reader| {
        let name = name(reader, name_field, "-.");
        let namespace = match field(&fields, "namespace") {
            Some(field) => self::name(reader, field, "-"),
            None => Some(DEFAULT_NAMESPACE.to_owned()),
        };
        (name, namespace, own.get("select").and_then(|select| reader.resolve(select)))
    });
    let at = own.get("name")?.at;

    Some(Declared {
        name: name?,
        namespace: namespace?,
        needs: Vec::new(),
        ready_needs: Vec::new(),
        is_needed_ready: false,
        is_needed_applied: false,
        place_trace,
        depth: 0,
        at,
        select,
        own: own.clone(),
        fields,
    })
}

/// Reads a name as Kubernetes has them, in which `signs` may stand between letters and digits.
fn name(reader: &mut ProjectReader<'_>, field: MappingField<'_>, signs: &str) -> Option<String> {
    let name = reader.text(field)?;
    let is_valid = name.chars().all(|c| is_plain(c) || signs.contains(c))
        && name.starts_with(is_plain)
        && name.ends_with(is_plain);
    if is_valid && name.len() <= 63 {
        return Some(name);
    }

    let rule = format!("up to 63 lower-case letters and digits, with `{signs}` between them");
    reader.refuse(field.node.at, format!("`{}` is `{name}`; it can have {rule}", field.key))
}

fn is_plain(c: char) -> bool {
    c.is_ascii_lowercase() || c.is_ascii_digit()
}

/// Finds the needs by their names. Returns a warning for each one that is only in other
/// environments.
fn link(
    reader: &mut ProjectReader<'_>,
    deployments: &mut [Declared],
    absent: &AbsentNames,
    environment: &str,
) -> Vec<Problem> {
    let mut positions = HashMap::new();
    for (position, declared) in deployments.iter().enumerate() {
        let first = *positions.entry(declared.name.clone()).or_insert(position);
        if first != position {
            let advice = "rename one, or give them different `environments`";
            let why = format!(
                "environment {environment} has two deployments with the name {}; {advice}",
                declared.name
            );
            let mut problem = reader.map.problem("PROJECT_INVALID", declared.at, why);
            reader.map.add_position(&mut problem, deployments[first].at);
            reader.add(problem);
        }
    }

    let mut warnings = Vec::new();
    for declared in deployments {
        for item in reader.items(field(&declared.own, "needs")) {
            let Some((name, until)) = need(reader, &item) else { continue };
            let at = item.at;
            if let Some(&need) = positions.get(&name) {
                declared.needs.push(need);
                if until == Until::Ready {
                    declared.ready_needs.push(need);
                }
            } else if absent.disabled.contains(&name) {
                continue;
            } else if absent.elsewhere.contains(&name) {
                let why = format!(
                    "{name} is not in environment {environment}, so {} does not wait for it there",
                    declared.name
                );
                warnings.push(reader.map.problem("", at, why));
            } else {
                let advice = suggestion(&name, positions.keys().map(String::as_str));
                let advice = advice
                    .unwrap_or_else(|| "write the `name` of a deployment in this file".into());
                let why = format!(
                    "{} needs {name}, and there is no such deployment; {advice}",
                    declared.name
                );
                reader.add(reader.map.problem("UNKNOWN_DEPENDENCY", at, why));
            }
        }
        declared.needs.sort_unstable();
        declared.needs.dedup();
    }
    warnings
}

/// Reads an item of `needs`, whose variables have been replaced.
fn need(reader: &mut ProjectReader<'_>, item: &Node<'static>) -> Option<(String, Until)> {
    if item.as_map().is_none() {
        let name = reader.plain_text(MappingField { key: "needs", node: item })?;
        return Some((name, Until::Ready));
    }

    let fields = reader.fields(item, "a need", &[KEYS_OF_A_NEED])?;
    let until = match field(&fields, "until") {
        Some(field) => reader.choice(field, &UNTIL)?,
        None => Until::Ready,
    };
    match field(&fields, "name") {
        Some(field) => Some((reader.plain_text(field)?, until)),
        None => {
            reader.refuse(item.at, "a need must have a `name`, as in {name: db, until: applied}")
        }
    }
}

fn in_order(reader: &mut ProjectReader<'_>, deployments: Vec<Declared>) -> Option<Vec<Declared>> {
    let needs: Vec<_> = deployments.iter().map(|declared| declared.needs.clone()).collect();
    let order = match order::sorted(&needs) {
        Ok(order) => order,
        Err(cycle) => {
            let names = cycle
                .iter()
                .chain(cycle.first())
                .map(|&position| &deployments[position].name)
                .join(" needs ");
            let why = format!("the needs form a cycle: {names}; remove one of them");
            reader.add(reader.map.problem(
                "DEPENDENCY_CYCLE",
                deployments[cycle[0]].own.get("needs")?.at,
                why,
            ));
            return None;
        }
    };

    let places: HashMap<_, _> =
        order.iter().enumerate().map(|(place, &position)| (position, place)).collect();
    let placed =
        deployments.into_iter().enumerate().sorted_by_key(|(position, _)| places[position]);

    let mut sorted = Vec::<Declared>::new();
    for (_, mut declared) in placed {
        declared.ready_needs.iter_mut().for_each(|need| *need = places[need]);
        for need in &mut declared.needs {
            *need = places[need];
            if declared.ready_needs.contains(need) {
                sorted[*need].is_needed_ready = true;
            } else {
                sorted[*need].is_needed_applied = true;
            }
            declared.depth = declared.depth.max(sorted[*need].depth + 1);
        }
        sorted.push(declared);
    }
    Some(sorted)
}
