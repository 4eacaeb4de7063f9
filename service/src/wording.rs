//! The words in which messages are written: the API's options or the command's flags, and the nouns
//! of a design or those of manifests.
//!
//! Like a locale, the wording belongs to the task that serves a call or carries out a run, and
//! [`phrases`] look it up when they are formatted. It changes only text, never a decision. A task
//! without a wording, such as one that was spawned without [`inherit`], uses the API's words.

mod layer;
pub mod phrases;

use std::cell::Cell;

use http::{HeaderMap, HeaderValue};
pub use layer::WordingLayer;
use tokio::task::futures::TaskLocalFuture;

/// Key of the metadata with which a caller asks for the command's flags.
const METADATA_KEY: &str = "switchyard-wording";
const OF_COMMAND: &str = "command";

tokio::task_local! {
    static CURRENT: Cell<Wording>;
}

/// Who reads the messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Client {
    /// A caller who sets the fields of requests.
    #[default]
    Api,
    /// A user of the `switchyard` command, who adds flags.
    Command,
}

/// What the user has written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Input {
    /// A Meshery design, which has components.
    #[default]
    Design,
    /// Kubernetes manifests, or only the name of a deployment.
    Manifests,
}

/// The words of one call or run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wording {
    /// Decides between options and flags.
    pub client: Client,
    /// Decides between the nouns.
    pub input: Input,
}

/// A future that runs with a wording.
pub(crate) type Worded<F> = TaskLocalFuture<Cell<Wording>, F>;

impl Wording {
    /// Returns the wording for a client and its input.
    pub fn new(client: Client, input: Input) -> Self {
        Self { client, input }
    }

    /// Returns the wording for a client whose input is not known yet. Most users of the command
    /// have never heard of designs.
    pub fn of_client(client: Client) -> Self {
        let input = match client {
            Client::Api => Input::Design,
            Client::Command => Input::Manifests,
        };
        Self { client, input }
    }

    /// Returns the wording that a call asks for. An unknown value is no error, so that a later
    /// client can ask this server for other words.
    fn of_call(headers: &HeaderMap) -> Self {
        let is_of_command = headers.get(METADATA_KEY).is_some_and(|value| value == OF_COMMAND);
        Self::of_client(if is_of_command { Client::Command } else { Client::Api })
    }

    /// Returns the wording of the current task.
    pub fn current() -> Self {
        CURRENT.try_with(Cell::get).unwrap_or_default()
    }

    /// Runs a future with this wording.
    pub fn scope<F: Future>(self, future: F) -> Worded<F> {
        CURRENT.scope(Cell::new(self), future)
    }

    /// Runs a function with this wording.
    pub fn sync_scope<T>(self, work: impl FnOnce() -> T) -> T {
        CURRENT.sync_scope(Cell::new(self), work)
    }
}

/// Gives the current wording to a future that is about to be spawned.
pub fn inherit<F: Future>(future: F) -> Worded<F> {
    Wording::current().scope(future)
}

/// Has the rest of the current scope use the nouns of this input.
pub fn set_input(input: Input) {
    CURRENT.try_with(|current| current.set(Wording { input, ..current.get() })).ok();
}

/// Has a call ask for the command's flags.
pub fn ask_for_flags(headers: &mut HeaderMap) {
    headers.insert(METADATA_KEY, HeaderValue::from_static(OF_COMMAND));
}

/// Returns one of two texts for the current client. Advice that several messages give is among the
/// [`phrases`].
pub fn by_client<T>(for_api: T, for_command: T) -> T {
    match Wording::current().client {
        Client::Api => for_api,
        Client::Command => for_command,
    }
}

/// Returns one of two texts for the current input.
pub fn by_input<T>(for_design: T, for_manifests: T) -> T {
    match Wording::current().input {
        Input::Design => for_design,
        Input::Manifests => for_manifests,
    }
}

#[cfg(test)]
mod tests {
    use super::{
        phrases::{COMPONENT, SET_FORCE_CONFLICTS},
        *,
    };

    fn message() -> String {
        format!("{COMPONENT}: {SET_FORCE_CONFLICTS}")
    }

    #[test]
    fn client_and_input_are_independent() {
        let texts = [Client::Api, Client::Command].map(|client| {
            [Input::Design, Input::Manifests]
                .map(|input| Wording::new(client, input).sync_scope(message))
        });

        assert_eq!(
            texts,
            [
                ["component: set force_conflicts", "object: set force_conflicts"],
                ["component: add --force-conflicts", "object: add --force-conflicts"],
            ]
        );
    }

    #[tokio::test]
    async fn input_of_one_call_reaches_its_tasks_and_no_other_call() {
        let of_manifests = Wording::default().scope(async {
            set_input(Input::Manifests);
            tokio::task::yield_now().await;
            tokio::spawn(inherit(async { message() })).await.unwrap()
        });
        let of_design = Wording::default().scope(async { message() });

        let (of_manifests, of_design) = tokio::join!(of_manifests, of_design);

        assert_eq!(of_manifests, "object: set force_conflicts");
        assert_eq!(of_design, "component: set force_conflicts");
    }

    #[test]
    fn call_gets_flags_only_if_it_asks_for_them() {
        let mut headers = HeaderMap::new();
        assert_eq!(Wording::of_call(&headers).client, Client::Api);

        headers.insert(METADATA_KEY, HeaderValue::from_static("console"));
        assert_eq!(Wording::of_call(&headers).client, Client::Api);

        ask_for_flags(&mut headers);
        assert_eq!(Wording::of_call(&headers).client, Client::Command);
    }
}
