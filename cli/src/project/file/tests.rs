//! Reads project files as any caller of the library would, without a command.

use super::{EnvironmentChoice, Extent, Project, ProjectFiles};
use crate::input::{error::ReadError, listener::NoListener, sops::WithoutKey};

const PROJECT: &str = "\
name: shop
inputs: {replicas: {type: integer, default: 1}}
environments:
  staging: {clusters: [{name: east, labels: {canary: 'yes'}}]}
  prod: {clusters: [{name: west}]}
deployments:
  - name: web
    manifests: [web.yaml]
    needs: [db]
  - name: db
    manifests: [db.yaml]
";

async fn read(text: &str, name: Option<&str>, vars: &[(&str, &str)]) -> Result<Project, ReadError> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("switchyard.yaml");
    std::fs::write(&path, text).unwrap();
    let vars: Vec<_> = vars.iter().map(|&(name, value)| (name.into(), value.into())).collect();

    let listener = NoListener::default();
    let mut files = ProjectFiles::new(&path, WithoutKey::Fail, &listener);
    let project = Project::read(EnvironmentChoice { name, vars: &vars }, Extent::All, &mut files);
    let project = project.await?;
    project.check_vars(&mut files)?;
    Ok(project)
}

#[tokio::test]
async fn deployments_come_after_their_needs() {
    let project = read(PROJECT, Some("prod"), &[]).await.unwrap();

    let names: Vec<_> = project.deployments.iter().map(|declared| &*declared.name).collect();
    assert_eq!(names, ["db", "web"]);
    assert_eq!(project.fleet().names(), ["west"]);
}

#[tokio::test]
async fn each_mistake_of_the_caller_has_its_own_error() {
    let error = async |name, vars| read(PROJECT, name, vars).await.err().unwrap();
    let prod = Some("prod");

    assert!(matches!(error(None, &[]).await, ReadError::NoEnvironmentChosen(_)));
    assert!(matches!(error(Some("pord"), &[]).await, ReadError::UnknownEnvironment { .. }));
    assert!(matches!(error(prod, &[("replica", "2")]).await, ReadError::UnknownVariable { .. }));
    assert!(matches!(error(prod, &[("replicas", "two")]).await, ReadError::InputType { .. }));
}

#[tokio::test]
async fn problem_in_the_file_is_returned_with_its_line() {
    for (added, wanted) in [
        ("    select: ! canary=yes", "put the selector in quotes"),
        ("    select: !canary other", "put the selector in quotes"),
        ("    namespace: 7", "`namespace` is a number; it must be a string; put it in quotes"),
        ("    namespace:", "`namespace` has no value"),
        ("    namespase: a", "did you mean `namespace`?"),
    ] {
        let failed = read(&format!("{PROJECT}{added}\n"), Some("staging"), &[]).await;

        let Err(ReadError::Problems(found)) = failed else { panic!("{added} has no problem") };
        let problem = &found.problems[0];
        assert!(problem.message.contains(wanted), "{added}: {}", problem.message);
        assert_eq!(problem.at[0].line, 12, "{added}");
    }
}

/// Fails if an option's key is declared and accepted, but never read.
#[tokio::test]
async fn key_of_each_run_option_is_read() {
    for key in super::options::keys() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("switchyard.yaml");
        std::fs::write(&path, format!("{PROJECT}    {key}: {{a: map}}\n")).unwrap();
        let listener = NoListener::default();
        let mut files = ProjectFiles::new(&path, WithoutKey::Fail, &listener);

        let described = async {
            let choice = EnvironmentChoice { name: Some("prod"), vars: &[] };
            let project = Project::read(choice, Extent::All, &mut files).await?;
            project.describe(&project.deployments[0], &["west".into()], false, &mut files).await
        };

        let Err(ReadError::Problems(found)) = described.await else { panic!("{key} is not read") };
        let message = &found.problems[0].message;
        assert!(message.contains(&format!("`{key}`")), "{key}: {message}");
    }
}
