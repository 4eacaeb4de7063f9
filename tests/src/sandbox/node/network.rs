//! Connections between this machine and the network of a node, which has no link to the machine's.

use std::{
    fs::File,
    io,
    net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
    os::fd::AsFd as _,
    sync::Arc,
    thread,
};

use anyhow::Context as _;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// The network namespace of a node.
#[derive(Debug)]
pub(super) struct Network(Arc<File>);

impl Network {
    pub(super) fn of(pid: u32) -> anyhow::Result<Self> {
        let namespace = File::open(format!("/proc/{pid}/ns/net"))
            .context("failed to open the node's network")?;
        Ok(Self(Arc::new(namespace)))
    }

    /// Listens on this machine's loopback until the process ends, and passes each connection on to
    /// `target`. This takes threads, since a namespace belongs to a thread, and since the runtime
    /// of the calling test ends before the node does.
    pub(super) fn forward(&self, target: SocketAddr) -> anyhow::Result<SocketAddr> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let address = listener.local_addr()?;
        let namespace = self.0.clone();
        thread::spawn(move || -> io::Result<()> {
            // The listener stays where it was made. The threads that this one starts are in the
            // node's network too.
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
            serve(&listener, target)
        });
        Ok(address)
    }

    /// Listens at `host` in the node's network until the process ends, and passes each connection
    /// on to `target` on this machine.
    pub(super) fn expose(&self, host: Ipv4Addr, target: SocketAddr) -> anyhow::Result<SocketAddr> {
        let namespace = self.0.clone();
        let binding = thread::spawn(move || {
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
            TcpListener::bind((host, 0))
        });
        let listener =
            binding.join().ok().context("the thread in the node's network has panicked")??;
        let address = listener.local_addr()?;
        thread::spawn(move || serve(&listener, target));
        Ok(address)
    }
}

fn serve(listener: &TcpListener, target: SocketAddr) -> io::Result<()> {
    for caller in listener.incoming() {
        let caller = caller?;
        thread::spawn(move || pass(&caller, &TcpStream::connect(target)?));
    }
    Ok(())
}

fn pass(caller: &TcpStream, target: &TcpStream) -> io::Result<()> {
    // Small messages would otherwise wait for delayed acknowledgements.
    caller.set_nodelay(true)?;
    target.set_nodelay(true)?;
    let copy = |mut from: &TcpStream, mut to: &TcpStream| {
        let copied = io::copy(&mut from, &mut to);
        to.shutdown(if copied.is_ok() { Shutdown::Write } else { Shutdown::Both }).ok();
    };
    thread::scope(|scope| {
        scope.spawn(|| copy(caller, target));
        copy(target, caller);
    });
    Ok(())
}
