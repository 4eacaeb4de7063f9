//! A team's repository, and the random commits that change it.

use serde_json::{Value, json};
use switchyard_tests::harness::{
    objects::{CRD, PVC, text},
    random::Rng,
};

use super::{
    DECLARED, HOME, NEXT_DOOR, TAG,
    checkout::{Deployment, password_of},
    objects::{self, KEEP_ANNOTATIONS},
    themes::{Theme, Themes},
};

/// The hook events that one Job can have.
const HOOK_EVENTS: [&str; 5] = [
    "pre-install,pre-upgrade",
    "post-install,post-upgrade",
    "pre-install",
    "pre-delete",
    "pre-rollback,pre-upgrade",
];

pub(super) struct Repository {
    themes: Themes,
    /// The deployments of each commit, oldest first.
    commits: Vec<Vec<Deployment>>,
    /// The last number that was used for a version, a password or a name.
    counter: u32,
}

impl Repository {
    /// Creates a repository with one commit. Its numbers start at `counter`, so that the passwords
    /// of two repositories differ.
    pub(super) fn new(rng: &mut Rng, themes: &Themes, size: usize, counter: u32) -> Self {
        let mut repository = Self { themes: themes.clone(), commits: Vec::new(), counter };
        let mut deployments = Vec::new();

        for name in ["shop", "cart"].into_iter().take(size) {
            repository.add_deployment(rng, &mut deployments, name);
        }
        if themes.has(Theme::SharedDeployment) && rng.percent(50) {
            repository.add_shared_deployment(rng, &mut deployments);
        }

        repository.store(deployments);
        repository
    }

    pub(super) fn latest(&self) -> &[Deployment] {
        self.commits.last().map_or(&[], Vec::as_slice)
    }

    pub(super) fn any_commit(&self, rng: &mut Rng) -> &[Deployment] {
        rng.one_of(&self.commits).as_slice()
    }

    /// Adds a commit with one to three changes.
    pub(super) fn commit(&mut self, rng: &mut Rng) {
        let mut deployments = self.latest().to_vec();
        for _ in 0..=rng.below(3) {
            if self.themes.has(Theme::Reorganisation) && rng.percent(35) {
                self.reorganise(rng, &mut deployments);
            } else {
                self.change_objects(rng, &mut deployments);
            }
        }
        self.store(deployments);
    }

    fn store(&mut self, mut deployments: Vec<Deployment>) {
        if self.themes.has(Theme::RepeatedPassword) {
            deployments.iter_mut().for_each(repeat_password);
        }
        self.commits.push(deployments);
    }

    fn next_number(&mut self) -> u32 {
        self.counter += 1;
        self.counter
    }

    fn add_deployment(&mut self, rng: &mut Rng, deployments: &mut Vec<Deployment>, name: &str) {
        let index = deployments.len();
        // This object stays for ever, so that the deployment's files are never empty.
        let anchor = objects::config_map(&format!("{name}-info"));
        let name = format!("{TAG}-{name}");
        deployments.push(Deployment { name, shared_in: None, objects: vec![anchor] });

        if index == 0 && self.themes.has(Theme::DeclaredNamespace) {
            deployments[0].objects.push(objects::namespace(DECLARED));
        }
        if index == 0 && self.themes.has(Theme::Adapter) {
            deployments[0].objects.push(objects::config_map(objects::ADAPTER_OBJECT));
        }
        for _ in 0..2 + rng.below(3) {
            self.add_object(rng, deployments, index);
        }
    }

    fn add_shared_deployment(&mut self, rng: &mut Rng, deployments: &mut Vec<Deployment>) {
        if deployments.iter().any(|deployment| deployment.shared_in.is_some()) {
            return;
        }

        let name = format!("common{}", self.next_number());
        self.add_deployment(rng, deployments, &name);
        if let Some(added) = deployments.last_mut() {
            added.shared_in = Some(HOME.to_owned());
        }
    }

    /// Adds an object to one deployment, unless the repository has one with its kind and name.
    fn add_object(&mut self, rng: &mut Rng, deployments: &mut [Deployment], index: usize) {
        let mut object = self.draw_object(rng);
        let mut existing = deployments.iter().flat_map(|deployment| &deployment.objects);
        if existing.any(|other| is_namesake(other, &object)) {
            return;
        }

        if objects::is_workload(&object) {
            mount_any(rng, &mut object, deployments);
        }
        if self.themes.has(Theme::Keep) && !objects::is_hook(&object) && rng.percent(25) {
            let (key, value) = rng.one_of(&KEEP_ANNOTATIONS);
            object["metadata"]["annotations"][*key] = json!(value);
        }
        if index == 0 && self.themes.has(Theme::DeclaredNamespace) && rng.percent(60) {
            object = objects::placed(&object, DECLARED);
        }
        if self.themes.has(Theme::TwoNamespaces) && rng.percent(50) {
            object = objects::placed(&object, NEXT_DOOR);
        }

        deployments[index].objects.push(object);
    }

    fn draw_object(&mut self, rng: &mut Rng) -> Value {
        let mut kinds = vec!["ConfigMap", "Secret", "Deployment", "Deployment", "Service"];
        for (theme, kind) in [
            (Theme::Volumes, PVC),
            (Theme::StatefulSets, "StatefulSet"),
            (Theme::Hooks, "Job"),
            (Theme::Operator, "Widget"),
            (Theme::Crd, CRD),
        ] {
            if self.themes.has(theme) {
                kinds.extend([kind; 3]);
            }
        }

        let policies = ["Retain", "Delete", "Delete"];
        match *rng.one_of(&kinds) {
            "ConfigMap" => objects::config_map(word(rng, &["settings", "flags"])),
            "Secret" => self.draw_secret(rng, "login"),
            "Deployment" => objects::deployment(word(rng, &["web", "api"])),
            "Service" => objects::service("web"),
            PVC => objects::volume_claim(word(rng, &["data", "cache"])),
            "StatefulSet" => {
                objects::stateful_set("db", word(rng, &policies), word(rng, &policies))
            }
            "Job" => objects::hook(word(rng, &["migrate", "notify"]), word(rng, &HOOK_EVENTS)),
            "Widget" => objects::widget("queue", "token", rng.percent(40)),
            _ => objects::gadget_crd(&["size", "backup"]),
        }
    }

    fn draw_secret(&mut self, rng: &mut Rng, name: &str) -> Value {
        let number = self.next_number();
        match rng.below(4) {
            0 => objects::secret(name, &objects::password(number, true)),
            1 if !self.themes.has(Theme::RepeatedPassword) => {
                objects::secret_file(name, &objects::password(number, false))
            }
            _ => objects::secret(name, &objects::password(number, false)),
        }
    }

    fn change_objects(&mut self, rng: &mut Rng, deployments: &mut [Deployment]) {
        let index = rng.below(deployments.len());
        let position = rng.below(deployments[index].objects.len());
        let mut object = deployments[index].objects[position].clone();

        match rng.below(10) {
            0 | 1 => return self.add_object(rng, deployments, index),
            2..=4 if position > 0 => {
                deployments[index].objects.remove(position);
                return;
            }
            5 if objects::is_workload(&object) => mount_any(rng, &mut object, deployments),
            6 | 7 if objects::kind(&object) == "Deployment" => {
                let mut renamed = objects::deployment(&format!("app{}", self.next_number()));
                if let Some(namespace) = object["metadata"]["namespace"].as_str() {
                    renamed = objects::placed(&renamed, namespace);
                }
                object = renamed;
            }
            _ => self.update(rng, &mut object),
        }
        deployments[index].objects[position] = object;
    }

    /// Gives an object its next version.
    fn update(&mut self, rng: &mut Rng, object: &mut Value) {
        let version = json!(self.next_number().to_string());
        match objects::kind(object) {
            "ConfigMap" => object["data"]["version"] = version,
            "Secret" => object["stringData"] = self.draw_secret(rng, "")["stringData"].take(),
            "Widget" => object["spec"]["version"] = version,
            PVC if rng.percent(50) => {
                object["spec"]["resources"]["requests"]["storage"] = json!("2Gi");
            }
            "StatefulSet" if rng.percent(70) => {
                let replicas = &mut object["spec"]["replicas"];
                *replicas = json!(if *replicas == 1 { 2 } else { 1 });
            }
            // This field is immutable.
            "StatefulSet" => object["spec"]["serviceName"] = json!(format!("db{}", text(&version))),
            "Deployment" | "Job" => {
                objects::container(object)["env"] = json!([{"name": "VERSION", "value": version}]);
            }
            CRD => {
                let fields: &[&str] = if rng.percent(70) { &["size"] } else { &["size", "backup"] };
                object["spec"] = objects::gadget_crd(fields)["spec"].take();
            }
            _ => object["metadata"]["labels"]["version"] = version,
        }
    }

    /// Renames, adds or removes a deployment, or moves an object to another deployment.
    fn reorganise(&mut self, rng: &mut Rng, deployments: &mut Vec<Deployment>) {
        let index = rng.below(deployments.len());
        let name = format!("team{}", self.next_number());

        match rng.below(6) {
            0 => deployments[index].name = format!("{TAG}-{name}"),
            1 if index > 0 => {
                deployments.remove(index);
            }
            2 if deployments.len() < 3 => self.add_deployment(rng, deployments, &name),
            3 if self.themes.has(Theme::SharedDeployment) => {
                self.add_shared_deployment(rng, deployments);
            }
            _ if deployments[index].objects.len() > 1 => {
                let position = 1 + rng.below(deployments[index].objects.len() - 1);
                let moved = deployments[index].objects.remove(position);
                let next = (index + 1) % deployments.len();
                deployments[next].objects.push(moved);
            }
            _ => {}
        }
    }
}

fn word(rng: &mut Rng, words: &[&'static str]) -> &'static str {
    words[rng.below(words.len())]
}

fn is_namesake(one: &Value, other: &Value) -> bool {
    objects::kind(one) == objects::kind(other) && objects::name(one) == objects::name(other)
}

/// Lets a workload use an object of any deployment.
fn mount_any(rng: &mut Rng, workload: &mut Value, deployments: &[Deployment]) {
    let others = deployments.iter().flat_map(|deployment| &deployment.objects[1..]);
    let mountable = others.filter(|other| objects::name(other) != objects::ADAPTER_OBJECT);

    if let Some(used) = rng.pick(mountable.filter(|other| objects::is_mountable(other)))
        && rng.percent(70)
    {
        objects::mount(workload, used);
    }
}

/// Passes the password of a deployment's Secret to its Deployments as an argument.
fn repeat_password(deployment: &mut Deployment) {
    let mut arguments = vec!["serve".to_owned()];
    if let Some(password) = password_of(&deployment.objects) {
        arguments.extend(["-a".to_owned(), password]);
    }

    for object in &mut deployment.objects {
        if objects::kind(object) == "Deployment" {
            objects::container(object)["args"] = json!(arguments);
        }
    }
}
