//! Splits a Go template into its actions, and those into tokens. Pure.

/// A part of an action.
#[derive(PartialEq, Eq)]
pub(super) enum Token<'a> {
    /// A function, a keyword, `true`, `false` or `nil`.
    Word(&'a str),
    /// Such as `.`, `$`, `.Values.image` or `$item.name`. `variable` begins with `$`, or is empty.
    Path {
        variable: &'a str,
        fields: Vec<&'a str>,
    },
    /// A string, a character or a number, as it is written.
    Literal(&'a str),
    Open,
    /// A closing parenthesis, and the fields that follow it.
    Close(Vec<&'a str>),
    Pipe,
    Comma,
    Declare,
    Assign,
}

/// Returns the tokens of each action that is no comment. Returns `None` for any syntax that is not
/// known here.
pub(super) fn actions(template: &str) -> Option<Vec<Vec<Token<'_>>>> {
    let mut actions = Vec::new();
    let mut rest = template;
    while let Some((_, inside)) = rest.split_once("{{") {
        let trimmed = inside.strip_prefix('-').and_then(|after| after.strip_prefix(is_space));
        let inside = trimmed.unwrap_or(inside);

        if let Some(comment) = inside.strip_prefix("/*") {
            let (_, after) = comment.split_once("*/")?;
            rest = after_end(after)?;
        } else {
            let (tokens, after) = action(inside)?;
            actions.push(tokens);
            rest = after;
        }
    }
    Some(actions)
}

/// Returns the tokens up to the end of the action, and the text behind it.
fn action(mut rest: &str) -> Option<(Vec<Token<'_>>, &str)> {
    let mut tokens = Vec::new();
    loop {
        if let Some(after) = after_end(rest) {
            return Some((tokens, after));
        }

        if let Some(after) = rest.strip_prefix(is_space) {
            rest = after;
        } else {
            let (token, after) = token(rest)?;
            tokens.push(token);
            rest = after;
        }
    }
}

/// Returns what follows the end of an action, if the text begins with that end.
fn after_end(text: &str) -> Option<&str> {
    text.strip_prefix("}}").or_else(|| text.strip_prefix(is_space)?.strip_prefix("-}}"))
}

fn token(text: &str) -> Option<(Token<'_>, &str)> {
    let first = text.chars().next()?;
    let after = &text[first.len_utf8()..];

    Some(match first {
        '(' => (Token::Open, after),
        ')' => {
            let (fields, rest) = fields(after);
            (Token::Close(fields), rest)
        }
        '|' => (Token::Pipe, after),
        ',' => (Token::Comma, after),
        '=' => (Token::Assign, after),
        ':' => (Token::Declare, after.strip_prefix('=')?),
        '`' => literal(text, after.find('`')? + 2),
        '"' | '\'' => literal(text, closing_quote(after, first)? + 2),
        '0'..='9' | '+' | '-' => literal(text, number_length(text)),
        '.' if after.starts_with(|next: char| next.is_ascii_digit()) => {
            literal(text, number_length(text))
        }
        '.' if !after.starts_with(is_of_a_name) => {
            (Token::Path { variable: "", fields: Vec::new() }, after)
        }
        '.' | '$' => {
            let length = if first == '$' { 1 + name_length(after) } else { 0 };
            let (fields, rest) = fields(&text[length..]);
            (Token::Path { variable: &text[..length], fields }, rest)
        }
        _ if is_of_a_name(first) => {
            let (word, rest) = text.split_at(name_length(text));
            (Token::Word(word), rest)
        }
        _ => return None,
    })
}

fn literal(text: &str, length: usize) -> (Token<'_>, &str) {
    (Token::Literal(&text[..length]), &text[length..])
}

/// Returns the names in a text that begins like `.a.b`, and what follows them.
fn fields(mut rest: &str) -> (Vec<&str>, &str) {
    let mut names = Vec::new();
    while let Some(after) = rest.strip_prefix('.')
        && after.starts_with(is_of_a_name)
    {
        let (name, behind) = after.split_at(name_length(after));
        names.push(name);
        rest = behind;
    }
    (names, rest)
}

fn closing_quote(text: &str, quote: char) -> Option<usize> {
    let mut letters = text.char_indices();
    loop {
        match letters.next()? {
            (position, letter) if letter == quote => return Some(position),
            (_, '\\') => _ = letters.next(),
            _ => {}
        }
    }
}

fn name_length(text: &str) -> usize {
    text.find(|letter| !is_of_a_name(letter)).unwrap_or(text.len())
}

fn number_length(text: &str) -> usize {
    text.find(|letter| !is_of_a_name(letter) && !".+-".contains(letter)).unwrap_or(text.len())
}

fn is_of_a_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}

fn is_space(letter: char) -> bool {
    matches!(letter, ' ' | '\t' | '\r' | '\n')
}
