//! Messages for users, with the request options that they name.
//!
//! A message has the same text for every caller, and names an option as the API does. The option
//! also travels beside the text as data, so that the command can print its flag instead.

pub mod options;

use switchyard_proto::v1::NamedOption;

/// Formats a [`UserMessage`]. Pass an option, or another message that may name one, as a positional
/// argument: `message!("{name} exists; add {}", ADOPT)`.
#[macro_export]
macro_rules! message {
    ($format:literal $(, $part:expr)* $(,)?) => {{
        let mut message = $crate::message::UserMessage::default();
        message.text = format!($format $(, message.quote($part))*);
        message
    }};
}

/// The text of an error or a warning, and the options that it names. It does not implement
/// `Display`, because `format!` would lose the options.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, derive_more::Deref)]
pub struct UserMessage {
    /// The text, in which each option is spelled as by [`NamedOption::spelling`].
    #[deref(forward)]
    pub text: String,
    /// Each option once.
    pub options: Vec<NamedOption>,
}

impl UserMessage {
    /// Restores a message from its two fields in a response.
    pub fn recorded(text: &str, options: &[NamedOption]) -> Self {
        Self { text: text.to_owned(), options: options.to_vec() }
    }

    /// Adds the options of `part` to this message, and returns the text of `part`.
    pub fn quote(&mut self, part: impl Into<Self>) -> String {
        let Self { text, options } = part.into();
        NamedOption::add_new(&mut self.options, &options);
        text
    }

    /// Appends a text or another message.
    pub fn push(&mut self, part: impl Into<Self>) {
        let text = self.quote(part);
        self.text += &text;
    }

    /// Edits the text, for example to shorten it or to mask secrets.
    #[must_use]
    pub fn map(self, edit: impl FnOnce(&str) -> String) -> Self {
        Self { text: edit(&self.text), options: self.options }
    }
}

/// Splits messages into the two fields of a response: their texts, and all their options.
pub fn split(messages: impl IntoIterator<Item = UserMessage>) -> (Vec<String>, Vec<NamedOption>) {
    let mut all = UserMessage::default();
    let texts = messages.into_iter().map(|message| all.quote(message)).collect();
    (texts, all.options)
}

impl From<NamedOption> for UserMessage {
    fn from(option: NamedOption) -> Self {
        Self { text: option.spelling(), options: vec![option] }
    }
}

impl From<String> for UserMessage {
    fn from(text: String) -> Self {
        Self { text, options: Vec::new() }
    }
}

impl From<&str> for UserMessage {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<&String> for UserMessage {
    fn from(text: &String) -> Self {
        text.clone().into()
    }
}

impl From<&Self> for UserMessage {
    fn from(message: &Self) -> Self {
        message.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::options::{ADOPT, PRUNE_AT_MOST};

    #[test]
    fn quoting_a_message_keeps_its_options_once() {
        let inner = message!("add {}, or raise {}", ADOPT, PRUNE_AT_MOST);

        let outer = message!("{}: {}", ADOPT, &inner);

        let adopt = "`existing: EXISTING_ADOPT`";
        assert_eq!(outer.text, format!("{adopt}: add {adopt}, or raise `prune_at_most`"));
        assert_eq!(outer.options, [ADOPT.into(), PRUNE_AT_MOST.into()]);
    }

    #[test]
    fn text_that_looks_like_an_option_names_none() {
        let message = message!("{} is unknown", "`prune_at_most`");

        assert_eq!(message.options, []);
    }
}
