//! Runs `switchyard serve` for a play. It authenticates its callers, and acts as them.

use std::{fs, time::Duration};

use anyhow::ensure;
use switchyard_tests::{
    client::Client,
    sandbox::{Credential, Process},
};
use tokio::time::{Instant, sleep};

use super::{LONGEST_RUN, Stage};
use crate::history::Account;

const LOG: &str = "server.log";
const PORT_FILE: &str = "server.address";
const KUBECONFIG: &str = "server.kubeconfig";

/// The context in which the server checks its callers. No disturbance reaches it.
const AUTH_CONTEXT: &str = "auth";

/// A server that is killed when this value is dropped.
pub(super) struct Server {
    _process: Process,
    address: String,
}

impl Stage<'_> {
    /// Returns a client with the token of an account. The server starts if it is not running.
    pub(super) async fn client(&self, account: Account) -> anyhow::Result<Client> {
        let running = self.server.lock().as_ref().map(|server| server.address.clone());
        let address = match running {
            Some(address) => address,
            None => self.start_server().await?,
        };

        let url = format!("http://{address}");
        let token = &self.credentials(account)?.tokens[0];
        Ok(Client::connect(&url, &url).await?.with_token(token))
    }

    pub(super) fn kill_server(&self) {
        self.server.lock().take();
    }

    /// Returns the log of all servers of the play.
    pub(crate) fn server_log(&self) -> String {
        fs::read_to_string(self.folder.path().join(LOG)).unwrap_or_default()
    }

    async fn start_server(&self) -> anyhow::Result<String> {
        self.write_server_kubeconfig()?;
        let port_file = self.folder.path().join(PORT_FILE);
        fs::write(&port_file, "")?;

        let store = if self.setup.has_store { "" } else { " --store none" };
        let line = format!(
            "switchyard serve --kubeconfig {KUBECONFIG} --auth-cluster {AUTH_CONTEXT} \
             --impersonate {} {}{store}",
            self.registry_argument()?,
            self.adapter_argument(),
        );
        self.transcript.command(&format!("{line} &"));

        let listen = format!("--listen 127.0.0.1:0 --port-file {PORT_FILE}");
        let shell = self.shell(&format!("{line} {listen} --max-planning-time 1m"));
        let mut process =
            Process::start("switchyard serve", &shell, &self.folder.path().join(LOG))?;

        let deadline = Instant::now() + LONGEST_RUN;
        let address = loop {
            let written = fs::read_to_string(&port_file)?;
            if !written.is_empty() {
                break written.trim().to_owned();
            }

            process.check_running()?;
            ensure!(Instant::now() < deadline, "the server does not listen");
            sleep(Duration::from_millis(20)).await;
        };

        *self.server.lock() = Some(Server { _process: process, address: address.clone() });
        Ok(address)
    }

    fn write_server_kubeconfig(&self) -> anyhow::Result<()> {
        let credentials = self.credentials(Account::Administrator)?;
        let cluster = &self.world.clusters()[0];
        let token = Credential::Token(credentials.tokens[0].clone());

        let authority = cluster.authority().certificate();
        let kubeconfig =
            credentials.merged_kubeconfig().context(AUTH_CONTEXT, &cluster.url(), authority, token);
        self.folder.write(KUBECONFIG, &kubeconfig.to_string())?;
        Ok(())
    }
}
