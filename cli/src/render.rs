//! Turns plans, events and errors into text. The text has ANSI styles, which [`Screen`] removes where they do not belong.
//! Whatever comes from a design, a cluster or a server passes through `text::escape`.

mod changes;
mod findings;
pub(crate) mod json;
mod live;
mod screen;
mod summary;
mod tables;
mod text;

pub use self::{changes::changes, findings::refusal, live::Live, screen::Screen, summary::summary, tables::plan};
pub(crate) use self::{
    changes::question,
    findings::{caution, error, problem, quotation, remark, valid, warning},
    tables::runs,
};
