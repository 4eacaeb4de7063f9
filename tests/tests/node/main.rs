//! End-to-end tests with real pods. They have a binary of their own, so that other tests do not
//! delay the pods.

#![expect(clippy::unwrap_used, reason = "in a test a panic is the report")]

mod causes;
mod checks;
mod dist;
mod helm;
mod k8s;
mod objects;
mod operator;
mod output;
#[path = "../it/harness/random.rs"]
mod random;
#[path = "../it/harness/seeds.rs"]
#[expect(dead_code, reason = "the other end-to-end tests use the rest")]
mod seeds;
mod team;
#[path = "../it/harness/user.rs"]
#[expect(dead_code, reason = "the other end-to-end tests use the rest")]
mod user;
mod waiting;
