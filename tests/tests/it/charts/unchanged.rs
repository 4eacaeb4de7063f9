//! An unchanged chart needs no helm. Whenever the command does without it, helm has to agree.

use serde_json::{Value, json};
use switchyard_tests::{
    chart::widget_crd,
    harness::{manifests::config_map, random::Rng, seeds::seeds, team::Team},
    sandbox::Tool,
};

const DEPLOY: &str = "deploy -y --chart chart --helm ./logging --values values.yaml";
const OUTSIDE: &str = "/api/v1/namespaces/default/configmaps/outside";

/// Expressions that give the same until the chart, its values or the cluster's APIs change.
const STEADY: [&str; 6] = [
    ".Release.Name | upper",
    ".Values.global.mode | sha1sum",
    "keys .Values.global | sortAlpha | join `,`",
    ".Release.IsUpgrade",
    ".Capabilities.KubeVersion.Minor",
    ".Capabilities.APIVersions.Has `drawn.example/v1`",
];
/// Expressions that may differ between two renderings of the same chart.
const VARYING: [&str; 10] = [
    "(lookup `v1` `ConfigMap` `default` `outside`).data.mode",
    "now.UnixNano",
    "randAlphaNum 12",
    "default uuidv4 .Values.absent",
    "shuffle `abcdefghijklmnop`",
    "htpasswd `a` `b` | sha1sum",
    "keys .Values.global | join `,`",
    ".Release.Revision",
    "index .Release (print `Revi` `sion`)",
    "dig `Release` (print `Revi` `sion`) 0 .AsMap",
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Place {
    Template,
    Helper,
    Subchart,
    PackedSubchart,
    OwnValue,
    GivenValue,
    EscapedValue,
    File,
    /// `tpl` gets a text that the template puts together.
    Assembled,
}

const PLACES: [Place; 9] = [
    Place::Template,
    Place::Helper,
    Place::Subchart,
    Place::PackedSubchart,
    Place::OwnValue,
    Place::GivenValue,
    Place::EscapedValue,
    Place::File,
    Place::Assembled,
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Change {
    Nothing,
    Value,
    Expression,
    Crd,
    HelmVersion,
}

/// A user whose helm notes its calls.
struct Watched(Team);

impl Watched {
    async fn new(name: &str, helm: Tool) -> Self {
        let team = Team::scripted(name).await.with_helm(helm).await;
        team.user.script("logging", "echo \"$1\" >> calls\nexec helm \"$@\"");
        team.user.write("values.yaml", "");
        Self(team)
    }

    /// Runs the command, and reports whether helm has rendered the chart for it.
    async fn renders(&self, arguments: &str, wanted: &[&str]) -> bool {
        self.0.user.write("calls", "");
        self.0.run(arguments).await.ends(0, wanted);

        let calls = std::fs::read_to_string(self.0.user.folder.path().join("calls")).unwrap();
        calls.lines().any(|call| call != "version")
    }

    /// Writes a chart whose ConfigMap `drawn` has the result of the expression.
    async fn write(&self, place: Place, expression: &str, mode: u32) {
        let action = format!("{{{{ {expression} }}}}");
        let drawn = |text: &str| config_map("drawn", text);
        let of_value = drawn("{{ tpl .Values.text . }}");
        let mut values: Value = ('a'..='z').map(|key| (key.to_string(), 1)).collect();
        values["mode"] = format!("mode-{mode}").into();
        let mut given = format!("global: {values}\n");

        let files = match place {
            Place::Template => vec![("templates/a.yaml", drawn(&action))],
            Place::Helper => vec![
                ("templates/a.yaml", drawn("{{ include `a` $ }}")),
                ("templates/_a.tpl", format!("{{{{ define `a` }}}}{action}{{{{ end }}}}")),
            ],
            Place::Subchart | Place::PackedSubchart => vec![
                ("charts/db/Chart.yaml", "apiVersion: v2\nname: db\nversion: 1.0.0\n".into()),
                ("charts/db/templates/a.yaml", drawn(&action)),
            ],
            Place::OwnValue => {
                vec![("templates/a.yaml", of_value), ("values.yaml", format!("text: '{action}'"))]
            }
            Place::GivenValue | Place::EscapedValue => {
                let brace = if place == Place::EscapedValue { "\\x7b" } else { "{" };
                given += &format!("text: \"{}\"", action.replace('{', brace));
                vec![("templates/a.yaml", of_value)]
            }
            Place::File => vec![
                ("templates/a.yaml", drawn("{{ tpl (.Files.Get `files/a`) . }}")),
                ("files/a", action),
            ],
            Place::Assembled => {
                given += &format!("text: '{}'", action.replace('{', "<"));
                vec![("templates/a.yaml", drawn("{{ tpl (replace `<` `{` .Values.text) . }}"))]
            }
        };

        self.0.user.chart(&files.iter().map(|(name, text)| (*name, &**text)).collect::<Vec<_>>());
        self.0.user.write("values.yaml", &given);
        if place == Place::PackedSubchart {
            self.0.given("cd chart/charts && tar czf db-1.0.0.tgz db && rm -r db").await;
        }
    }

    /// Returns what helm renders for `drawn` as revision 1 of an upgrade.
    async fn by_helm(&self, helm: Tool) -> String {
        let id = &self.0.id;
        let validate = if helm == Tool::Helm3 { "--validate" } else { "" };
        // With its releases in memory, helm needs no schemas, which the scripted cluster lacks.
        let line = format!(
            "HELM_DRIVER=memory HELM_MEMORY_DRIVER_DATA=/dev/null helm template {id} chart \
             --values values.yaml --is-upgrade --dry-run=server {validate}"
        );

        let rendered = self.0.user.run(&line).await;
        let mode = rendered.ends(0, &[]).out.lines().find_map(|line| line.strip_prefix("  mode: "));
        mode.unwrap().trim_matches('"').to_owned()
    }
}

async fn play(seed: u64) {
    let rng = &mut Rng(seed);
    let mut helm = *rng.one_of(&[Tool::Helm, Tool::Helm3]);
    let watched = Watched::new(&format!("unchanged-{seed}"), helm).await;
    let cluster = watched.0.scripted_cluster();
    let metadata = json!({"name": "outside", "namespace": "default"});
    cluster.create(&json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}));

    let place = *rng.one_of(&PLACES);
    let mut expression = *rng.one_of(&STEADY);
    let mut mode = 0;
    let mut told = format!("seed {seed}, {place:?}");

    let drawn = *rng.one_of(&[Change::Value, Change::Crd, Change::HelmVersion]);
    let changes = [Change::Value, Change::Nothing, drawn, Change::Expression, Change::Nothing];
    for (step, change) in changes.into_iter().enumerate() {
        match change {
            Change::Nothing => {}
            Change::Value => mode += 1,
            Change::Expression => expression = *rng.one_of(&VARYING),
            Change::Crd => _ = cluster.create(&widget_crd("drawn.example")),
            Change::HelmVersion => {
                helm = if helm == Tool::Helm { Tool::Helm3 } else { Tool::Helm };
                watched.0.user.install(helm, "helm").await;
            }
        }
        watched.write(place, expression, mode).await;
        cluster.edit(OUTSIDE, |outside| outside["data"] = json!({"mode": format!("at-{step}")}));
        told += &format!("\n{change:?}: {expression}");

        let has_rendered = watched.renders(DEPLOY, &[]).await;

        if !has_rendered {
            let deployed = watched.0.mode("drawn").await.unwrap();
            assert_eq!(deployed, watched.by_helm(helm).await, "{told}");
            assert_ne!(change, Change::HelmVersion, "{told}");
        }
        if step == 1 && place != Place::Assembled && expression != ".Release.IsUpgrade" {
            assert!(!has_rendered, "{told}");
        }
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn helm_is_left_out_only_where_it_would_render_the_same() {
    for seed in seeds(3, 0..60) {
        play(seed).await;
    }
}

#[tokio::test]
async fn unchanged_chart_repairs_drift_without_helm_unless_that_needs_special_rights() {
    let watched = Watched::new("unchanged-drift", Tool::Helm).await;
    let team = &watched.0;
    let cluster = team.scripted_cluster();
    let drift = || {
        let path = "/api/v1/namespaces/unchanged-drift/configmaps/one";
        cluster.edit(path, |object| object["data"] = json!({}));
    };
    team.user.chart(&[("templates/one.yaml", &config_map("one", "{{ .Release.Name }}"))]);
    assert!(watched.renders(DEPLOY, &["1 created"]).await);

    drift();
    assert!(!watched.renders(DEPLOY, &["1 configured"]).await);
    assert_eq!(team.mode("one").await.unwrap(), "unchanged-drift");

    let role = "{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: a}}";
    team.user.chart(&[("templates/role.yaml", role)]);
    assert!(watched.renders(DEPLOY, &["1 created"]).await);
    assert!(!watched.renders(DEPLOY, &["2 unchanged"]).await);

    drift();
    assert!(watched.renders(DEPLOY, &["1 configured"]).await);
}
