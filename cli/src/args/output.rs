//! The flags that choose the form of the results.

use clap::ValueEnum;

use crate::output::Format;

/// Of a command whose result is a list or a single finding.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct Output {
    /// Format of the results; json gives one message of the API per line
    #[arg(short = 'o', long = "output", value_enum, default_value_t, value_name = "FORMAT")]
    format: ListFormat,
}

/// Of a command whose result is a run.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct RunOutput {
    /// Format of the results; json gives one message of the API per line, and markdown suits a pull
    /// request
    #[arg(short = 'o', long = "output", value_enum, default_value_t, value_name = "FORMAT")]
    pub(crate) format: Format,
}

/// Of a command that runs hooks or waits for Jobs.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct LogFlags {
    /// Show the output of hooks, and of Jobs that are waited for, as it is written [default: true
    /// at a terminal]
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
    )]
    pub(crate) logs: Option<bool>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum ListFormat {
    #[default]
    Text,
    Json,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum PlanFormat {
    #[default]
    Text,
    Json,
    Mermaid,
    Dot,
}

impl Output {
    pub(crate) fn is_json(self) -> bool {
        self.format == ListFormat::Json
    }
}

impl RunOutput {
    pub(crate) fn is_json(self) -> bool {
        self.format == Format::Json
    }
}
