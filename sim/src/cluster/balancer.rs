//! A load balancer for the clients of nodes that have no drive left. Such a node ends at each start, as production's does.
//! The models still demand their last answers at every address, and get them from a node that runs.

use super::{Cluster, Outsider, S3_PORT, everywhere};
use runtime::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use runtime::net::{TcpListener, TcpStream};
use runtime::side::{self, Machine};
use runtime::task::TaskSet;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

const CONNECTIONS_MAX: usize = 4096;
const BUFFER_BYTES: usize = 64 << 10;
/// Time for the balancer to open its port.
const START: Duration = Duration::from_millis(100);

impl Cluster {
    /// Starts the balancer for the rest of the run, if a node needs it and another runs. Call it when the faults are over.
    pub async fn divert_from_ended_nodes(&self, clients: &Machine) {
        let ended: Vec<usize> = self.members().filter(|index| self.has_ended_without_drives(*index)).collect();
        let Some(running) = self.members().find(|index| !ended.is_empty() && self.node(*index).is_some()) else { return };
        let gateway = self.site.address(running, S3_PORT);
        let balancer = Machine::start("balancer", Outsider::Balancer.address(), Vec::new(), move || serve(gateway));
        runtime::time::sleep(START).await;
        for index in ended {
            side::divert(clients, &self.machines[index], Some(&balancer));
        }
    }
}

async fn serve(gateway: SocketAddr) {
    let listener = TcpListener::bind(everywhere(S3_PORT)).await.expect("the machine is its own");
    let connections = TaskSet::new(CONNECTIONS_MAX);
    loop {
        let Ok((client, _)) = listener.accept().await else { continue };
        connections.spawn(async move {
            let Ok(node) = TcpStream::connect(gateway).await else { return };
            let ((from_client, to_client), (from_node, to_node)) = (split(client), split(node));
            // A gateway may answer, and close, before it has read the whole request.
            let _ = futures::join!(forward(from_client, to_node), forward(from_node, to_client));
        });
    }
}

/// Closes `to` when `from` ends or fails.
async fn forward(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    while let Ok(bytes @ 1..) = from.read(&mut buffer).await {
        to.write_all(&buffer[..bytes]).await?;
    }
    to.shutdown().await
}
