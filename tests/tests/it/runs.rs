//! The Execute stream and its run: disconnects, repeated calls, shutdowns and crashes.

mod lifecycle;
mod request_ids;
mod shutdown;
mod streams;
