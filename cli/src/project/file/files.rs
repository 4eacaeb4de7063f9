//! Reads the files that a project names, each once.

use std::{
    collections::{BTreeSet, HashMap},
    path::{Path, PathBuf},
    rc::Rc,
    sync::Arc,
};

use switchyard_planner::chart::values::Argument;
use switchyard_planner::document::{At, Format, Node, form::ONE_DOCUMENT};
use switchyard_proto::v1::{File, Problem};

use super::{
    reader::ProjectReader,
    references::has_variable,
    variables::{ClusterVariables, Mistake, Variables},
};
use crate::{
    input::{
        chart::{Indexes, values},
        deployment_source::read_manifests,
        download::TlsOptions,
        error::ReadError,
        files, kustomize,
        listener::Listener,
        sops::{Sops, WithoutKey},
        source_map::SourceMap,
    },
    yaml,
};

const MOST_FINDINGS: usize = 20;

/// Notes a finding, unless it is known already or there are many.
fn add_once(findings: &mut Vec<Problem>, finding: Problem) {
    if findings.len() < MOST_FINDINGS && !findings.contains(&finding) {
        findings.push(finding);
    }
}

pub(crate) struct ProjectFiles<'a> {
    project: PathBuf,
    sops: Sops<'a>,
    /// The values that were encrypted in the project, its fleet and its variables. A deployment
    /// gets only the values that it uses.
    secret_values: BTreeSet<String>,
    manifests: HashMap<PathBuf, Rc<DecryptedInput<Vec<File>>>>,
    values: HashMap<PathBuf, Rc<DecryptedInput<Argument>>>,
    parsed: HashMap<File, Rc<[Node<'static>]>>,
    pub(super) indexes: Arc<Indexes>,
    /// What is valid in the files, but would deploy a wrong value.
    mistakes: Vec<Problem>,
    /// What is valid in the files, and may be meant.
    doubts: Vec<Problem>,
    listener: &'a dyn Listener,
}

pub(super) struct DecryptedInput<T> {
    pub(super) content: T,
    pub(super) secret_values: Vec<String>,
}

/// A file with one document.
pub(super) struct Document {
    pub(super) root: Node<'static>,
    pub(super) is_encrypted: bool,
    /// The document as it is stored, if `root` has placeholders for its encrypted values.
    pub(super) ciphertext: Option<serde_json::Value>,
}

impl<'a> ProjectFiles<'a> {
    pub(crate) fn new(project: &Path, without_key: WithoutKey, listener: &'a dyn Listener) -> Self {
        Self {
            project: project.to_owned(),
            sops: Sops::new(without_key, listener),
            secret_values: BTreeSet::new(),
            manifests: HashMap::new(),
            values: HashMap::new(),
            parsed: HashMap::new(),
            indexes: Arc::default(),
            mistakes: Vec::new(),
            doubts: Vec::new(),
            listener,
        }
    }

    pub(super) fn map(&self) -> &'a SourceMap {
        self.listener.source_map()
    }

    /// Returns a reader for values that are the same for all clusters.
    pub(super) fn reader<'r>(&self, variables: &'r Variables) -> ProjectReader<'r>
    where
        'a: 'r,
    {
        ProjectReader::new(self.map(), variables, ClusterVariables::None)
    }

    pub(super) fn listener(&self) -> &'a dyn Listener {
        self.listener
    }

    pub(super) fn doubt(&mut self, at: At, why: String) {
        let problem = self.map().problem("PROJECT_INVALID", at, why);
        add_once(&mut self.doubts, problem);
    }

    pub(super) fn refuse(&mut self, at: At, why: String) {
        let problem = self.map().problem("PROJECT_INVALID", at, why);
        add_once(&mut self.mistakes, problem);
    }

    /// Refuses each mistake, and leaves the list empty.
    pub(super) fn refuse_all(&mut self, mistakes: &mut Vec<Mistake>) {
        for Mistake { at, written, message } in mistakes.drain(..) {
            self.refuse(self.map().find(&written, at), message);
        }
    }

    pub(super) fn take_mistakes(&mut self) -> Vec<Problem> {
        std::mem::take(&mut self.mistakes)
    }

    pub(super) fn take_doubts(&mut self) -> Vec<Problem> {
        std::mem::take(&mut self.doubts)
    }

    pub(super) fn project(&self) -> &Path {
        &self.project
    }

    /// Returns the path for a name in the project's file.
    pub(super) fn path(&self, name: &Path) -> PathBuf {
        beside(&self.project, name)
    }

    /// Returns the project's own secret values that occur in a JSON text.
    pub(super) fn secret_values_in(&self, json: &[u8]) -> impl Iterator<Item = String> {
        self.secret_values.iter().filter(move |secret| occurs_in(secret, json)).cloned()
    }

    /// Returns the project's own secret values that have variables.
    pub(super) fn secret_values_with_variables(&self) -> Vec<String> {
        self.secret_values.iter().filter(|secret| has_variable(secret)).cloned().collect()
    }

    pub(super) fn add_secret_values(&mut self, values: Vec<String>) {
        self.secret_values.extend(values);
    }

    /// Returns the content of a file, decrypted if it is encrypted, or why it cannot be read.
    pub(super) async fn text(
        &mut self,
        path: &Path,
    ) -> Result<Result<String, ReadError>, ReadError> {
        let file = match files::one_file(path).await {
            Ok(file) => file,
            Err(error) => return Ok(Err(error)),
        };

        let content = self.sops.plain(&file.name, file.content).await?;
        self.secret_values.extend(self.sops.take_secret_values());
        Ok(String::from_utf8(content.into()).map_err(|_| ReadError::NotUtf8 { file: file.name }))
    }

    /// Reads the project or a fleet. `named_at` is where the project names the file.
    pub(super) async fn document(
        &mut self,
        path: &Path,
        named_at: Option<At>,
    ) -> Result<Document, ReadError> {
        let document = self.optional_document(path, named_at).await?;
        document.ok_or_else(|| ReadError::EmptyFile(path.to_owned()))
    }

    /// Does the same for a file that may be empty.
    pub(super) async fn optional_document(
        &mut self,
        path: &Path,
        named_at: Option<At>,
    ) -> Result<Option<Document>, ReadError> {
        let file =
            files::one_file(path).await.map_err(|error| self.at_its_name(error, named_at))?;
        let content = self.sops.plain(&file.name, file.content.clone()).await?;
        let is_encrypted = content != file.content;
        self.secret_values.extend(self.sops.take_secret_values());
        if !is_encrypted {
            self.listener.know_as_public(&String::from_utf8_lossy(&content));
        }
        let ciphertext = if self.sops.has_used_placeholders(&file.content) {
            yaml::documents(&file.content).pop()
        } else {
            None
        };

        let file = File { content, ..file };
        let mut documents = self.map().parse(&file, Format::Settings)?;
        if let Some(first) = documents.first()
            && path == self.project
            && first.get(&["apiVersion"]).and(first.get(&["metadata"])).is_some()
        {
            let why = "this is a Kubernetes manifest; give it to -f, or list it under `manifests` \
                       in a project";
            return Err(vec![self.map().problem("PROJECT_INVALID", first.at, why)].into());
        }
        if let Some(second) = documents.get(1) {
            return Err(vec![self.map().problem("PROJECT_INVALID", second.at, ONE_DOCUMENT)].into());
        }
        Ok(documents.pop().map(|root| Document { root, is_encrypted, ciphertext }))
    }

    /// Reads a file, a folder or a URL. With `is_kustomization`, and for a folder that has one,
    /// kustomize builds it.
    pub(super) async fn manifests(
        &mut self,
        path: &Path,
        is_kustomization: bool,
        named_at: At,
    ) -> Result<Rc<DecryptedInput<Vec<File>>>, ReadError> {
        if !self.manifests.contains_key(path) {
            let read = if is_kustomization || kustomize::is_kustomization(path) {
                // An environment's overlay may have nothing to deploy, as a chart may.
                let built = kustomize::build_or_nothing(path, &mut self.sops).await;
                built.map(|built| vec![built])
            } else {
                read_manifests(vec![path.to_owned()], &TlsOptions::default(), &mut self.sops).await
            };
            let mut content = read.map_err(|error| self.at_its_name(error, Some(named_at)))?;

            let project = self.project.canonicalize().ok();
            content.retain(|file| {
                project.is_none() || Path::new(&file.name).canonicalize().ok() != project
            });

            let secret_values = self.sops.take_secret_values();
            self.manifests
                .insert(path.to_owned(), Rc::new(DecryptedInput { content, secret_values }));
        }
        Ok(self.manifests[path].clone())
    }

    pub(super) async fn values(
        &mut self,
        path: &Path,
        named_at: At,
    ) -> Result<Rc<DecryptedInput<Argument>>, ReadError> {
        if !self.values.contains_key(path) {
            let read = values::read_file(path, &TlsOptions::default(), &mut self.sops).await;
            let content = read.map_err(|error| self.at_its_name(error, Some(named_at)))?;
            let secret_values = self.sops.take_secret_values();
            self.values.insert(path.to_owned(), Rc::new(DecryptedInput { content, secret_values }));
        }
        Ok(self.values[path].clone())
    }

    pub(super) fn parsed(
        &mut self,
        file: &File,
        format: Format,
    ) -> Result<Rc<[Node<'static>]>, ReadError> {
        if !self.parsed.contains_key(file) {
            let documents = self.map().parse(file, format)?;
            self.parsed.insert(file.clone(), documents.into());
        }
        Ok(self.parsed[file].clone())
    }

    /// Returns the documents of a manifest that is only looked at. The planner reports its
    /// problems.
    pub(super) fn parsed_if_valid(&mut self, file: &File) -> Rc<[Node<'static>]> {
        self.parsed(file, Format::Manifest).unwrap_or_default()
    }

    /// Turns a file that is missing into a problem of the line that names it.
    fn at_its_name(&self, error: ReadError, named_at: Option<At>) -> ReadError {
        match (&error, named_at) {
            (ReadError::Problems(_) | ReadError::Program { .. } | ReadError::System(_), _)
            | (_, None) => error,
            (_, Some(at)) => {
                vec![self.map().problem("PROJECT_INVALID", at, error.to_string())].into()
            }
        }
    }
}

/// Reports whether a JSON text contains a secret, escaped as in a JSON string.
fn occurs_in(secret: &str, json: &[u8]) -> bool {
    let quoted = switchyard_planner::document::to_json(&Node::string(At::START, secret));
    memchr::memmem::find(json, &quoted.as_bytes()[1..quoted.len() - 1]).is_some()
}

/// Returns the path for a name in a file. A URL stays as it is.
pub(super) fn beside(file: &Path, name: &Path) -> PathBuf {
    if name.to_string_lossy().contains("://") {
        return name.to_owned();
    }
    let path = file.parent().unwrap_or(Path::new("")).join(name);
    // A bare `-` would be taken for standard input.
    if path == Path::new("-") { Path::new(".").join(path) } else { path }
}
