//! Passes values to helm. Every user of a machine can read the arguments of a process, so texts go through private files.

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::{
    args,
    digest::{self, Digest},
    error::Error,
    input,
};

/// The values of a command, as arguments of helm.
#[derive(Default)]
pub(super) struct Values {
    pub(super) arguments: Vec<String>,
    /// Texts that helm may quote, and what a message shows instead.
    pub(super) hidden: Vec<(String, String)>,
    /// The private files that the arguments name.
    files: Vec<String>,
}

/// One value of `--set`. The key stays as it was written, for helm to read.
#[derive(Debug, PartialEq, Eq)]
enum Assignment {
    Value {
        key: String,
        text: String,
    },
    /// Comes before the items of a list, which replaces any earlier one.
    EmptyList {
        key: String,
    },
}

impl Values {
    /// Copies the values into `folder`. A chart is rendered more than once, and a pipe can be read only once.
    pub(super) fn write(flags: &args::Chart, folder: &Path) -> Result<Self, Error> {
        let mut values = Self::default();
        let mut store = |content: &[u8]| {
            let path = folder.join(format!("{}.values", values.files.len()));
            values.files.push(path.display().to_string());
            fs::write(&path, content).map(|()| path.display().to_string()).map_err(Error::System)
        };
        for path in &flags.values {
            let shown = path.display().to_string();
            let stored = if shown.contains("://") { shown.clone() } else { store(&input::content(path)?)? };
            values.arguments.push(format!("--values={stored}"));
            values.hidden.push((stored, switchyard_proto::presentable(&shown)));
        }
        let mut settings: Vec<(String, String)> = Vec::new();
        for (flag, lines) in
            [("--set", &flags.set), ("--set-string", &flags.set_string), ("--set-file", &flags.set_file)]
        {
            for assignment in assignments_of(flag, lines)? {
                let (key, argument) = match assignment {
                    Assignment::EmptyList { key } => (key.clone(), format!("--set-json={key}=[]")),
                    Assignment::Value { key, text } if flag == "--set" && is_typed(&text) => {
                        (key.clone(), format!("--set={key}={text}"))
                    }
                    Assignment::Value { key, text } => {
                        let content =
                            if flag == "--set-file" { input::content(&PathBuf::from(text))? } else { text.into() };
                        // helm's errors may quote the value. A shorter one is not masked, since it also occurs in harmless words.
                        let secret = str::from_utf8(&content).ok().map(str::trim).filter(|text| text.len() >= 6);
                        values.hidden.extend(secret.map(|secret| (secret.to_owned(), "***".into())));
                        (key.clone(), format!("--set-file={key}={}", store(&content)?))
                    }
                };
                // helm applies all of `--set` before all of `--set-file`, so an earlier value could win. Values that this one
                // replaces are dropped here.
                settings.retain(|(earlier, _)| {
                    earlier.strip_prefix(&key).is_none_or(|rest| !(rest.is_empty() || rest.starts_with(['.', '['])))
                });
                settings.push((key, argument));
            }
        }
        values.arguments.extend(settings.into_iter().map(|(_, argument)| argument));
        Ok(values)
    }

    /// Returns `None` if values come from a URL, whose content only helm sees.
    pub(super) fn digest(&self) -> Option<Digest> {
        let mut parts = Vec::new();
        for argument in &self.arguments {
            // The folder has another name in each command, so a file counts by its content.
            match self.files.iter().find_map(|path| Some((argument.strip_suffix(path)?, path))) {
                Some((flag, path)) => parts.extend([flag.into(), fs::read(path).ok()?]),
                None if argument.starts_with("--values=") => return None,
                None => parts.push(argument.clone().into_bytes()),
            }
        }
        Some(digest::of(parts))
    }
}

/// Returns the assignments of all uses of a flag.
fn assignments_of(flag: &str, lines: &[String]) -> Result<Vec<Assignment>, Error> {
    let wrong = || {
        Error::Usage(format!("{flag} takes KEY=VALUE, with commas between several; write a comma in a value as `\\,`"))
    };
    let mut all = Vec::new();
    for line in lines {
        all.extend(assignments(line).ok_or_else(wrong)?);
    }
    Ok(all)
}

/// Reports whether helm takes a value of `--set` for a boolean, null or an integer. A file could only give it a string.
fn is_typed(text: &str) -> bool {
    ["true", "false", "null", "0"].iter().any(|word| text.eq_ignore_ascii_case(word))
        || (!text.starts_with('0') && text.parse::<i64>().is_ok())
}

/// Splits `a=1,b={x,y}`. Returns `None` if a key has no value, or a list no end.
fn assignments(line: &str) -> Option<Vec<Assignment>> {
    let mut found = Vec::new();
    let mut rest = line;
    while !rest.is_empty() {
        let (_, Some('='), after) = until(rest, &['=', ',']) else { return None };
        let key = rest[..rest.len() - after.len() - 1].to_owned();
        let Some(list) = after.strip_prefix('{') else {
            let (text, _, after) = until(after, &[',']);
            found.push(Assignment::Value { key, text });
            rest = after;
            continue;
        };
        found.push(Assignment::EmptyList { key: key.clone() });
        rest = list;
        for index in 0.. {
            let (text, end, after) = until(rest, &[',', '}']);
            found.push(Assignment::Value { key: format!("{key}[{index}]"), text });
            rest = after;
            if end? == '}' {
                break;
            }
        }
        rest = rest.strip_prefix(',').unwrap_or(rest);
    }
    Some(found)
}

/// Returns the text before the first of `ends` that no backslash escapes, that character, and what follows it.
fn until<'a>(text: &'a str, ends: &[char]) -> (String, Option<char>, &'a str) {
    let mut before = String::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' => before.extend(chars.next()),
            _ if ends.contains(&c) => return (before, Some(c), chars.as_str()),
            _ => before.push(c),
        }
    }
    (before, None, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_is_an_argument_and_the_last_value_of_a_key_counts() {
        let folder = tempfile::tempdir().unwrap();
        let set = [r"a\.b=canary\,x=y,n=old,list={1,b}", "n=3,list={c}"].map(String::from).into();
        let flags = args::Chart { set, set_string: vec!["s=7".into()], ..args::Chart::default() };

        let values = Values::write(&flags, folder.path()).unwrap();

        let read = |argument: &String| match argument.rsplit_once('=') {
            Some((key, path)) if key.starts_with("--set-file") => {
                format!("{key} has {}", fs::read_to_string(path).unwrap())
            }
            _ => argument.clone(),
        };
        assert_eq!(
            values.arguments.iter().map(read).collect::<Vec<_>>(),
            [
                r"--set-file=a\.b has canary,x=y",
                "--set=n=3",
                "--set-json=list=[]",
                "--set-file=list[0] has c",
                "--set-file=s has 7"
            ]
        );
    }

    #[test]
    fn digest_has_every_value_and_no_path() {
        let of = |file: &str, set: &str, set_string: &str| {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("values.yaml");
            fs::write(&path, file).unwrap();
            let flags = args::Chart {
                values: vec![path],
                set: vec![set.into()],
                set_string: vec![set_string.into()],
                ..args::Chart::default()
            };
            Values::write(&flags, folder.path()).unwrap().digest().unwrap()
        };
        let first = of("a: 1", "b=1", "c=1");

        assert_eq!(first, of("a: 1", "b=1", "c=1"));
        for other in [("a: 2", "b=1", "c=1"), ("a: 1", "b=2", "c=1"), ("a: 1", "b=1", "c=2"), ("a: 1", "b=1", "d=1")] {
            assert_ne!(first, of(other.0, other.1, other.2), "{other:?}");
        }
        let remote = args::Chart { values: vec!["https://values.example/a.yaml".into()], ..args::Chart::default() };
        assert_eq!(Values::write(&remote, Path::new("unused")).unwrap().digest(), None);
    }

    #[test]
    fn key_without_a_value_and_list_without_an_end_are_refused() {
        for line in ["a", "a=1,b", "a,b=1", "a={x,y"] {
            assert_eq!(assignments(line), None, "{line}");
        }
    }
}
