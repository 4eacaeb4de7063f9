//! Programs written against a release keep working. `tests/releases` has what each release was.

mod command;
mod project;
pub(crate) mod recorded;
mod records;
mod registry;
mod rollouts;
mod stored;
mod stubs;
mod webhooks;

use std::process::Command;

use prost::Message;
use serde_json::json;
use switchyard_proto::v1::{self, Verdict};
use switchyard_service::status::{Reason, reason_of};
use switchyard_tests::{
    client::{self, PlanParts, plan_in_process},
    programs::Program,
    sandbox::Folder,
};

use crate::{
    deletion::{Request, design, object, path, with},
    readme::{ExecutorWithContexts, read},
    stage::Stage,
};

const RELEASES: [&str; 5] = ["9fe7bad", "1489aae", "b525fc5", "a56267d", "406ff50"];

/// Returns the releases from this one on.
fn since(release: &str) -> impl Iterator<Item = &'static str> {
    assert!(RELEASES.contains(&release), "{release} is no release");
    RELEASES.into_iter().skip_while(move |listed| *listed != release)
}

/// Declares a module with the generated client of a release and its example.
macro_rules! release {
    ($module:ident, $commit:literal) => {
        mod $module {
            #[allow(
                clippy::all,
                dead_code,
                unreachable_pub,
                reason = "generated code is not held to our lints"
            )]
            pub(crate) mod switchyard_proto {
                pub mod v1 {
                    include!(concat!(env!("OUT_DIR"), "/releases/", $commit, "/switchyard.v1.rs"));
                }
            }
            include!(concat!(env!("OUT_DIR"), "/releases/", $commit, "/example.rs"));
        }
    };
}

release!(first, "9fe7bad");
release!(second, "1489aae");
release!(third, "b525fc5");
release!(fourth, "a56267d");
release!(fifth, "406ff50");

mod second_with_todays_crate {
    use ::switchyard_proto;
    include!(concat!(env!("OUT_DIR"), "/releases/1489aae/example.rs"));
}

mod third_with_todays_crate {
    use ::switchyard_proto;
    include!(concat!(env!("OUT_DIR"), "/releases/b525fc5/example.rs"));
}

mod fourth_with_todays_crate {
    use ::switchyard_proto;
    include!(concat!(env!("OUT_DIR"), "/releases/a56267d/example.rs"));
}

mod fifth_with_todays_crate {
    use ::switchyard_proto;
    include!(concat!(env!("OUT_DIR"), "/releases/406ff50/example.rs"));
}

/// Compiles only while the crates have every public item of the release, with the same types and
/// traits.
#[allow(warnings, clippy::all, reason = "generated code that is compiled and never run")]
mod public_items_of_b525fc5 {
    include!("../../releases/b525fc5/items.rs");
}

#[allow(warnings, clippy::all, reason = "generated code that is compiled and never run")]
mod public_items_of_a56267d {
    include!("../../releases/a56267d/items.rs");
}

#[allow(warnings, clippy::all, reason = "generated code that is compiled and never run")]
mod public_items_of_406ff50 {
    include!("../../releases/406ff50/items.rs");
}

/// Returns a plan after a client that has these types for header and step has passed it on.
fn passed_on<H: Message + Default, S: Message + Default>(plan: &PlanParts) -> PlanParts {
    fn through<T: Message + Default, M: Message + Default>(message: &M) -> M {
        M::decode(&*T::decode(&*message.encode_to_vec()).unwrap().encode_to_vec()).unwrap()
    }
    let steps = plan.steps.iter().map(through::<S, _>).collect();
    PlanParts { header: through::<H, _>(&plan.header), steps, trailer: plan.trailer.clone() }
}

#[tokio::test]
async fn examples_of_the_readmes_deploy() {
    let planner = Program::Planner.prepare().start().await.unwrap();
    let executor = ExecutorWithContexts::start().await;
    let folder = Folder::new("examples").unwrap();
    let roles = [(); 9]
        .map(|()| uuid::Uuid::new_v4().to_string())
        .map(|id| (object("ClusterRole", &id, ""), id));
    let [a, b, c, d, e, f, g, h, i] = roles.each_ref().map(|(role, id)| {
        let file = folder.write(id, &design(id, &[role]).to_string()).unwrap();
        [planner.url(), executor.program.url(), file.display().to_string()]
    });
    first::main(a).await.unwrap();
    second::main(b).await.unwrap();
    second_with_todays_crate::main(c).await.unwrap();
    third::main(d).await.unwrap();
    third_with_todays_crate::main(e).await.unwrap();
    fourth::main(f).await.unwrap();
    fourth_with_todays_crate::main(g).await.unwrap();
    fifth::main(h).await.unwrap();
    fifth_with_todays_crate::main(i).await.unwrap();

    let [_, west] = &executor.clusters;
    for (role, _) in &roles {
        assert!(west.read(&path(role)).await.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn plan_survives_a_client_that_drops_unknown_fields_unless_it_is_altered() {
    use self::{first::switchyard_proto::v1 as one, second::switchyard_proto::v1 as two};
    let stage = Stage::in_memory().await;
    let access = vec![client::kubeconfig("main", stage.east.kubeconfig().to_string())];
    let run = async |plan| stage.client.execute(plan, access.clone()).await?.finish().await;
    // A warning with a position, a cluster-scoped object with a namespace, and an id from the
    // response around the design.
    let map = with(&object("ConfigMap", "survives", ""), "metadata generateName", "x-");
    let role = with(&object("ClusterRole", "survives-too", ""), "metadata namespace", "default");
    let direct = Request::of(
        &json!({"id": "survives", "patternFile": design("", &[&map, &role]).to_string()}),
    );
    let mut by_adapter = direct.clone();
    let registry =
        switchyard_tests::adapter::registry_at("127.0.0.1", 1.0, v1::AdapterProtocol::Auto);
    by_adapter.0.registry.insert(registry).models[0].name = "kubernetes".into();
    for request in [&direct, &by_adapter] {
        let plan = plan_in_process(request.dry()).await.unwrap();
        assert!(
            request.0.registry.is_some()
                || plan.header.warnings.iter().any(|warning| !warning.at.is_empty())
        );
        assert!(plan.steps.iter().all(|step| step.object.is_some()));
        let whole = passed_on::<two::PlanHeader, two::PlanStep>(&plan);
        assert!(
            whole.header == plan.header && whole.steps == plan.steps,
            "the plan has a field that 1489aae lacks"
        );
        assert_eq!(
            run(passed_on::<one::PlanHeader, one::PlanStep>(&plan)).await.unwrap().verdict(),
            Verdict::Succeeded
        );
    }

    let dropped = async |request| {
        passed_on::<one::PlanHeader, one::PlanStep>(&plan_in_process(request).await.unwrap())
    };
    let hook = with(
        &object("ConfigMap", "survives", ""),
        "metadata annotations",
        json!({"helm.sh/hook": "pre-install"}),
    );
    let design = Some(v1::Design { source: Some(v1::design::Source::Document(hook.to_string())) });
    let of_hook = v1::PlanRequest { design, name: "survives".into(), ..direct.dry() };
    assert_eq!(
        plan_in_process(of_hook.clone()).await.unwrap().steps[0].hook_events,
        ["pre-install"]
    );
    assert_eq!(run(dropped(of_hook).await).await.unwrap().verdict(), Verdict::Succeeded);
    let mut altered = dropped(direct.dry()).await;
    altered.steps[0].wave += 1;
    let of_instance = v1::PlanRequest { instance: "x".into(), ..direct.dry() };
    for plan in [altered, dropped(of_instance).await, dropped(direct.prune().dry()).await] {
        assert_eq!(reason_of(&run(plan).await.unwrap_err()), Some(Reason::PlanDigestMismatch));
    }
}

/// An executor of that release drops the same fields when it decodes a plan, and computes the same
/// digest.
#[tokio::test(start_paused = true)]
async fn plan_for_clusters_that_differ_is_refused_once_it_is_read_with_the_protos_of_a56267d() {
    use self::fourth::switchyard_proto::v1 as four;
    let stage = Stage::in_memory().await;
    let map = |name| object("ConfigMap", name, "").to_string();
    let other_content =
        with(&object("ConfigMap", "a", ""), "data", json!({"site": "west"})).to_string();
    for (of_west, reason) in
        [(other_content, Reason::PlanInvalid), (map("b"), Reason::PlanDigestMismatch)]
    {
        let design = Some(client::by_cluster([("east", map("a")), ("west", of_west)]));
        let clusters = vec!["east".into(), "west".into()];
        let plan = plan_in_process(v1::PlanRequest {
            design,
            clusters,
            name: "differ".into(),
            ..Default::default()
        })
        .await
        .unwrap();

        let execution = stage
            .client
            .execute(passed_on::<four::PlanHeader, four::PlanStep>(&plan), Vec::new())
            .await
            .unwrap();
        let refused = execution.finish().await.unwrap_err();

        assert_eq!(reason_of(&refused), Some(reason), "{refused:?}");
    }
}

#[tokio::test]
async fn flags_and_variables_are_still_there() {
    for program in [Program::Planner, Program::Executor] {
        let help = String::from_utf8(
            Command::new(program.path().await.unwrap()).arg("--help").output().unwrap().stdout,
        )
        .unwrap();
        let defined = help
            .lines()
            .map(str::trim)
            .filter(|line| line.starts_with('-') || line.starts_with("[env:"));
        let words: Vec<_> = defined.flat_map(|line| line.split([' ', '=', '[', ']'])).collect();
        for release in RELEASES {
            for name in read(&format!("tests/releases/{release}/{}.flags", program.name())).lines()
            {
                assert!(words.contains(&name), "{} of {release} had {name}", program.name());
            }
        }
    }
}
