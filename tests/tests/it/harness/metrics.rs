//! Reads the metrics of a server.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    time::Duration,
};

use switchyard_service::instruments::{self, Metric};
use switchyard_tests::programs::Running;

use super::wait::LIMIT;

/// Returns the address of the metrics, from the program's log.
pub(crate) fn address(program: &Running) -> String {
    // The log line comes with a delay.
    let began = std::time::Instant::now();
    let log = loop {
        let log = program.log();
        if log.contains("metrics are served") || began.elapsed() > LIMIT {
            break log;
        }
        std::thread::sleep(Duration::from_millis(20));
    };
    let line = log
        .lines()
        .find(|line| line.contains("metrics are served"))
        .unwrap_or_else(|| panic!("{log}"));
    let line: serde_json::Value = serde_json::from_str(line).unwrap();
    line["address"].as_str().unwrap().to_owned()
}

pub(crate) fn get(address: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

/// Asserts that each series and its labels are as the manual's list says.
pub(crate) fn assert_listed(text: &str) {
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
