//! `--deny-private-addresses`: callers cannot reach servers that only the executor can reach.

use std::net::TcpListener;

use switchyard_tests::{
    client,
    harness::{outcomes::unusable, testbed::Testbed},
    plan::Draft,
};

const DENIED: &str = "this address is not allowed (--deny-private-addresses)";

/// Reports whether there was no connection.
fn is_undisturbed(listener: &TcpListener) -> bool {
    listener.accept().is_err()
}

/// Servers in kubeconfigs of requests, as addresses and as names, on a port that answers and on one
/// that does not: all get the same refusal, and no connection is made.
#[tokio::test]
async fn kubeconfig_of_a_request_leads_to_no_private_address() {
    let testbed = Testbed::on_loopback_with(&["--deny-private-addresses"]).await;
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let port = listener.local_addr().unwrap().port();
    let draft = Draft::on(&["east"]).apply("map", &[], &testbed.config_map("map"));
    let refused = async |server: &str| {
        let text = format!(
            "apiVersion: v1\nkind: Config\ncurrent-context: c\ncontexts: [{{name: c, context: \
             {{cluster: k, user: u}}}}]\nclusters: [{{name: k, cluster: {{server: \
             '{server}'}}}}]\nusers: [{{name: u, user: {{token: x}}}}]\n"
        );
        let status =
            testbed.try_run(&draft, vec![client::kubeconfig("east", text)]).await.unwrap_err();
        unusable(&status).remove("east").unwrap()
    };

    // Loopback only, so that a fault cannot reach another host. The unit tests of `addresses` have
    // the other ranges.
    for host in ["127.0.0.1", "localhost", "[::1]", "[::ffff:127.0.0.1]", "0.0.0.0", "127.0.0.2"] {
        for port in [port, 1] {
            let reported = refused(&format!("https://{host}:{port}")).await;
            assert!(reported.ends_with(DENIED), "{host}: {reported}");
        }
    }
    assert!(is_undisturbed(&listener));
    let sent = vec![client::kubeconfig("east", testbed.east.kubeconfig().to_string())];
    assert!(testbed.try_run(&draft, sent).await.is_err());
    assert_eq!(testbed.east.dials(), 0);
}
