//! Reads the metrics of a server.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
};

use anyhow::Context as _;
use serde_json::Value;
use switchyard_service::instruments::{self, Metric};

use super::wait::{LIMIT, wait_for};
use crate::programs::Running;

/// Returns the address of the metrics, from the program's log.
pub async fn address(program: &Running) -> String {
    let line = wait_for(async || {
        let log = program.log();
        let line = log.lines().find(|line| line.contains("metrics are served"));
        let line = line.with_context(|| format!("the log names no address:\n{log}"))?;
        Ok(serde_json::from_str::<Value>(line)?)
    })
    .await;
    line["address"].as_str().unwrap().to_owned()
}

/// Returns all metrics of a server.
pub async fn scrape(program: &Running) -> String {
    get(&address(program).await, "/metrics")
}

/// Returns the whole HTTP response to a GET, with its status line and headers.
pub fn get(address: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

/// Asserts that each series and its labels are as the manual's list says.
pub fn assert_listed(text: &str) {
    let listed =
        [instruments::OF_BOTH, instruments::OF_THE_EXECUTOR, instruments::OF_THE_STORE].concat();
    let label = regex::Regex::new(r#"[{,](\w+)=""#).unwrap();
    let is_ours = |line: &&str| {
        ["switchyard_", "rpc_", "http_", "process_"].iter().any(|start| line.starts_with(start))
    };
    for line in text.lines().filter(is_ours) {
        let name = line.split(['{', ' ']).next().unwrap();
        let has_name = |metric: &&Metric| {
            name.strip_prefix(&metric.exported_name())
                .is_some_and(|end| ["", "_bucket", "_sum", "_count"].contains(&end))
        };
        let metric = listed.iter().find(has_name).unwrap_or_else(|| panic!("{name} is not listed"));
        for (_, [found]) in label.captures_iter(line).map(|captures| captures.extract()) {
            let is_known = found == "le"
                || found.starts_with("otel_")
                || metric.labels.split(' ').any(|known| known == found);
            assert!(is_known, "{name} has the label {found}");
        }
    }
}
