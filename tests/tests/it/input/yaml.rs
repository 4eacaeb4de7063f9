//! Compares what the planner reads and writes with Go's parsers.
//!
//! Kubernetes and Meshery read YAML with `sigs.k8s.io/yaml`. Thousands of documents, written,
//! generated and mutated, are read by it and by the planner's parsers: for JSON, for block style,
//! and for all of YAML. Each difference must be a decision in `docs/meshery/yaml.md`. Go must also
//! read the planner's output with the intended meaning.

mod differences;
mod documents;

use std::{
    fs,
    io::Write as _,
    path::Path,
    process::{Command, Stdio},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::Deserialize;
use serde_json::{Value, json};
use switchyard_planner::{
    document::{self, Limits, Node, Text, to_json},
    plan::{self, PlanOptions},
    problem::{Problem, ProblemCode},
    registry::{Layers, Registry},
};
use switchyard_tests::{
    harness::{random::Rng, repository},
    sandbox::{Tool, Toolbox},
};

use self::differences::{Met, ROWS};

/// Go's result for a document. Numbers are maps with one key, [`NUMBER`], and the text of the
/// number.
#[derive(Debug, Default, Deserialize)]
struct Judgement {
    yaml: Value,
    #[serde(default)]
    error: String,
    /// Whether a key is duplicated.
    #[serde(default)]
    repeats: bool,
    /// The result of yaml.v3, if there may be a merge key.
    merged: Option<Value>,
    /// Whether there is more after the first document.
    #[serde(default)]
    more: bool,
    #[serde(default)]
    is_json: bool,
    json: Value,
}

const NUMBER: &str = "$number";

/// Characters that are line breaks in YAML 1.1, and substitutes for them that are in no document.
const SEPARATORS: [(char, &str); 3] =
    [('\u{85}', "\u{e085}"), ('\u{2028}', "\u{e028}"), ('\u{2029}', "\u{e029}")];

async fn judged(documents: &[String]) -> Vec<Judgement> {
    let tools = Toolbox::get(&[Tool::YamlJudge]).await.unwrap();
    let mut child = Command::new(tools.path(Tool::YamlJudge).unwrap())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let encoded: Vec<_> = documents.iter().map(|document| STANDARD.encode(document)).collect();
    let input = serde_json::to_vec(&encoded).unwrap();
    let mut stdin = child.stdin.take().unwrap();
    let writer = std::thread::spawn(move || stdin.write_all(&input).unwrap());
    let output = child.wait_with_output().unwrap();
    writer.join().unwrap();
    let mut text = String::from_utf8(output.stdout).unwrap();
    for (separator, other) in SEPARATORS {
        text = text.replace(other, &separator.to_string());
    }
    let judgements: Vec<Judgement> = serde_json::from_str(&text).unwrap();
    assert_eq!(judgements.len(), documents.len());
    judgements
}

/// Returns the planner's value for a document, or its error.
fn ours(document: &str) -> Result<Value, Box<Problem>> {
    let (node, problems) = document::read(Text::new(document), &Limits::default());
    match (node, problems.into_iter().next()) {
        (_, Some(problem)) => Err(Box::new(problem)),
        (Some(node), None) => Ok(tree(&node)),
        (None, None) => panic!("neither a tree nor a problem"),
    }
}

fn tree(node: &Node<'_>) -> Value {
    match &node.value {
        document::Value::Number(number) => json!({NUMBER: number}),
        document::Value::List(list) => list.iter().map(tree).collect(),
        document::Value::Map(map) => {
            let entries = map.iter().map(|entry| (entry.key.to_string(), tree(&entry.node)));
            Value::Object(entries.collect())
        }
        _ => serde_json::from_str(&to_json(node)).unwrap(),
    }
}

/// Reports whether a document is a single scalar, which is never a design, however it is read.
fn is_scalar(value: &Value) -> bool {
    !value.is_array() && value.as_object().is_none_or(|map| map.contains_key(NUMBER))
}

/// Returns the difference, unless it is decided.
fn wrong(met: &mut Met, document: &str, way: &str, go: &Judgement) -> Option<String> {
    // Parsers for JSON read a JSON document as such.
    let theirs = match (go.is_json, go.error.is_empty()) {
        (true, _) => Some(&go.json),
        (false, true) => Some(&go.yaml),
        (false, false) => None,
    };
    match (ours(way), theirs.filter(|theirs| !is_scalar(theirs))) {
        (Ok(ours), Some(theirs)) => {
            let place = met.difference(&ours, theirs)?;
            (!met.otherwise(&ours, go)).then(|| format!("read differently at `{place}`"))
        }
        (Ok(ours), None) if is_scalar(&ours) => None,
        (Ok(_), None) if met.passed_over(go) || met.read(document, &go.error) => None,
        (Ok(_), None) => Some(format!("read by us alone; Go says {:?}", go.error)),
        (Err(_), None) => None,
        // The parser for JSON runs first, and its error is reported if both fail. Its document
        // comes a second time, as YAML.
        (Err(problem), Some(_)) if !go.is_json && problem.message.starts_with("not valid JSON") => {
            None
        }
        (Err(problem), Some(_)) if met.refused(document, &problem, go) => None,
        (Err(problem), Some(_)) => {
            Some(format!("refused by us alone: {} {}", problem.code.as_str(), problem.message.text))
        }
    }
}

/// Returns a document unchanged, and in a form that only the full YAML parser accepts.
fn ways(document: &str) -> Vec<String> {
    let mut ways = vec![document.to_owned()];
    let begins = |with: &str| document.trim_start().starts_with(with);
    if !begins("%") && !begins("\u{feff}") && !begins("---") {
        ways.push(format!("---\n{document}"));
    }
    ways
}

#[tokio::test]
async fn documents_mean_to_the_planner_what_they_mean_to_go() {
    let mut met = Met::default();
    let documents = documents::all();
    let asked: Vec<_> = documents.iter().map(|document| met.lines(document)).collect();
    let mut all_wrong = Vec::new();
    for (document, go) in documents.iter().zip(judged(&asked).await) {
        for way in ways(document) {
            all_wrong.extend(
                wrong(&mut met, document, &way, &go).map(|what| format!("{way:?}\n  {what}")),
            );
        }
    }
    let first = all_wrong.iter().take(40).cloned().collect::<Vec<_>>().join("\n");
    assert!(all_wrong.is_empty(), "{} of {} documents\n{first}", all_wrong.len(), documents.len());
    // Each decision must occur in some document.
    let never: Vec<_> = ROWS.iter().filter(|row| !met.0.contains(*row)).collect();
    assert!(never.is_empty(), "never met: {never:?}");
}

#[test]
fn every_decision_stands_in_the_documentation() {
    let text = repository::read("docs/meshery/yaml.md");
    // One more row is about limits, which no document here reaches.
    assert_eq!(
        text.lines().filter(|line| line.starts_with("| ")).count(),
        ROWS.len() + 2,
        "a row without a decision"
    );
    for row in ROWS {
        assert!(text.contains(&format!("| {row} |")), "{row}");
    }
}

/// Real designs. They contain secrets, so only file names and paths of fields are printed.
#[tokio::test]
#[ignore = "needs the public corpus, in the folder that SWITCHYARD_CORPUS names"]
async fn designs_from_the_field_mean_the_same_to_go() {
    let folder = Path::new(
        &std::env::var("SWITCHYARD_CORPUS")
            .expect("SWITCHYARD_CORPUS names the folder of the corpus"),
    )
    .join("designs");
    let entries = fs::read_dir(folder).unwrap();
    let paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    let (paths, documents): (Vec<_>, Vec<_>) = paths
        .into_iter()
        .filter_map(|path| Some((path.clone(), fs::read_to_string(path).ok()?)))
        .unzip();
    let mut met = Met::default();
    let asked: Vec<_> = documents.iter().map(|document| met.lines(document)).collect();
    let mut all_wrong = Vec::new();
    for ((path, document), go) in paths.iter().zip(&documents).zip(judged(&asked).await) {
        for way in ways(document) {
            all_wrong.extend(
                wrong(&mut met, document, &way, &go)
                    .map(|what| format!("{}: {what}", path.display())),
            );
        }
    }
    assert!(all_wrong.is_empty(), "{}", all_wrong.join("\n"));
}

#[tokio::test]
async fn json_is_the_same_to_every_reader() {
    let mut rng = Rng(0x00c0_ffee_0000_0001);
    let documents: Vec<String> =
        (0..500).map(|_| json!({"a": value(&mut rng, 4)}).to_string()).collect();
    let mut met = Met::default();
    for (document, go) in documents.iter().zip(judged(&documents).await) {
        assert!(go.is_json, "{document}");
        for way in ways(document) {
            let read = ours(&way).unwrap();
            assert_eq!(met.difference(&read, &go.json), None, "{way}");
            assert_eq!(met.difference(&read, &go.yaml), None, "{way}");
        }
    }
}

const TEXTS: &[&str] = &[
    "", "a", "yes", "1", "null", "a b", "a\nb", "\t", "\"", "\\", "é", "😀", "{", "# a", "a: b",
    "- a", "1e3", "~", "\u{a0}", "\r\n",
];

fn value(rng: &mut Rng, depth: usize) -> Value {
    match rng.below(if depth == 0 { 5 } else { 7 }) {
        0 => Value::Null,
        1 => json!(rng.below(2) == 0),
        2 => json!(rng.below(1_000_000)),
        3 => json!(rng.below(1_000) as f64 / 8.0),
        4 => json!(rng.one_of(TEXTS)),
        5 => (0..rng.below(4)).map(|_| value(rng, depth - 1)).collect(),
        _ => {
            let entries = (0..rng.below(4))
                .map(|number| (format!("k{number}{}", rng.one_of(TEXTS)), value(rng, depth - 1)));
            Value::Object(entries.collect::<Vec<_>>().into_iter().collect())
        }
    }
}

/// Characters that JSON and YAML treat differently, and some others.
const SPECIAL: &[char] = &[
    '\u{0}',
    '\u{1}',
    '\t',
    '\n',
    '\r',
    '\u{1f}',
    ' ',
    '"',
    '\\',
    '/',
    '\u{7e}',
    '\u{7f}',
    '\u{80}',
    '\u{85}',
    '\u{9b}',
    '\u{9f}',
    '\u{a0}',
    '\u{2028}',
    '\u{2029}',
    '\u{feff}',
    '\u{fffd}',
    '\u{fffe}',
    '\u{ffff}',
    '\u{1f600}',
    '\u{1fffe}',
];

/// Returns the longest key that an API server accepts, and the longest ones of escaped characters.
fn longest() -> [String; 3] {
    ["k".repeat(1_022), format!("{}kk", "\u{85}".repeat(170)), "\"".repeat(511)]
}

#[tokio::test]
async fn what_the_planner_writes_is_read_by_go_as_what_was_meant() {
    let mut rng = Rng(0x0bad_cafe_0000_0001);
    let text = |rng: &mut Rng| -> String {
        (0..rng.below(12))
            .map(|_| if rng.below(2) == 0 { *rng.one_of(SPECIAL) } else { 'x' })
            .collect()
    };
    let mut meant = Vec::new();
    for number in 0..500 {
        let mut data = json!({"long": "k".repeat(5_000)});
        for key in longest() {
            data[key] = json!("long");
        }
        for _ in 0..4 {
            let key = text(&mut rng);
            data[key] = json!(text(&mut rng));
        }
        meant.push((format!("c{number}"), data));
    }
    let plan = plan::plan(
        &design(&meant),
        &options(),
        Layers { request: None, own: &Registry::builtin() },
    )
    .unwrap();
    let manifests: Vec<String> = plan.steps.into_iter().map(|step| step.payload.0).collect();
    assert_eq!(manifests.len(), meant.len());
    for ((manifest, go), (name, data)) in manifests.iter().zip(judged(&manifests).await).zip(&meant)
    {
        assert_eq!(go.error, "", "{manifest}");
        assert_eq!(
            (&go.yaml["metadata"]["name"], &go.yaml["data"]),
            (&json!(name), data),
            "{manifest}"
        );
    }
}

#[tokio::test]
async fn keys_that_no_api_server_takes_are_refused() {
    for key in longest() {
        let longer = format!("{key}x");
        let meant = vec![("a".to_owned(), json!({&longer: "long"}))];
        let refused = plan::plan(
            &design(&meant),
            &options(),
            Layers { request: None, own: &Registry::builtin() },
        );
        let Err(plan::Refusal::Design { problems, .. }) = refused else {
            panic!("{} bytes are read", longer.len())
        };
        assert_eq!(
            problems.iter().map(|problem| problem.code).collect::<Vec<_>>(),
            [ProblemCode::LimitExceeded]
        );
        // In the planner's own notation.
        let written = serde_json::to_string(&longer).unwrap().replace('\u{85}', "\\u0085");
        let [go] = &judged(&[format!("{{{written}:1}}")]).await[..] else {
            panic!("one judgement")
        };
        assert!(!go.error.is_empty(), "Go reads {} bytes", written.len());
    }
}

fn design(data: &[(String, Value)]) -> String {
    let components: Vec<_> = data
        .iter()
        .map(|(name, data)| {
            json!({
                "displayName": name,
                "component": {"kind": "ConfigMap", "version": "v1"},
                "model": {"name": "kubernetes"},
                "configuration": {"data": data},
            })
        })
        .collect();
    json!({"name": "x", "components": components}).to_string()
}

fn options() -> PlanOptions {
    PlanOptions {
        clusters: vec!["east".into()],
        default_namespace: "default".into(),
        ..PlanOptions::default()
    }
}
