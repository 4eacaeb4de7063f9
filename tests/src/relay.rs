//! A TCP relay in front of one program, or a balancer in front of several, whose connections can be
//! cut or fall silent.

use std::net::SocketAddr;

use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    sync::watch,
};
use tokio_util::sync::{CancellationToken, DropGuard};

/// A relay that forwards connections until this value is dropped.
#[derive(Debug)]
pub struct Relay {
    address: SocketAddr,
    /// Number of cuts.
    cuts: watch::Sender<u64>,
    silences: watch::Sender<()>,
    targets: watch::Sender<Vec<SocketAddr>>,
    _end: DropGuard,
}

impl Relay {
    /// Starts a relay in front of an address.
    pub async fn before(target: SocketAddr) -> anyhow::Result<Self> {
        Self::balancing(vec![target]).await
    }

    /// Starts a relay that gives each new connection to the next of these addresses.
    pub async fn balancing(targets: Vec<SocketAddr>) -> anyhow::Result<Self> {
        let (targets, current) = watch::channel(targets);
        let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
        let address = listener.local_addr()?;
        let cuts = watch::Sender::new(0);
        let end = CancellationToken::new();
        let silences = watch::Sender::new(());
        let accepting = {
            let cuts = cuts.clone();
            let silences = silences.clone();
            let end = end.clone();
            async move {
                let mut turn = 0;
                // Accepting on loopback does not fail.
                while let Ok((caller, _)) = listener.accept().await {
                    let Some(target) = current.borrow().iter().copied().cycle().nth(turn) else {
                        continue;
                    };
                    turn += 1;
                    tokio::spawn(end.clone().run_until_cancelled_owned(pass(
                        caller,
                        target,
                        cuts.subscribe(),
                        silences.subscribe(),
                    )));
                }
            }
        };
        tokio::spawn(end.clone().run_until_cancelled_owned(accepting));
        Ok(Self { address, cuts, silences, targets, _end: end.drop_guard() })
    }

    /// Returns the address it listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Replaces the addresses that new connections go to. While there are none, new connections are
    /// closed.
    pub fn set_targets(&self, targets: Vec<SocketAddr>) {
        self.targets.send_replace(targets);
    }

    /// Lets the open connections carry nothing more, and closes neither side, as a NAT that has
    /// forgotten them. New ones work.
    pub fn silence(&self) {
        self.silences.send_replace(());
    }

    /// Closes all open connections.
    pub fn cut(&self) {
        self.cuts.send_modify(|cuts| *cuts += 1);
    }
}

async fn pass(
    mut caller: TcpStream,
    target: SocketAddr,
    mut cuts: watch::Receiver<u64>,
    mut silences: watch::Receiver<()>,
) {
    let Ok(mut target) = TcpStream::connect(target).await else { return };
    // Small messages would otherwise wait for delayed acknowledgements.
    caller.set_nodelay(true).and(target.set_nodelay(true)).ok();
    tokio::select! {
        _ = copy_bidirectional(&mut caller, &mut target) => {}
        _ = cuts.changed() => {}
        _ = silences.changed() => std::future::pending().await,
    }
}
