//! Rules per kind in CEL, in the shape of Flux's `healthCheckExprs`: the installation's own, and
//! those in `rules.yaml`.

mod error;

use std::{
    collections::HashMap,
    sync::{Arc, LazyLock, OnceLock},
};

use cel::{Context, Env, Program};
use serde::Deserialize;
use serde_json::Value;
use switchyard_proto::references;
use switchyard_service::file;
use wildmatch::WildMatch;

use self::error::{ExpressionError, FileError, RuleError};
use super::{ReadinessState, is_custom, status};
use crate::plan::kind::group;

/// Fields of an object that an expression can name.
const VARIABLES: [&str; 6] = ["apiVersion", "kind", "metadata", "spec", "status", "data"];
/// Names that CEL itself defines.
const TYPES: [&str; 10] =
    ["bool", "bytes", "double", "int", "list", "map", "null_type", "string", "type", "uint"];
/// Prefixes of the functions in CEL's libraries.
const NAMESPACES: [&str; 4] = ["lists", "math", "optional", "strings"];

/// The shipped rules, read when the first custom resource is waited for. Each expression is
/// compiled when it is first needed.
static SHIPPED: LazyLock<Vec<Rule>> =
    LazyLock::new(|| read(include_str!("rules.yaml")).expect("a test checks the shipped rules"));

static ENV: LazyLock<Arc<Env>> = LazyLock::new(|| {
    let mut env = Env::stdlib();
    for extension in [cel::extensions::strings, cel::extensions::lists, cel::extensions::math] {
        extension(&mut env).expect("the extensions declare different functions");
    }
    Arc::new(env)
});

/// The rules of an installation.
#[derive(Default)]
pub(crate) struct HealthRules {
    /// The installation's own rules, which take precedence over the shipped rules.
    own: Vec<Rule>,
    omits_shipped: bool,
}

/// Tells whether objects of a kind are ready.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Rule {
    /// Only the group counts. A `*` in the group matches any characters.
    api_version: String,
    /// Without a kind, the rule is for every kind of the group.
    kind: Option<String>,
    in_progress: Option<Expression>,
    failed: Option<Expression>,
    /// Only a shipped rule may omit this expression and leave the result to the conventions.
    current: Option<Expression>,
}

#[derive(Deserialize)]
#[serde(try_from = "Value")]
struct Expression {
    source: String,
    program: OnceLock<Result<Program, ExpressionError>>,
}

impl HealthRules {
    /// Reports whether these are the shipped rules and no others.
    pub(crate) fn are_default(&self) -> bool {
        self.own.is_empty() && !self.omits_shipped
    }

    /// Reads and checks the installation's own rules.
    pub(crate) fn parse(text: &str) -> Result<Self, FileError> {
        let own = read(text)?;
        for (at, rule) in own.iter().enumerate() {
            let duplicate = own[..at].iter().position(|other| {
                other.kind == rule.kind && group(&other.api_version) == group(&rule.api_version)
            });
            let checked = match duplicate {
                Some(first) => Err(RuleError::Duplicate { first: first + 1 }),
                None if rule.current.is_none() => Err(RuleError::NoCurrent),
                None => rule.check(),
            };
            checked.map_err(|error| FileError::Rule {
                number: at + 1,
                name: rule.name().to_owned(),
                error,
            })?;
        }
        Ok(Self { own, omits_shipped: false })
    }

    #[cfg(test)]
    pub(super) fn none() -> Self {
        Self { own: Vec::new(), omits_shipped: true }
    }

    /// Returns the rule for a kind. A rule that names the kind goes before a rule for its whole
    /// group.
    pub(super) fn find(&self, api_version: &str, kind: &str) -> Option<&Rule> {
        best(&self.own, api_version, kind).or_else(|| {
            if self.omits_shipped || !is_custom(api_version) {
                return None;
            }
            best(&SHIPPED, api_version, kind)
        })
    }
}

fn best<'a>(rules: &'a [Rule], api_version: &str, kind: &str) -> Option<&'a Rule> {
    find_exact(rules, api_version, Some(kind)).or_else(|| find_exact(rules, api_version, None))
}

/// Returns the first rule that matches the group and has exactly this `kind`. `None` finds a rule
/// for the whole group.
fn find_exact<'a>(rules: &'a [Rule], api_version: &str, kind: Option<&str>) -> Option<&'a Rule> {
    let mut rules = rules.iter().filter(|rule| rule.kind.as_deref() == kind);
    rules.find(|rule| WildMatch::new(group(&rule.api_version)).matches(group(api_version)))
}

/// Reads the lists of rules in all documents. A list may be the value of `healthCheckExprs`.
fn read(text: &str) -> Result<Vec<Rule>, FileError> {
    let documents = parse_documents(text)?;
    let lists = documents
        .iter()
        .map(|document| document.as_array().or(document["healthCheckExprs"].as_array()));
    let lists: Vec<&Vec<Value>> = lists.collect::<Option<_>>().ok_or(FileError::NotAList)?;
    if lists.is_empty() {
        return Err(FileError::NotAList);
    }

    let rules = lists.into_iter().flatten().enumerate().map(|(at, rule)| {
        Rule::deserialize(rule).map_err(|error| FileError::Fields { number: at + 1, error })
    });
    rules.collect()
}

/// Parses YAML. If an unquoted `!` may be the mistake, the error says so.
fn parse_documents(text: &str) -> Result<Vec<Value>, FileError> {
    let strict = serde_saphyr::options! { with_snippet: false, reject_unsupported_tags: true };
    file::documents(text, strict).map_err(|error| {
        let lenient = serde_saphyr::options! { with_snippet: false };
        let has_tag = file::documents::<Value>(text, lenient).is_ok();
        let has_negation = text.split(':').any(|value| value.trim_start().starts_with('!'));
        if has_tag || has_negation {
            FileError::UnquotedNegation(error)
        } else {
            FileError::Yaml(error)
        }
    })
}

/// Refuses a kind that no object has, since its rule would never apply.
fn check_kind(group: &str, kind: &str) -> Result<(), RuleError> {
    if !kind.starts_with(char::is_uppercase) {
        return Err(RuleError::LowerCaseKind);
    }
    if !kind.chars().all(|character| character.is_ascii_alphanumeric() || character == '-') {
        return Err(RuleError::MalformedKind);
    }

    let right_group =
        ["apps", "batch"].into_iter().find(|candidate| references::is_workload(candidate, kind));
    match right_group.filter(|right| *right != group && !group.contains(['.', '*'])) {
        Some(group) => Err(RuleError::WrongGroup { kind: kind.to_owned(), group }),
        None => Ok(()),
    }
}

impl Rule {
    fn name(&self) -> &str {
        self.kind.as_deref().unwrap_or(&self.api_version)
    }

    fn check(&self) -> Result<(), RuleError> {
        if !self.api_version.contains('/') && self.api_version != "v1" {
            return Err(RuleError::NoVersion { group: self.api_version.clone() });
        }
        if self.kind.as_deref() == Some("") {
            return Err(RuleError::EmptyKind);
        }
        if let Some(kind) = &self.kind {
            check_kind(group(&self.api_version), kind)?;
        }

        for (key, expression) in [
            ("inProgress", &self.in_progress),
            ("failed", &self.failed),
            ("current", &self.current),
        ] {
            expression
                .as_ref()
                .map_or(Ok(()), Expression::check)
                .map_err(|error| RuleError::Expression { key, error })?;
        }
        Ok(())
    }

    /// Reports whether the rule decides without the conventions.
    pub(super) fn is_complete(&self) -> bool {
        self.current.is_some()
    }

    pub(super) fn always_holds(&self) -> bool {
        self.in_progress.is_none()
            && self.failed.is_none()
            && self.current.as_ref().is_some_and(|expression| expression.source == "true")
    }

    /// Judges an object. `general` is the result without this rule, which often has the better
    /// explanation.
    pub(super) fn judge(&self, object: &Value, general: ReadinessState) -> ReadinessState {
        let mut context = Context::with_env(ENV.clone());
        for name in VARIABLES.into_iter().filter(|name| !object[*name].is_null()) {
            context.add_variable_from_value(name, convert(&object[name]));
        }

        // An expression that fails, as on a field that is not there yet, decides nothing.
        if let Some(expression) = &self.in_progress
            && expression.evaluate(&context) == Ok(true)
        {
            return ReadinessState::Progressing(self.explain(
                &general,
                "finds it in progress",
                expression,
            ));
        }
        if let Some(expression) = &self.failed
            && expression.evaluate(&context) == Ok(true)
        {
            return ReadinessState::Stalled(self.explain(&general, "finds it failed", expression));
        }

        let Some(current) = &self.current else { return general };
        match current.evaluate(&context) {
            Ok(true) => ReadinessState::Ready,
            _ if status::is_silent(object) => ReadinessState::Silent,
            Ok(false) => ReadinessState::Progressing(self.explain(&general, "is not met", current)),
            Err(error) => ReadinessState::Unclear(format!(
                "the health rule for {} cannot be evaluated: {error}",
                self.name()
            )),
        }
    }

    /// Returns why an object is not ready: the reason in the `general` result if it has one, or
    /// else the rule's `finding` and expression.
    fn explain(&self, general: &ReadinessState, finding: &str, expression: &Expression) -> String {
        match general {
            ReadinessState::Progressing(why) | ReadinessState::Stalled(why) => why.clone(),
            _ => format!("the health rule for {} {finding}: {}", self.name(), expression.source),
        }
    }
}

impl TryFrom<Value> for Expression {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        let source = match value {
            Value::String(source) => source.trim().to_owned(),
            Value::Bool(constant) => constant.to_string(),
            _ => return Err("an expression must be a string"),
        };
        Ok(Self { source, program: OnceLock::new() })
    }
}

impl Expression {
    fn program(&self) -> Result<&Program, ExpressionError> {
        self.program.get_or_init(|| self.compile()).as_ref().map_err(Clone::clone)
    }

    fn compile(&self) -> Result<Program, ExpressionError> {
        ENV.compile(&self.source).map_err(|errors| match errors.errors.first() {
            Some(error) => ExpressionError::Syntax {
                line: error.pos.0,
                column: error.pos.1,
                message: error.msg.clone(),
            },
            None => ExpressionError::NotCel,
        })
    }

    /// Finds the mistakes that would make the expression fail on every object. The library has no
    /// type checker.
    fn check(&self) -> Result<(), ExpressionError> {
        let program = self.program()?;
        let references = program.references();

        let compact: String = self.source.split_whitespace().collect();
        let mut variables = references.variables().into_iter().filter(|name| is_name(name));
        if let Some(name) = variables.find(|name| !is_predefined(name) && !is_bound(name, &compact))
        {
            return Err(ExpressionError::UnknownVariable {
                name: name.to_owned(),
                known: VARIABLES.join(", "),
            });
        }

        let mut functions = references.functions().into_iter().filter(|name| is_name(name));
        if let Some(name) = functions.find(|name| is_unknown_function(name)) {
            return Err(ExpressionError::UnknownFunction(name.to_owned()));
        }

        match program.execute(&Context::with_env(ENV.clone())) {
            Ok(cel::Value::Bool(_)) | Err(_) => Ok(()),
            Ok(_) => Err(ExpressionError::NotBoolean),
        }
    }

    fn evaluate(&self, context: &Context<'_, '_>) -> Result<bool, ExpressionError> {
        match self.program()?.execute(context)? {
            cel::Value::Bool(holds) => Ok(holds),
            _ => Err(ExpressionError::NotBoolean),
        }
    }
}

/// Reports whether a reference in a program begins with a letter, which an operator does not.
fn is_name(reference: &str) -> bool {
    reference.starts_with(|first: char| first.is_ascii_alphabetic())
}

fn is_predefined(name: &str) -> bool {
    VARIABLES.contains(&name) || TYPES.contains(&name) || NAMESPACES.contains(&name)
}

/// Reports whether a macro may bind the variable, as `all(c, …)` binds `c`. `compact` is the
/// expression without whitespace.
fn is_bound(name: &str, compact: &str) -> bool {
    ["(", ","].iter().any(|before| compact.contains(&format!("{before}{name},")))
}

fn is_unknown_function(name: &str) -> bool {
    !["or", "orValue"].contains(&name)
        && is_free(name)
        && NAMESPACES.iter().all(|namespace| is_free(&format!("{namespace}.{name}")))
}

/// Reports whether no function has this name. The library adds a function only in that case.
fn is_free(name: &str) -> bool {
    Context::with_env(ENV.clone()).add_function(name, || true).is_ok()
}

/// Converts JSON as Kubernetes does. The library's own conversion makes numbers unsigned, which
/// cannot be added to literals.
fn convert(value: &Value) -> cel::Value {
    match value {
        Value::Null => cel::Value::Null,
        Value::Bool(value) => cel::Value::Bool(*value),
        Value::Number(number) => number.as_i64().map_or_else(
            || cel::Value::Float(number.as_f64().unwrap_or_default()),
            cel::Value::Int,
        ),
        Value::String(text) => text.as_str().into(),
        Value::Array(items) => items.iter().map(convert).collect::<Vec<_>>().into(),
        Value::Object(fields) => fields
            .iter()
            .map(|(name, value)| (name.clone(), convert(value)))
            .collect::<HashMap<_, _>>()
            .into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shipped_rules_are_valid() {
        assert!(!SHIPPED.is_empty());
        for rule in SHIPPED.iter() {
            assert_eq!(rule.check(), Ok(()), "{}", rule.name());
        }
    }

    #[test]
    fn mistakes_in_rules_are_named() {
        let rule = |rest: &str| format!("- {{apiVersion: a.example/v1, kind: A, {rest}}}\n");
        for (text, wanted) in [
            ("[".to_owned(), "not valid YAML"),
            ("a: b".to_owned(), "expected a list of rules"),
            (rule("failed: 'false'"), "rule 1 (A): `current` is missing"),
            (rule("curent: 'true'"), "rule 1: unknown field `curent`"),
            (rule("current: 'status.a =='"), "rule 1 (A): `current`: line 1, column"),
            (rule("current: ''"), "rule 1 (A): `current`"),
            (rule("current: true, failed: 'self.status.a'"), "`failed`: unknown variable `self`"),
            (rule("current: 'status.a.beginsWith(\"b\")'"), "unknown function `beginsWith`"),
            (rule("current: '1 + 1'"), "not true or false"),
            (rule("current: true").repeat(2), "rule 2 (A): rule 1 is for the same kind"),
            (rule("current: true").replace("/v1", ""), "GROUP/VERSION"),
            (
                "- apiVersion: a.example/v1\n  current: true\n  inProgress: !has(status.a)".into(),
                "in quotes",
            ),
            (rule("current: !status.busy && status.up"), "in quotes"),
            (rule("current: true").replace("kind: A", "kind: deployment"), "with a capital letter"),
            (
                rule("current: true").replace("kind: A", "kind: A.a.example"),
                "its group belongs in `apiVersion`",
            ),
            (rule("current: true").replace("kind: A", "kind: 'A, B'"), "the name of one kind"),
            (
                "- {apiVersion: v1, kind: Deployment, current: true}".into(),
                "the apiVersion of Deployment is apps/v1",
            ),
        ] {
            let error = HealthRules::parse(&text)
                .err()
                .unwrap_or_else(|| panic!("{text} was accepted"))
                .to_string();
            assert!(error.contains(wanted), "{text}: {error}");
        }
    }

    #[test]
    fn usual_expressions_hold() {
        let object = serde_json::json!({
            "spec": {"size": 2},
            "status": {"up": 3, "phase": "Up", "all": [{"type": "A"}]},
        });
        for source in [
            "status.all.filter(e, e.type == 'A').all(e, has(e.type)) && size(status.all) == 1",
            "status.up == spec.size + 1 && string(status.up) == '3' && type(status.up) == int",
            "status.?missing.orValue('') == '' && status.?phase.hasValue()",
            "status.phase.lowerAscii() in ['up'] && status.phase.matches('^U') && \
             status.phase.startsWith('U')",
            "status.missing == 1 || status.all.exists_one(c, c.type.contains('A'))",
        ] {
            let text = format!(
                "healthCheckExprs: [{{apiVersion: a.example/v1, kind: A, current: \"{source}\"}}]"
            );
            let rules =
                HealthRules::parse(&text).unwrap_or_else(|error| panic!("{source}: {error}"));
            assert_eq!(
                rules.find("a.example/v2", "A").unwrap().judge(&object, ReadinessState::Silent),
                ReadinessState::Ready,
                "{source}"
            );
        }
    }
}
