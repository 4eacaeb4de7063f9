//! Converts between the contract's messages and the planner's own types. Finds all mistakes in a
//! request outside its design.

mod file_groups;
mod files_by_cluster;
mod fleet;
mod problems;
mod registry;
mod structured;

pub use file_groups::{design_of_groups, group_sources, narrow_design, with_files};
pub(crate) use files_by_cluster::FilesByCluster;
pub(crate) use fleet::fleet;
pub use fleet::on_clusters;
pub(crate) use problems::{problems, sentence};

use std::collections::HashSet;

use prost::Message;
use switchyard_proto::{derived, digest::PlanDigest, v1, v1::design::Source};
use switchyard_service::{
    dns_name, message,
    message::{
        UserMessage,
        options::{
            CLUSTERS, INCLUDE_DEPENDENCIES, ON_FAILURE, ONLY, PRUNE, REMOVE_DEPENDENCIES,
            ROLL_BACK_ON_CANCEL, ROLL_BACK_ON_FAILURE, RequestOption, TAKE_OVER,
            UPGRADE_DEPENDENCIES, WITH_DEPENDENCIES, WITH_DEPENDENTS,
        },
    },
};

use crate::{
    budget::{Budget, Spent},
    document::{Doubt, Limits, Node},
    files::{Handling, Joined, Origins},
    plan::{
        self, Operation, ParsedInput, Payload, Placement, Plan, PlanOptions, Selection, Step,
        Warning,
    },
    problem::{Problem, quoted, shortened},
    registry::{Chart, Form, Layers, Protocol},
    route::Route,
};

/// A mistake in a request outside its design.
#[derive(Debug)]
pub struct Mistake {
    /// The path of the field in the request.
    pub field: String,
    /// What is wrong and what to do.
    pub message: UserMessage,
}

/// Reason why a request is refused before planning.
#[derive(Debug)]
pub enum Unfit {
    /// The document is larger than the limit.
    TooLarge {
        /// Its size in bytes.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// Fields of the request are invalid.
    Mistakes(Vec<Mistake>),
    /// The structured design cannot be read as a document.
    Design(Box<Problem>),
}

/// A request in the planner's own types.
pub struct Intake {
    design: DesignInput,
    /// The service sets the variant, and narrows the clusters to those of one group.
    pub(crate) plan_options: PlanOptions,
    /// The files that positions refer to, once the request is planned.
    pub(crate) origins: Origins,
    include_dependencies: bool,
    options: v1::RunOptions,
    /// Whether the client wants the parts as bytes.
    encoded: bool,
    /// The request's registry entries, not yet checked.
    pub registry: Option<Form>,
}

enum DesignInput {
    Text(String),
    Tree(Node<'static>, Vec<Doubt>),
    Files(Vec<v1::File>),
}

impl Intake {
    /// Converts a request and fills in defaults: the operation, the namespace, the number of
    /// revisions. The step timeout stays absent, because its default depends on the route.
    ///
    /// [`plan`](Self::plan) must get the same budget.
    pub fn new(request: v1::PlanRequest, limits: Limits, budget: &Budget) -> Result<Self, Unfit> {
        let v1::PlanRequest {
            design,
            operation,
            dry_run,
            clusters,
            include_dependencies,
            registry,
            options,
            encoded,
            only,
            except,
            with_dependencies,
            with_dependents,
            placements,
            instance,
            name,
            strict,
            check_schemas,
            without_revisions,
            // The service handles these.
            problems_as_parts: _,
            refuse_unknown_fields: _,
            fleet: _,
            patches: _,
            images: _,
            chart_facts: _,
            assume_lookups_empty: _,
            // These have no effect.
            one_plan: _,
            refuse_ciphertext: _,
        } = request;
        let mut mistakes = Mistakes::default();
        let tests = operation == v1::Operation::Test as i32;
        let operation = match v1::Operation::try_from(operation) {
            Ok(v1::Operation::Unspecified | v1::Operation::Deploy | v1::Operation::Test) => {
                Operation::Deploy
            }
            Ok(v1::Operation::Undeploy) => Operation::Undeploy,
            Err(_) => {
                mistakes.add("operation", format!("unknown operation {operation}"));
                Operation::Deploy
            }
        };
        self::clusters(&clusters, &mut mistakes);
        let placements = self::placements(placements, &clusters, &mut mistakes);
        let selection = Selection { only, except, with_dependencies, with_dependents, placements };

        let source = design.and_then(|design| design.source);
        let has_no_files = source
            .as_ref()
            .is_none_or(|source| matches!(source, Source::Files(given) if given.files.is_empty()));
        let undeploys = operation == Operation::Undeploy;
        let is_by_name = has_no_files && !name.is_empty() && (undeploys || tests);

        let mut options = options.unwrap_or_default();
        if is_by_name && undeploys {
            remove_everything(&mut options);
        }
        if !undeploys && !tests && options.history_max == 0 && !without_revisions {
            options.history_max = switchyard_proto::DEFAULT_HISTORY;
        }
        let options = self::options(options, &mut mistakes);

        if !instance.is_empty() && !dns_name::is_label(&instance) {
            let name = quoted(&instance);
            mistakes.add(
                "instance",
                format!(
                    "{name} is not a valid name: use at most 63 lower-case letters, digits and `-`"
                ),
            );
        }
        check_name(&name, is_by_name, &mut mistakes);

        let registry = registry.map(|registry| registry::form(registry, &mut mistakes, budget));
        let design = match source {
            None if is_by_name => DesignInput::Files(Vec::new()),
            Some(Source::Files(v1::Files { files })) => {
                let bytes: usize = files.iter().map(|file| file.content.len()).sum();
                if bytes > limits.bytes {
                    return Err(Unfit::TooLarge { bytes, limit: limits.bytes });
                }
                self::files(&files, &name, &mut mistakes);
                DesignInput::Files(files)
            }
            // The service replaces `files_by_cluster` and `chart` with the files of one group.
            None | Some(Source::FilesByCluster(_) | Source::Chart(_)) => {
                mistakes.add(
                    "design",
                    "the design is missing; set `document`, `structured` or `files`",
                );
                return Err(Unfit::Mistakes(mistakes.0));
            }
            Some(Source::Document(text)) if text.len() > limits.bytes => {
                return Err(Unfit::TooLarge { bytes: text.len(), limit: limits.bytes });
            }
            Some(Source::Document(text)) => DesignInput::Text(text),
            Some(Source::Structured(structured)) => {
                let (node, doubts) =
                    structured::tree(structured, &limits).map_err(Unfit::Design)?;
                DesignInput::Tree(node, doubts)
            }
        };
        mistakes.finish()?;

        let plan_options = PlanOptions {
            operation,
            tests,
            dry_run,
            clusters,
            charts: include_dependencies || (undeploys && options.remove_dependencies),
            selection,
            default_namespace: options.default_namespace.clone(),
            instance,
            name,
            is_name_alone: has_no_files,
            strict,
            check_schemas,
            variant: None,
            limits,
        };
        Ok(Self {
            design,
            plan_options,
            origins: Origins::default(),
            include_dependencies,
            options,
            registry,
            encoded,
        })
    }

    /// Plans the request. Takes the design out, so it can be called only once.
    pub fn plan(&mut self, registries: Layers<'_>, budget: &Budget) -> Result<Plan, plan::Refusal> {
        let options = &self.plan_options;
        let mut joined;
        let input = match &mut self.design {
            DesignInput::Text(text) => ParsedInput::of_text(text, options, budget)?,
            DesignInput::Tree(node, doubts) => {
                let empty = Node::new(node.at, crate::document::Value::Null);
                ParsedInput::of_tree(std::mem::replace(node, empty), std::mem::take(doubts))
            }
            DesignInput::Files(files) => {
                joined = join(std::mem::take(files), options.limits, budget)?;
                ParsedInput::of_files(&mut joined, &options.limits, budget)?
            }
        };
        let planned = plan::plan_input(input, options, registries, budget, &mut self.origins)?;

        for chart in planned.steps.iter().filter_map(|step| step.chart.as_ref()) {
            // Each step has its own copy once it is a message, which is kept and sent.
            budget.spend(2 * chart.values.len())?;
        }
        Ok(planned)
    }

    /// Returns a warning for each option that is set but has no effect.
    fn without_effect(&self, partial: bool) -> Vec<v1::Warning> {
        let v1::RunOptions { upgrade_dependencies, remove_dependencies, .. } = self.options;
        let PlanOptions { operation, selection, .. } = &self.plan_options;
        let deploys_without = *operation == Operation::Deploy && !self.include_dependencies;
        let rolls_back = *operation == Operation::Undeploy
            && self.options.on_failure() == v1::OnFailure::RollBack;
        let on_cancel = self.options.roll_back_on_cancel
            && self.options.on_failure() != v1::OnFailure::RollBack;
        let prunes = partial && self.options.prune() == v1::Prune::Delete;
        let Selection { only, with_dependencies, with_dependents, .. } = selection;

        let without = |option: RequestOption, missing: RequestOption| {
            message!("{} has no effect without {}", option, missing)
        };
        let candidates = [
            (
                "with_dependencies",
                *with_dependencies && only.is_empty(),
                without(WITH_DEPENDENCIES, ONLY),
            ),
            (
                "with_dependents",
                *with_dependents && only.is_empty(),
                without(WITH_DEPENDENTS, ONLY),
            ),
            (
                "options.upgrade_dependencies",
                upgrade_dependencies && deploys_without,
                without(UPGRADE_DEPENDENCIES, INCLUDE_DEPENDENCIES),
            ),
            (
                "options.remove_dependencies",
                remove_dependencies && deploys_without,
                without(REMOVE_DEPENDENCIES, INCLUDE_DEPENDENCIES),
            ),
            (
                "options.on_failure",
                rolls_back,
                message!("{} has no effect: undeploying cannot be rolled back", ON_FAILURE),
            ),
            (
                "options.roll_back_on_cancel",
                on_cancel,
                without(ROLL_BACK_ON_CANCEL, ROLL_BACK_ON_FAILURE),
            ),
            (
                "options.prune",
                prunes,
                message!(
                    "{} has no effect: a plan for a part of a deployment removes nothing else",
                    PRUNE
                ),
            ),
        ];
        candidates
            .into_iter()
            .filter(|(_, is_idle, _)| *is_idle)
            .map(|(field, _, message)| v1::Warning {
                field: field.into(),
                code: v1::WarningCode::OptionWithoutEffect.as_str().into(),
                message: message.text,
                named_options: message.options,
                ..Default::default()
            })
            .collect()
    }

    /// Converts the plan to the contract's types.
    pub fn messages(self, plan: Plan) -> Messages {
        let Plan { design_id, design_name, design_version, set_aside, warnings, partial, steps } =
            plan;
        let operation = match self.plan_options.operation {
            Operation::Deploy if self.plan_options.tests => v1::Operation::Test,
            Operation::Deploy => v1::Operation::Deploy,
            Operation::Undeploy => v1::Operation::Undeploy,
        };
        let steps: Vec<_> =
            steps.into_iter().map(|step| self::step(step, &self.plan_options.clusters)).collect();
        let mut warnings: Vec<_> =
            warnings.into_iter().map(|warning| self::warning(warning, &self.origins)).collect();
        warnings.extend(self.without_effect(partial));
        let header = v1::PlanHeader {
            plan_id: String::new(),
            operation: operation.into(),
            dry_run: self.plan_options.dry_run,
            design: Some(v1::DesignRef {
                id: design_id,
                name: design_name,
                version: design_version,
            }),
            clusters: self.plan_options.clusters,
            include_dependencies: self.include_dependencies,
            options: Some(self.options),
            step_count: u32::try_from(steps.len())
                .expect("a document cannot hold that many components"),
            set_aside,
            warnings,
            traceparent: String::new(),
            partial,
            instance: self.plan_options.instance,
            clusters_differ: false,
            versions: Vec::new(),
            has_stages: false,
            lacks_chart_facts: false,
        };
        Messages { header, steps, encoded: self.encoded }
    }
}

fn join(files: Vec<v1::File>, limits: Limits, budget: &Budget) -> Result<Joined, Spent> {
    let mut joined = Joined::with_capacity(files.iter().map(|file| file.content.len() + 1).sum());
    for v1::File { name, content, keep, rendered, helm_release, deployed } in files {
        joined.handling = Handling {
            keeps: keep,
            is_rendered: rendered,
            is_of_helm_release: helm_release,
            is_deployed: deployed,
        };
        joined.add(&name, &content, limits.bytes, budget)?;
    }
    Ok(joined)
}

/// A plan in the contract's types that has no id yet.
pub struct Messages {
    pub(crate) header: v1::PlanHeader,
    pub(crate) steps: Vec<v1::PlanStep>,
    /// Whether the client wants the parts as bytes.
    pub(crate) encoded: bool,
}

impl Parts {
    /// Computes the plan ID.
    pub fn new(Messages { mut header, steps, encoded }: Messages, traceparent: String) -> Self {
        let mut digest = PlanDigest::new(&header);
        let mut largest =
            (header.encoded_len(), "the header with its clusters, drawings and warnings");
        for step in &steps {
            let bytes = digest.step(step);
            if bytes > largest.0 {
                largest = (bytes, step.component.as_ref().map_or("", |component| &component.name));
            }
        }
        let largest = Largest { bytes: largest.0, name: shortened(largest.1) };
        header.plan_id = digest.plan_id();
        header.traceparent = traceparent;
        Self { header, steps, largest, encoded }
    }
}

/// A plan in the contract's types.
pub struct Parts {
    /// The first part.
    pub header: v1::PlanHeader,
    /// The steps.
    pub steps: Vec<v1::PlanStep>,
    /// The largest part.
    pub largest: Largest,
    /// Whether the parts are sent as bytes.
    pub encoded: bool,
}

/// The largest part of a plan. A client that cannot receive it cannot receive the plan.
pub struct Largest {
    /// Its size in bytes.
    pub bytes: usize,
    /// The name of its component, or a description of the part if it is not a step.
    pub name: String,
}

/// Yields the parts in the order in which they are sent.
impl IntoIterator for Parts {
    type Item = v1::PlanResponse;
    type IntoIter = Box<dyn Iterator<Item = v1::PlanResponse> + Send>;

    fn into_iter(self) -> Self::IntoIter {
        use v1::plan_response::Part;
        let Self { header, steps, encoded, .. } = self;
        let trailer = v1::PlanTrailer {
            plan_id: header.plan_id.clone(),
            step_count: header.step_count,
            planner_version: switchyard_service::VERSION.into(),
        };
        let parts = std::iter::once(Part::Header(header))
            .chain(steps.into_iter().map(Part::Step))
            .chain(std::iter::once(Part::Trailer(trailer)));
        let sent = move |part| if encoded { self::encoded(part) } else { part };
        Box::new(
            parts
                .map(move |part| v1::PlanResponse { part: Some(sent(part)), ..Default::default() }),
        )
    }
}

/// Returns a part of a plan as bytes.
fn encoded(part: v1::plan_response::Part) -> v1::plan_response::Part {
    use v1::{PlanPartKind as Kind, plan_response::Part};
    let (kind, bytes) = match &part {
        Part::Header(header) => (Kind::Header, header.encode_to_vec()),
        Part::Step(step) => (Kind::Step, step.encode_to_vec()),
        Part::Trailer(trailer) => (Kind::Trailer, trailer.encode_to_vec()),
        Part::Encoded(_) | Part::Problem(_) => return part,
    };
    Part::Encoded(v1::EncodedPart { kind: kind.into(), bytes })
}

/// The mistakes in a request, in the order of its fields.
#[derive(Default)]
struct Mistakes(Vec<Mistake>);

impl Mistakes {
    /// Maximum number of mistakes reported. More would not be read, and would not fit into a
    /// status.
    const MOST: usize = 1_000;

    fn add(&mut self, field: impl Into<String>, message: impl Into<UserMessage>) {
        if self.0.len() == Self::MOST {
            return;
        }
        self.0.push(Mistake { field: field.into(), message: message.into() });
    }

    fn finish(self) -> Result<(), Unfit> {
        if self.0.is_empty() { Ok(()) } else { Err(Unfit::Mistakes(self.0)) }
    }
}

/// Maximum number of clusters of one plan.
pub(crate) const MOST_CLUSTERS: usize = 10_000;
/// Length of the longest cluster name in bytes.
const MOST_NAME: usize = 253;

/// Refuses a list of clusters that no plan could have.
pub(crate) fn check_clusters(selected: &[String]) -> Result<(), Unfit> {
    let mut mistakes = Mistakes::default();
    clusters(selected, &mut mistakes);
    mistakes.finish()
}

fn clusters(clusters: &[String], mistakes: &mut Mistakes) {
    if clusters.is_empty() {
        mistakes.add("clusters", "no cluster is selected; select at least one");
    }
    if clusters.len() > MOST_CLUSTERS {
        let message =
            format!("{} clusters are selected; the limit is {MOST_CLUSTERS}", clusters.len());
        return mistakes.add("clusters", message);
    }
    let mut seen = HashSet::new();
    for (index, cluster) in clusters.iter().enumerate() {
        if cluster.len() > MOST_NAME {
            let message =
                format!("the cluster name has {} bytes; the limit is {MOST_NAME}", cluster.len());
            mistakes.add(format!("clusters[{index}]"), message);
        } else if cluster.trim().is_empty() {
            mistakes.add(format!("clusters[{index}]"), "the cluster name is empty");
        } else if !seen.insert(cluster) {
            mistakes.add(
                format!("clusters[{index}]"),
                format!("cluster {} is selected twice", quoted(cluster)),
            );
        }
    }
}

fn files(files: &[v1::File], name: &str, mistakes: &mut Mistakes) {
    const MOST_PATH: usize = 1_024;
    if files.is_empty() && name.is_empty() {
        mistakes.add(
            "design.files",
            "there are no files; add some, or set `name` for a design without components",
        );
    }
    for (index, file) in
        files.iter().enumerate().filter(|(_, file)| !(1..=MOST_PATH).contains(&file.name.len()))
    {
        let message =
            format!("the file's name has {} bytes; it must have 1 to {MOST_PATH}", file.name.len());
        mistakes.add(format!("design.files.files[{index}].name"), message);
    }
}

fn placements(
    placements: Vec<v1::Placement>,
    all: &[String],
    mistakes: &mut Mistakes,
) -> Vec<Placement> {
    let all: HashSet<&String> =
        if placements.is_empty() { HashSet::new() } else { all.iter().collect() };
    let placements = placements.into_iter().enumerate().map(
        |(index, v1::Placement { components, clusters })| {
            let field = format!("placements[{index}]");
            if components.is_empty() {
                mistakes
                    .add(format!("{field}.components"), "no object is named; name at least one");
            }
            if clusters.is_empty() {
                mistakes.add(format!("{field}.clusters"), "no cluster is named; name at least one");
            }
            let mut seen = HashSet::new();
            for (index, cluster) in clusters.iter().enumerate() {
                let name = quoted(cluster);
                if !all.contains(cluster) {
                    mistakes.add(
                        format!("{field}.clusters[{index}]"),
                        message!("cluster {name} is not in {}", CLUSTERS),
                    );
                } else if !seen.insert(cluster) {
                    mistakes.add(
                        format!("{field}.clusters[{index}]"),
                        format!("cluster {name} is named twice"),
                    );
                }
            }
            Placement { components, clusters: clusters.into() }
        },
    );
    placements.collect()
}

/// A request that `is_by_name` may mean a Meshery design, whose name or id can be any text.
fn check_name(name: &str, is_by_name: bool, mistakes: &mut Mistakes) {
    let is_valid = if is_by_name {
        name.len() <= 1_024 && !name.contains(char::is_control)
    } else {
        name.is_empty() || (name.len() <= 63 && name.split('.').all(dns_name::is_label))
    };
    if is_valid {
        return;
    }

    let name = quoted(name);
    mistakes.add(
        "name",
        format!(
            "{name} is not a valid name: use at most 63 lower-case letters, digits, `-` and `.`, \
             with a letter or digit at both ends"
        ),
    );
}

/// Makes an undeploy without files delete its objects, all of which are left-overs to it, unless
/// the request asks only to report them.
fn remove_everything(options: &mut v1::RunOptions) {
    if options.prune == v1::Prune::Unspecified as i32 {
        options.set_prune(v1::Prune::Delete);
    }
    options.allow_prune_all |= options.prune() == v1::Prune::Delete;
}

fn options(mut options: v1::RunOptions, mistakes: &mut Mistakes) -> v1::RunOptions {
    if options.revertible && options.on_failure == v1::OnFailure::Unspecified as i32 {
        options.set_on_failure(v1::OnFailure::RollBack);
    }
    if options.revertible && options.on_failure() != v1::OnFailure::RollBack {
        let message = "needs ON_FAILURE_ROLL_BACK; leave `on_failure` out";
        mistakes.add("options.revertible", message);
    }

    if options.default_namespace.is_empty() {
        options.default_namespace = switchyard_proto::DEFAULT_NAMESPACE.into();
    } else if !dns_name::is_label(&options.default_namespace) {
        let message = format!(
            "{} is not a valid namespace: use at most 63 lower-case letters, digits and `-`",
            quoted(&options.default_namespace)
        );
        mistakes.add("options.default_namespace", message);
    }
    derived::fill_defaults(&mut options);
    for (option, value) in switchyard_proto::options::unknown_values(&options) {
        mistakes.add(format!("options.{option}"), format!("unknown value {value}"));
    }
    let managers = &options.take_over_managers;
    if managers.iter().any(String::is_empty) {
        mistakes.add("options.take_over_managers", "must not contain an empty name");
    } else if let Some(name) =
        managers.iter().find(|name| name.split('/').next() == Some("switchyard"))
    {
        let message = message!(
            "{} is the field manager of a deployment; add {} instead",
            quoted(name),
            TAKE_OVER
        );
        mistakes.add("options.take_over_managers", message);
    }
    options.wait_until_ready |= options.require_ready;
    for limit in switchyard_proto::options::exceeded_limits(&options) {
        mistakes.add(format!("options.{}", limit.option), limit.rule);
    }
    options
}

fn step(step: Step, clusters: &[String]) -> v1::PlanStep {
    let Step {
        id,
        name,
        kind,
        api_version,
        model,
        model_version,
        registrant,
        registrant_kind,
        depends_on,
        left_out,
        runs_after,
        wave,
        clusters: placed,
        route,
        payload: Payload(payload),
        chart,
        object,
    } = step;
    let clusters = placed.as_deref().unwrap_or(clusters).to_vec();
    let adapter = |clusters, declaration, host, port, protocol| {
        let protocol = match protocol {
            Protocol::Auto => v1::AdapterProtocol::Auto,
            Protocol::Provision => v1::AdapterProtocol::Provision,
            Protocol::ProcessOam => v1::AdapterProtocol::ProcessOam,
        };
        let protocol = protocol.into();
        v1::plan_step::Route::Adapter(v1::AdapterRoute {
            host,
            port,
            clusters,
            declaration,
            protocol,
        })
    };
    let route = match route {
        Route::Direct => {
            v1::plan_step::Route::Direct(v1::DirectRoute { clusters, manifest: payload })
        }
        Route::Adapter { host, port, protocol } => {
            adapter(clusters, payload, host, port.into(), protocol)
        }
        // The contract has no other way to express it.
        Route::Unusable { host, protocol, .. } => adapter(clusters, payload, host, 0, protocol),
    };
    let chart = chart.map(|Chart { url, version, namespace, values }| v1::Chart {
        url,
        version,
        namespace,
        values: values.to_string(),
    });
    let component = v1::Component {
        name,
        kind,
        api_version,
        model,
        model_version,
        registrant,
        registrant_kind,
    };
    let hook_events = match &route {
        v1::plan_step::Route::Direct(direct) => {
            switchyard_proto::hooks::event_names(&id, &direct.manifest)
        }
        v1::plan_step::Route::Adapter(_) => Vec::new(),
    };
    v1::PlanStep {
        hook_events,
        id,
        component: Some(component),
        depends_on,
        runs_after,
        wave,
        route: Some(route),
        chart,
        object,
        depends_on_left_out: left_out,
        variant: None,
    }
}

fn warning(warning: Warning, origins: &Origins) -> v1::Warning {
    let Warning { at, place, component, field, code, message } = warning;
    let file = if place.is_some() { origins.name(at).to_owned() } else { String::new() };
    let at = place.into_iter().map(problems::position).collect();
    v1::Warning {
        component_id: component,
        field,
        code: code.as_str().into(),
        message: message.text,
        named_options: message.options,
        at,
        file,
    }
}
