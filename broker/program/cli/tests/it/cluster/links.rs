//! A proxy in front of each node, which holds the calls of some other nodes. They arrive late, when the link works
//! again.

use std::io;
use std::net::SocketAddr;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// The listen addresses of the calling node and of the called one.
pub(super) type Link = (SocketAddr, SocketAddr);

/// The links that are cut.
#[derive(Clone, Default)]
pub(super) struct Links(watch::Sender<Vec<Link>>);

impl Links {
    /// Starts the proxy of a node, and returns the address to advertise. It ends with the runtime.
    pub(super) async fn proxy(&self, node: SocketAddr) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let links = self.clone();
        let address = listener.local_addr().expect("it is bound");
        tokio::spawn(async move {
            while let Ok((caller, _)) = listener.accept().await {
                tokio::spawn(links.clone().forward(caller, node));
            }
        });
        address
    }

    /// Cuts these links, and repairs all others.
    pub(super) fn cut(&self, links: &[Link]) {
        self.0.send_replace(links.to_vec());
    }

    async fn forward(self, mut caller: TcpStream, node: SocketAddr) -> io::Result<()> {
        let mut head = [0; 512];
        caller.peek(&mut head).await?;
        // The caller's address is in the brackets of its User-Agent.
        let from = String::from_utf8_lossy(&head).split(['(', ')']).nth(1).and_then(|text| text.parse().ok());
        let link = (from.ok_or(io::ErrorKind::InvalidData)?, node);
        let mut called = TcpStream::connect(node).await?;
        caller.set_nodelay(true).and(called.set_nodelay(true))?;
        let (requests, to_caller) = caller.split();
        let (responses, to_called) = called.split();
        tokio::try_join!(self.copy(link, requests, to_called), self.copy(link, responses, to_caller)).map(drop)
    }

    async fn copy(
        &self,
        link: Link,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
    ) -> io::Result<()> {
        let mut buffer = vec![0; 64 << 10];
        let mut cut = self.0.subscribe();
        loop {
            let length = from.read(&mut buffer).await?;
            cut.wait_for(|cut| !cut.contains(&link)).await.expect("this has the sender");
            if length == 0 {
                return to.shutdown().await;
            }
            to.write_all(&buffer[..length]).await?;
        }
    }
}
