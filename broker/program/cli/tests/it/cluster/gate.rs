//! A proxy between a client and a node, which keeps the client from finishing early. Not here: links between nodes.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

/// Forwards a limited number of request bytes, and holds the others until it is opened.
pub(super) struct Gate {
    pub(super) address: SocketAddr,
    /// A permit for each byte. It is closed when the gate is open.
    bytes_left: Arc<Semaphore>,
}

impl Gate {
    /// The proxy ends with the runtime.
    pub(super) async fn start(node: SocketAddr, bytes_max: usize) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let bytes_left = Arc::new(Semaphore::new(bytes_max));
        let gate = Self { address, bytes_left: bytes_left.clone() };
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(forward(client, node, bytes_left.clone()));
            }
        });
        gate
    }

    pub(super) fn bytes_left(&self) -> usize {
        self.bytes_left.available_permits()
    }

    pub(super) fn open(&self) {
        self.bytes_left.close();
    }
}

async fn forward(mut client: TcpStream, node: SocketAddr, bytes_left: Arc<Semaphore>) -> io::Result<()> {
    let mut node = TcpStream::connect(node).await?;
    client.set_nodelay(true).and(node.set_nodelay(true))?;
    let (mut requests, mut to_client) = client.split();
    let (mut responses, mut to_node) = node.split();
    let limited = async {
        let mut buffer = [0; 4 << 10];
        while let length @ 1.. = requests.read(&mut buffer).await? {
            if let Ok(bytes) = bytes_left.acquire_many(length.try_into().expect("a small buffer")).await {
                bytes.forget();
            }
            to_node.write_all(&buffer[..length]).await?;
        }
        Ok(())
    };
    tokio::select! {
        ended = limited => ended,
        ended = tokio::io::copy(&mut responses, &mut to_client) => ended.map(drop),
    }
}
