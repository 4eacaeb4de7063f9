//! Decides whether the input is a Meshery design or Kubernetes manifests, and reads it.

use switchyard_proto::{
    MAX_STEPS,
    hooks::{Phase, Role},
};
use switchyard_service::{message, message::options::NAME};

use super::{PlanOptions, WarningCode, Warnings, findings::Rules, hook_annotations};
use crate::{
    budget::{Budget, Spent},
    design::{self, Design, foreign, manifests},
    document::{self, At, Doubt, Format, Limits, Node, Stream, Text},
    files::{Joined, Origins},
    problem::{Problem, ProblemCode, Problems, quoted, shortened},
};

/// The documents of a request as they were read.
pub(crate) struct ParsedInput<'t> {
    pub(super) content: InputContent<'t>,
    pub(super) problems: Problems,
    pub(super) doubts: Vec<Doubt>,
    pub(super) text: Option<Text<'t>>,
    pub(super) origins: Origins,
}

pub(super) enum InputContent<'t> {
    /// One document; `None` if it could not be read.
    Design(Option<Node<'t>>),
    Manifests(Vec<Node<'t>>),
}

/// Reports whether a file is the description that lies beside each design of Meshery's catalog. A
/// manifest of that name must not be skipped, or its objects would be pruned.
fn is_description(
    text: &str,
    file: &crate::files::Origin,
    limits: &Limits,
    budget: &Budget,
) -> Result<bool, Spent> {
    if !crate::archive::is_description(&file.name) {
        return Ok(false);
    }

    let mut stream = Stream { most_documents: Some(MAX_STEPS), ..Stream::default() };
    stream.read(text, file.range.clone(), foreign::is_manifest, limits, budget)?;
    Ok(!stream.documents.iter().any(foreign::is_manifest))
}

impl<'t> ParsedInput<'t> {
    /// Takes a tree that was not read from text.
    pub(crate) fn of_tree(node: Node<'t>, doubts: Vec<Doubt>) -> Self {
        let content = if foreign::is_manifest(&node) {
            InputContent::Manifests(vec![node])
        } else {
            InputContent::Design(Some(node))
        };
        Self {
            content,
            problems: Problems::default(),
            doubts,
            text: None,
            origins: Origins::default(),
        }
    }

    /// Reads a text that can only be a design.
    pub(super) fn of_design(
        text: &'t str,
        origins: Origins,
        limits: &Limits,
        budget: &Budget,
    ) -> Self {
        let text = Text::new(text);
        let (node, problems, doubt) = document::read_within(text, limits, budget);
        let problems = problems.into();
        let doubts = doubt.into_iter().collect();
        Self { content: InputContent::Design(node), problems, doubts, text: Some(text), origins }
    }

    /// Reads a text that is not from a file.
    pub(crate) fn of_text(
        text: &'t str,
        options: &PlanOptions,
        budget: &Budget,
    ) -> Result<Self, Spent> {
        let limits = &options.limits;
        if text.len() > limits.bytes {
            return Ok(Self::of_design(text, Origins::default(), limits, budget));
        }

        let before = budget.checkpoint();
        let mut stream = Stream::default();
        stream.read(text, 0..text.len(), foreign::is_manifest, limits, budget)?;

        let is_blank = stream.documents.is_empty() && stream.problems.is_empty();
        if stream.documents.iter().any(foreign::is_manifest)
            || (is_blank && !options.name.is_empty())
        {
            return Ok(Self::of_stream(stream, InputContent::Manifests, text, Origins::default()));
        }
        Ok(Self::design_in(stream, text, Origins::default(), before, limits, budget))
    }

    /// Reads files. They are a design if only one file has content, and that content is not a
    /// manifest.
    pub(crate) fn of_files(
        joined: &'t mut Joined,
        limits: &Limits,
        budget: &Budget,
    ) -> Result<Self, Spent> {
        let text = joined.text.as_str();
        let origins = std::mem::take(&mut joined.origins);
        let before = budget.checkpoint();
        let problems = std::mem::take(&mut joined.problems);
        let mut stream = Stream { problems, most_documents: Some(MAX_STEPS), ..Stream::default() };
        let are_decoded = stream.problems.is_empty();

        let mut filled = Vec::new();
        for file in origins.files() {
            let counts = (stream.documents.len(), stream.problems.count());
            if origins.files().len() > 1 && is_description(text, file, limits, budget)? {
                continue;
            }
            stream.format = if file.handling.is_rendered { Format::Helm } else { Format::Manifest };
            stream.read(text, file.range.clone(), foreign::is_manifest, limits, budget)?;
            if counts != (stream.documents.len(), stream.problems.count()) {
                filled.push(file);
            }
        }

        if are_decoded
            && let [file] = filled.as_slice()
            && !stream
                .documents
                .iter()
                .any(|node| foreign::is_manifest(node) || is_of_other_tool(node, &file.name))
        {
            let text = &text[file.range.clone()];
            let origins = Origins::one(file.name.clone());
            return Ok(Self::design_in(stream, text, origins, before, limits, budget));
        }

        Ok(Self::of_stream(stream, InputContent::Manifests, text, origins))
    }

    /// Takes the design from the documents of its text. A design is one document, so the text is
    /// read again if it was split.
    fn design_in(
        stream: Stream<'t>,
        text: &'t str,
        origins: Origins,
        before: crate::budget::BudgetCheckpoint,
        limits: &Limits,
        budget: &Budget,
    ) -> Self {
        if stream.is_whole && !(stream.documents.is_empty() && stream.problems.is_empty()) {
            return Self::of_stream(
                stream,
                |mut documents| InputContent::Design(documents.pop()),
                text,
                origins,
            );
        }

        drop(stream);
        budget.rewind(before);
        Self::of_design(text, origins, limits, budget)
    }

    fn of_stream(
        stream: Stream<'t>,
        content: fn(Vec<Node<'t>>) -> InputContent<'t>,
        text: &'t str,
        origins: Origins,
    ) -> Self {
        let Stream { documents, problems, doubts, .. } = stream;
        Self { content: content(documents), problems, doubts, text: Some(Text::new(text)), origins }
    }

    /// Returns the text of a design that Meshery has wrapped in a deploy request, a stored design,
    /// an upsert or a search result, and the id that stands beside it.
    pub(super) fn wrapped(&self) -> Option<(String, Option<OuterId>)> {
        let (InputContent::Design(Some(node)), Some(_)) = (&self.content, self.text) else {
            return None;
        };
        if node.has(&["components"]) || node.has(&["services"]) {
            return None;
        }

        let node = match foreign::search_results(node) {
            Some([only]) => only,
            _ => node,
        };
        let (keys, text) =
            foreign::WRAPPERS.iter().find_map(|keys| Some((keys, node.str_at(keys)?)))?;

        let beside = node.get(&keys[..keys.len() - 1])?;
        let id_under =
            |key: &str| beside.str_at(&[key]).filter(|id| !design::is_no_id(id)).map(str::to_owned);
        let of_request = id_under("patternId").or_else(|| id_under("pattern_id"));
        let id = of_request.map(OuterId::OfRequest).or_else(|| id_under("id").map(OuterId::Stored));
        (!text.is_empty()).then(|| (text.to_owned(), id))
    }
}

/// The id that stands beside a wrapped design.
pub(super) enum OuterId {
    /// That of a deploy request, which Meshery uses in place of the design's own.
    OfRequest(String),
    /// That of a stored design, which counts only if the design has none.
    Stored(String),
}

impl OuterId {
    /// Returns the id if it replaces the design's own.
    pub(super) fn in_place_of(&self, own: &str) -> Option<&str> {
        match self {
            Self::OfRequest(id) if id != own => Some(id),
            Self::Stored(id) if own.is_empty() => Some(id),
            Self::OfRequest(_) | Self::Stored(_) => None,
        }
    }
}

/// Reports whether a document belongs to another tool, and is not a design.
fn is_of_other_tool(node: &Node<'_>, file_name: &str) -> bool {
    !foreign::is_design(node) && foreign::of_other_tool(node, file_name).is_some()
}

/// Reads manifests as a design. Input without objects is refused, because its plan would prune
/// everything. There are two exceptions, in which that is meant: a request without any file, and a
/// chart whose values turn everything off.
pub(super) fn of_manifests<'t>(
    documents: Vec<Node<'t>>,
    mut reader: manifests::ManifestReader<'_, 't>,
    options: &PlanOptions,
    warnings: &mut Warnings,
) -> Result<Option<Design<'t>>, Spent> {
    let (design, manifests::LeftOut { hooks, repeated }) = reader.read(documents, &options.name)?;

    let deploys = options.deploys();
    let has_objects =
        design.components.manifests().iter().any(|object| match manifests::role(object) {
            Role::Hook(hook) if deploys => hook.events[0].phase() <= Phase::Post,
            _ => true,
        });

    if has_objects && options.name.is_empty() {
        let message = message!(
            "Kubernetes manifests need a name, by which their objects are found again; add {}",
            NAME
        );
        reader.problems.push(Problem::new(ProblemCode::DesignNameMissing, "", At::START, message));
        return Ok(None);
    }

    let is_rendered = reader.origins.files().iter().any(|file| file.handling.is_rendered);
    if !has_objects && !options.is_name_alone && !is_rendered && reader.problems.is_empty() {
        let reason = if hooks.is_empty() && design.components.left() == 0 {
            "the input has no objects, only comments, empty documents or empty lists"
        } else {
            "the input has no objects apart from hooks that a deployment does not run"
        };
        let message = format!("{reason}; check the files, or the command that wrote them");
        reader.problems.push(Problem::new(ProblemCode::NotADesign, "", At::START, message));
    }

    for object in repeated {
        warnings.add(|| {
            let message = format!(
                "{} {} is left out: an earlier file in a `crds` folder has another version of it, \
                 and the first one counts",
                shortened(&object.kind),
                quoted(&object.name),
            );
            object.warning(&["metadata", "name"][..], WarningCode::ComponentsIgnored, message)
        });
    }

    let rules = Rules::new(options, reader.origins);
    for hook in hooks {
        let mistakes = hook_annotations::mistakes(&hook);
        if !mistakes.is_empty() {
            for (severity, mistake) in mistakes {
                rules.report(severity, mistake, reader.problems, warnings);
            }
            continue;
        }

        let Role::LeftOut(key) = manifests::role(&hook) else { continue };
        warnings.add(|| {
            let message = format!(
                "{} {} is left out: its annotation `{key}` is {}, which names an event that \
                 never comes",
                shortened(&hook.kind),
                quoted(&hook.name),
                quoted(manifests::annotation(&hook, key).unwrap_or_default())
            );
            let path = hook.path(hook.layout().annotations).key(key);
            hook.warning_at(path, WarningCode::HookLeftOut, message)
        });
    }

    Ok(Some(design))
}
