//! Reads the values of a command. They are read once, since a chart is rendered several times and
//! standard input can be read only once.

use std::path::Path;

use serde_json::Value;
use switchyard_executor::embedded::Masker;
use switchyard_planner::chart::values::{Argument, Assignment, Values, assignments_of};
use switchyard_proto::{presentable, v1::File};
use switchyard_service::helm::read_yaml;

use super::options::ValueOptions;
use crate::input::{
    download::{self, TlsOptions},
    error::ReadError,
    files,
    sops::Sops,
};

/// helm's errors may quote a value, so values are masked in them. A value that is shorter than this
/// is not masked, since it also occurs in harmless words.
const SHORTEST_MASKED: usize = 6;

/// Takes the options in the order in which helm applies them.
pub(crate) async fn read(
    options: &ValueOptions,
    tls: &TlsOptions,
    sops: &mut Sops<'_>,
) -> Result<Values, ReadError> {
    let mut values = Values::default();
    for path in &options.files {
        values.add_file(read_file(path, tls, sops).await?);
    }

    for line in &options.set_json {
        values.add_json_line(line)?;
    }
    for assignment in assignments_of("--set", &options.set)? {
        values.add_typed(assignment);
    }
    for assignment in assignments_of("--set-string", &options.set_string)? {
        values.add_string(assignment);
    }

    for assignment in assignments_of("--set-file", &options.set_file)? {
        match assignment {
            Assignment::Value { key, text } => {
                let file = files::file_or_url(text.as_ref(), tls).await?;
                values.add_text(key, sops.plain(&file.name, file.content).await?);
            }
            Assignment::EmptyList { .. } => values.add_string(assignment),
        }
    }

    for line in &options.set_literal {
        values.add_literal(line)?;
    }
    Ok(values)
}

/// Reads a file with values, or downloads it.
pub(crate) async fn read_file(
    path: &Path,
    tls: &TlsOptions,
    sops: &mut Sops<'_>,
) -> Result<Argument, ReadError> {
    let given = path.to_string_lossy();
    // Only a plugin of helm knows such a scheme.
    if given.contains("://") && download::url_in(path).is_none() && !path.exists() {
        return Ok(Argument::values_of_plugin(&given));
    }

    let File { name, content, .. } = files::file_or_url(path, tls).await?;
    Ok(Argument::values(&presentable(&name), sops.plain(&name, content).await?))
}

/// Returns a message of helm without the texts of `--set` and its like, and without the secret
/// values of files.
pub(super) fn masked(values: &Values, said: &str) -> String {
    let settings = values.settings().filter_map(|argument| str::from_utf8(argument.content()).ok());
    let long = settings.map(str::trim).filter(|text| text.len() >= SHORTEST_MASKED);
    let long: Vec<_> = long.map(String::from).collect();
    let files = values.files().iter();
    let files = files.filter_map(|file| read_yaml::<Value>(str::from_utf8(file.content()).ok()?));

    Masker::of_encrypted(&long).notes(said, &files.collect(), &[])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::input::{listener::NoListener, sops::WithoutKey};

    async fn read(options: &ValueOptions) -> Result<Values, ReadError> {
        let listener = NoListener::default();
        let mut sops = Sops::new(WithoutKey::Fail, &listener);
        super::read(options, &TlsOptions::default(), &mut sops).await
    }

    #[tokio::test]
    async fn no_text_is_an_argument_and_the_last_value_of_a_key_counts() {
        let options = ValueOptions {
            set_json: vec![r#"j={"a.b":["x,y",1.5]},k="#.into()],
            set: [r"a\.b=canary\,x=y,n=old,list={1,b}", "n=3,list={c}"].map(String::from).into(),
            set_string: vec!["s=7".into()],
            set_literal: vec![r"l=a,b=\c".into()],
            ..ValueOptions::default()
        };

        let values = read(&options).await.unwrap();

        let shown = |argument: &Argument| {
            format!("{} {}", argument.text(), String::from_utf8_lossy(argument.content()))
        };
        assert_eq!(
            values.settings().map(shown).collect::<Vec<_>>(),
            [
                "--set-json=j={} ",
                r"--set-json=j.a\.b=[] ",
                r"--set-file=j.a\.b[0]= x,y",
                r"--set-json=j.a\.b[1]=1.5 ",
                "--set-json=k=null ",
                r"--set-file=a\.b= canary,x=y",
                "--set=n=3 ",
                "--set-json=list=[] ",
                "--set-file=list[0]= c",
                "--set-file=s= 7",
                r"--set-file=l= a,b=\c",
            ]
        );
    }

    #[tokio::test]
    async fn digest_has_every_value_and_no_path() {
        let of = async |file: &str, set: &str, set_string: &str| {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("values.yaml");
            std::fs::write(&path, file).unwrap();
            let options = ValueOptions {
                files: vec![path],
                set: vec![set.into()],
                set_string: vec![set_string.into()],
                ..ValueOptions::default()
            };
            let values = read(&options).await.unwrap();
            switchyard_planner::chart::values::digest(
                values.files().iter().chain(values.settings()),
            )
        };
        let first = of("a: 1", "b=1", "c=1").await;

        assert_eq!(first, of("a: 1", "b=1", "c=1").await);
        for other in [
            ("a: 2", "b=1", "c=1"),
            ("a: 1", "b=2", "c=1"),
            ("a: 1", "b=1", "c=2"),
            ("a: 1", "b=1", "d=1"),
        ] {
            assert_ne!(first, of(other.0, other.1, other.2).await, "{other:?}");
        }
        let remote =
            ValueOptions { files: vec!["s3://values/a.yaml".into()], ..ValueOptions::default() };
        assert!(read(&remote).await.unwrap().are_from_a_plugin());
    }

    #[tokio::test]
    async fn key_without_a_value_and_list_without_an_end_are_refused() {
        for line in ["a", "a=1,b", "a,b=1", "a={x,y"] {
            assert!(assignments_of("--set", &[line.into()]).is_err(), "{line}");
        }
        for line in ["a", "a={", "a=word", "{"] {
            assert!(
                read(&ValueOptions { set_json: vec![line.into()], ..ValueOptions::default() })
                    .await
                    .is_err(),
                "{line}"
            );
        }
    }
}
