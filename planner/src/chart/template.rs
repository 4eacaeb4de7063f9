//! Finds out what a Go template uses beside the chart's values. Pure.
//!
//! The template is not run, so every branch counts. Whatever is not known to be harmless counts as
//! [`Use::Varying`], also a function that a later helm adds.

use std::collections::{BTreeSet, HashSet};

use super::tokens::{self, Token};

/// Depth of parentheses that is followed.
const DEEPEST: usize = 64;

/// Functions whose result has the strings of their arguments whole, and no others. So they cannot
/// put together a template for `tpl`.
const COPYING: &str = "coalesce default dict get indent index list nindent required ternary \
                       toJson toString toYaml trim tuple";
/// Functions that write their arguments into their first one.
const WRITING: &str = "merge mergeOverwrite mustMerge mustMergeOverwrite set";
/// Functions of Go, Sprig and Helm that give the same result for the same arguments.
const COMPUTING: &str = "abbrev abbrevboth add add1 add1f addf adler32sum all and any append atoi \
                         b32dec b32enc b64dec b64enc base biggest camelcase cat ceil chunk clean \
                         compact concat contains deepCopy deepEqual dig dir div divf empty eq ext \
                         fail first float64 floor fromJson fromJsonArray fromToml fromYaml \
                         fromYamlArray ge gt has hasKey hasPrefix hasSuffix html initial initials \
                         int int64 isAbs join js kebabcase kindIs kindOf last le len lower lt max \
                         maxf min minf mod mul mulf mustAppend mustCompact mustDeepCopy mustFirst \
                         mustFromJson mustHas mustLast mustPrepend mustRegexFind mustRegexFindAll \
                         mustRegexMatch mustRegexReplaceAll mustRegexReplaceAllLiteral \
                         mustRegexSplit mustToJson mustToPrettyJson mustToRawJson mustToYaml \
                         mustUniq mustWithout ne nospace not omit or pick pluck plural prepend \
                         print printf println quote regexFind regexFindAll regexMatch \
                         regexQuoteMeta regexReplaceAll regexReplaceAllLiteral regexSplit repeat \
                         replace rest reverse round semver semverCompare seq sha1sum sha256sum \
                         sha512sum slice snakecase sortAlpha split splitList splitn squote sub \
                         subf substr swapcase title toDecimal toPrettyJson toRawJson toStrings \
                         toToml toYamlPretty trimAll trimPrefix trimSuffix trimall trunc typeIs \
                         typeIsLike typeOf uniq unset until untilStep untitle upper urlJoin \
                         urlParse urlquery without wrap wrapWith";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Use {
    /// Something that can differ between two renderings, such as `lookup`, the time, a random
    /// value or the revision.
    Varying,
    /// `.Release.IsInstall` or `.Release.IsUpgrade`.
    Install,
    KubeVersion,
    Apis,
    Files,
    /// The whole context, other than to pass it to another template.
    Context,
    /// `tpl`, with a text from the values or the files.
    Tpl,
    /// A computed value in a place where `tpl` may take it for one of the chart's values.
    ComputedAsValue,
}

pub(super) type Uses = BTreeSet<Use>;

/// Where a value may come from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Provenance {
    /// It may be the context, which has `.Release` and `.Capabilities`.
    Context,
    /// Its strings are those of the values, the files or the template.
    Given,
    /// A list in the random order of a Go map.
    Unordered,
    Computed,
}

/// Each method returns `None` if the template varies.
struct Walk<'a> {
    uses: Uses,
    /// The value of `.` in the file, and in each block that is open.
    dots: Vec<Provenance>,
    /// Variables that have had a computed value in any scope.
    computed: HashSet<&'a str>,
    depth: usize,
}

pub(super) fn uses(template: &str) -> Uses {
    let dots = vec![Provenance::Context];
    let mut walk = Walk { uses: Uses::new(), dots, computed: HashSet::new(), depth: 0 };

    let walked = tokens::actions(template)
        .and_then(|actions| actions.iter().try_for_each(|action| walk.action(action)));
    if walked.is_some() { walk.uses } else { [Use::Varying].into() }
}

impl<'a> Walk<'a> {
    fn action(&mut self, tokens: &[Token<'a>]) -> Option<()> {
        match tokens {
            [Token::Word("end")] => _ = self.dots.pop(),
            [Token::Word("break" | "continue")] => {}
            [Token::Word("else"), rest @ ..] => {
                self.dots.pop();
                if rest.is_empty() {
                    self.dots.push(self.dot()?);
                } else if matches!(rest[0], Token::Word("if" | "with")) {
                    self.action(rest)?;
                } else {
                    return None;
                }
            }
            [Token::Word("if"), rest @ ..] => {
                self.value(rest)?;
                self.dots.push(self.dot()?);
            }
            [Token::Word("with" | "range"), rest @ ..] => {
                let dot = self.value(rest)?;
                self.dots.push(dot);
            }
            [Token::Word("define"), Token::Literal(_)] => self.dots.push(Provenance::Context),
            [Token::Word(keyword @ ("template" | "block")), Token::Literal(_), rest @ ..] => {
                if !rest.is_empty() {
                    let context = self.pipeline(rest)?;
                    self.pass_as_context(context)?;
                }
                if *keyword == "block" {
                    self.dots.push(Provenance::Context);
                }
            }
            _ => _ = self.value(tokens)?,
        }
        Some(())
    }

    fn dot(&self) -> Option<Provenance> {
        self.dots.last().copied()
    }

    /// Follows a pipeline whose result is printed, tested or bound to `.`.
    fn value(&mut self, tokens: &[Token<'a>]) -> Option<Provenance> {
        let result = self.pipeline(tokens)?;
        self.consume(result)
    }

    fn consume(&mut self, value: Provenance) -> Option<Provenance> {
        match value {
            Provenance::Context => {
                self.uses.insert(Use::Context);
                Some(Provenance::Given)
            }
            Provenance::Unordered => None,
            Provenance::Given | Provenance::Computed => Some(value),
        }
    }

    /// Notes what another template gets as its `.`.
    fn pass_as_context(&mut self, value: Provenance) -> Option<()> {
        match value {
            Provenance::Unordered => return None,
            Provenance::Computed => _ = self.uses.insert(Use::ComputedAsValue),
            Provenance::Context | Provenance::Given => {}
        }
        Some(())
    }

    fn pipeline(&mut self, tokens: &[Token<'a>]) -> Option<Provenance> {
        let before_value = tokens
            .iter()
            .take_while(|token| matches!(token, Token::Path { .. } | Token::Comma))
            .count();
        if let Some(operator @ (Token::Declare | Token::Assign)) = tokens.get(before_value) {
            let value = self.commands(&tokens[before_value + 1..])?;
            let value = self.consume(value)?;
            self.bind(&tokens[..before_value], operator, value)?;
            return Some(value);
        }
        self.commands(tokens)
    }

    fn bind(&mut self, targets: &[Token<'a>], operator: &Token, value: Provenance) -> Option<()> {
        for target in targets {
            let Token::Path { variable, .. } = target else { continue };
            if *variable == "$" {
                return None;
            }

            if value == Provenance::Computed {
                self.computed.insert(variable);
                // In a loop, an action further up sees the new value too.
                if *operator == Token::Assign {
                    self.uses.insert(Use::ComputedAsValue);
                }
            }
        }
        Some(())
    }

    /// Follows commands with `|` between them. Each gets the result of the one before as its last
    /// argument.
    fn commands(&mut self, mut tokens: &[Token<'a>]) -> Option<Provenance> {
        let mut piped = None;
        loop {
            let first = tokens.first()?;
            if is_function(first) {
                tokens = &tokens[1..];
            }

            let mut operands = Vec::new();
            while tokens.first().is_some_and(|token| *token != Token::Pipe) {
                operands.push(self.operand(&mut tokens)?);
            }
            operands.extend(piped);

            let result = match first {
                Token::Word(name) if is_function(first) => self.call(name, &operands)?,
                _ if operands.len() == 1 => operands[0],
                _ => self.call_method(first, &operands)?,
            };
            let [Token::Pipe, rest @ ..] = tokens else { return Some(result) };
            tokens = rest;
            piped = Some(result);
        }
    }

    /// Follows the first operand, and removes it from `tokens`.
    fn operand(&mut self, tokens: &mut &[Token<'a>]) -> Option<Provenance> {
        let (first, rest) = tokens.split_first()?;
        *tokens = rest;

        match first {
            Token::Word(name) if is_function(first) => self.call(name, &[]),
            // An escape can stand for a brace.
            Token::Literal(text) if text.contains(['{', '\\']) => Some(Provenance::Computed),
            Token::Word(_) | Token::Literal(_) => Some(Provenance::Given),
            Token::Path { variable, fields } => {
                let start = match *variable {
                    "" => self.dot()?,
                    "$" => Provenance::Context,
                    name if self.computed.contains(name) => Provenance::Computed,
                    _ => Provenance::Given,
                };
                self.follow(start, fields)
            }
            Token::Open if self.depth < DEEPEST => {
                let (end, fields) = closing_parenthesis(rest)?;
                *tokens = &rest[end + 1..];

                self.depth += 1;
                let inner = self.pipeline(&rest[..end])?;
                self.depth -= 1;
                self.follow(inner, fields)
            }
            _ => None,
        }
    }

    /// Returns what some fields of a value lead to. The names count at any depth, since a helper
    /// may get the context as a field of a map.
    fn follow(&mut self, start: Provenance, fields: &[&str]) -> Option<Provenance> {
        let Some(first) = fields.first() else { return Some(start) };

        for position in 0..fields.len() {
            let used = match fields[position..] {
                ["Release", "Name" | "Namespace" | "Service", ..] => continue,
                ["Release", "IsInstall" | "IsUpgrade", ..] => Use::Install,
                ["Capabilities", "HelmVersion", ..] => continue,
                ["Capabilities", "KubeVersion", ..] => Use::KubeVersion,
                // The list itself has the random order of a Go map.
                ["Capabilities", "APIVersions", "Has"] => Use::Apis,
                ["Release" | "Revision" | "Capabilities", ..] => return None,
                ["Files", ..] => Use::Files,
                _ => continue,
            };
            self.uses.insert(used);
        }

        // The context has no fields in lower case. Its methods, such as `AsMap`, return all of it.
        let is_one_part = first.starts_with(char::is_lowercase)
            || is_among(first, "Capabilities Chart Files Release Template Values");
        if start == Provenance::Context && is_one_part {
            Some(Provenance::Given)
        } else {
            self.consume(start)
        }
    }

    fn call(&mut self, name: &str, arguments: &[Provenance]) -> Option<Provenance> {
        match (name, arguments) {
            ("include", &[template, context]) => {
                self.consume(template)?;
                self.pass_as_context(context)?;
                return Some(Provenance::Computed);
            }
            ("tpl", &[text, context]) => {
                if self.consume(text)? == Provenance::Computed {
                    return None;
                }
                self.uses.insert(Use::Tpl);
                self.pass_as_context(context)?;
                return Some(Provenance::Computed);
            }
            ("uniq", [Provenance::Unordered]) => return Some(Provenance::Unordered),
            ("sortAlpha" | "len", [Provenance::Unordered]) => return Some(Provenance::Computed),
            _ => {}
        }

        let of_arguments = self.consume_all(arguments)?;
        if is_among(name, COPYING) {
            Some(of_arguments)
        } else if is_among(name, WRITING) {
            if of_arguments == Provenance::Computed {
                self.uses.insert(Use::ComputedAsValue);
            }
            Some(of_arguments)
        } else if is_among(name, "keys values") {
            Some(Provenance::Unordered)
        } else if is_among(name, COMPUTING) {
            Some(Provenance::Computed)
        } else {
            None
        }
    }

    /// `operands` are the method and its arguments.
    fn call_method(&mut self, method: &Token, operands: &[Provenance]) -> Option<Provenance> {
        self.consume_all(operands)?;

        let reads_a_file =
            matches!(method, Token::Path { fields, .. } if fields.ends_with(&["Files", "Get"]));
        Some(if reads_a_file { Provenance::Given } else { Provenance::Computed })
    }

    fn consume_all(&mut self, values: &[Provenance]) -> Option<Provenance> {
        let mut of_all = Provenance::Given;
        for value in values {
            if self.consume(*value)? == Provenance::Computed {
                of_all = Provenance::Computed;
            }
        }
        Some(of_all)
    }
}

fn is_function(token: &Token) -> bool {
    matches!(token, Token::Word(word) if !is_among(word, "true false nil"))
}

fn is_among(name: &str, names: &str) -> bool {
    names.split(' ').any(|listed| listed == name)
}

/// Returns the position of the parenthesis that closes an open one, and the fields behind it.
fn closing_parenthesis<'t, 'a>(tokens: &'t [Token<'a>]) -> Option<(usize, &'t [&'a str])> {
    let mut open = 0_usize;
    for (position, token) in tokens.iter().enumerate() {
        match token {
            Token::Open => open += 1,
            Token::Close(fields) if open == 0 => return Some((position, fields)),
            Token::Close(_) => open -= 1,
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::{Use::*, *};

    #[test]
    fn each_use_is_found_and_text_is_none() {
        for (template, wanted) in [
            ("# now, lookup and .Release.Revision are {{/* now }} */}} only words", &[][..]),
            (r#"{{- print "}} {{ now" `\` '"' -1.5e+3 .Values.now -}}"#, &[]),
            (r#"{{ define "a" }}{{ include "b" . }}{{ template "c" $ }}{{ end }}"#, &[]),
            ("{{ with .Values.a }}{{ toYaml . }}{{ else }}{{ .Release.Name }}{{ end }}", &[]),
            ("{{ range $key, $item := (.Values.a).b }}{{ $item | quote }}{{ end }}", &[]),
            ("{{ keys .Values | uniq | sortAlpha }}{{ len (values .Values) }}", &[]),
            ("{{ if $.Release.IsUpgrade }}{{ end }}", &[Install]),
            ("{{ .context.Capabilities.KubeVersion.Minor }}", &[KubeVersion]),
            (r#"{{ .Capabilities.APIVersions.Has "v1" }}"#, &[Apis]),
            ("{{ $root := . }}", &[Context]),
            ("{{ with .Values.a }}{{ else }}{{ toJson . }}{{ end }}", &[Context]),
            (r#"{{ dig "Release" "Revision" 0 $.AsMap }}"#, &[Context]),
            (r#"{{ tpl (.Files.Get "a") . }}"#, &[Files, Tpl]),
            ("{{ range .Values.a }}{{ tpl (toYaml . | trim) $ }}{{ end }}", &[Tpl]),
            (r#"{{ $_ := set .Values "a" (b64dec .Values.b) }}"#, &[ComputedAsValue]),
            (r#"{{ include "a" (dict "b" (upper .Values.b)) }}"#, &[ComputedAsValue]),
            ("{{ $text := .Values.a }}{{ $text = upper $text }}", &[ComputedAsValue]),
        ] {
            assert_eq!(Vec::from_iter(uses(template)), wanted, "{template}");
        }
    }

    #[test]
    fn whatever_may_differ_or_is_not_understood_varies() {
        for template in [
            r#"{{ (lookup "v1" "Secret" "a" "b").data }}"#,
            "{{ if false }}{{ now.Unix }}{{ end }}",
            "{{ default uuidv4 .Values.id }}",
            r#"{{ "a" | getHostByName }}"#,
            r#"{{ htpasswd "a" "b" }}"#,
            "{{ aFunctionOfTomorrow }}",
            "{{ $root.Release.Revision }}",
            r#"{{ index .Release "Revision" }}"#,
            "{{ range .Capabilities.APIVersions }}{{ . }}{{ end }}",
            "{{ keys .Values | first }}",
            "{{ range values .Values }}{{ . }}{{ end }}",
            r#"{{ tpl "{{ now }}" . }}"#,
            r#"{{ tpl "\x7b\x7b now }}" . }}"#,
            r#"{{ tpl (include "a" .) . }}"#,
            "{{ $text := b64dec .Values.a }}{{ $copy := $text }}{{ tpl $copy . }}",
            r#"{{ range .Files.Lines "a" }}{{ tpl . $ }}{{ end }}"#,
            "{{ $ = .Values }}",
            "{{ .Values.a",
            "{{ end }}{{ end }}{{ . }}",
            &format!("{{{{ {}1{} }}}}", "(".repeat(1000), ")".repeat(1000)),
        ] {
            assert_eq!(Vec::from_iter(uses(template)), [Varying], "{template}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn no_action_hides_a_call_that_follows_it(
            before in r#"(\{\{-? ?([ ().$|,:=aé1"'`\\-]|else |end|with |/\*|\*/){0,8} ?-?\}\}){0,4}"#,
        ) {
            let template = before + "{{ now }}";
            prop_assert!(uses(&template).contains(&Varying));
        }
    }
}
