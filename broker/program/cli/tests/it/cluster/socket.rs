//! A WebSocket to a node, on which no error is expected.

use std::net::SocketAddr;

use futures_util::{SinkExt, StreamExt};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;

use crate::program::PATIENCE;

pub(super) struct Socket(WebSocketStream<TcpStream>);

impl Socket {
    pub(super) async fn open(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).await.expect("it listens");
        let opened = tokio_tungstenite::client_async(format!("ws://{address}/v1/ws"), stream).await;
        Self(opened.expect("a WebSocket").0)
    }

    pub(super) async fn send(&mut self, frame: Value) {
        self.0.send(Message::text(frame.to_string())).await.expect("it is open");
    }

    /// The next frame of this type.
    pub(super) async fn receive(&mut self, kind: &str) -> Value {
        let receiving = async {
            loop {
                let Message::Text(text) = self.0.next().await.expect("it is open").expect("a message") else {
                    continue;
                };
                let frame: Value = serde_json::from_str(&text).expect("JSON");
                assert_ne!(frame["type"], "error", "{frame}");
                if frame["type"] == kind {
                    return frame;
                }
            }
        };
        timeout(PATIENCE, receiving).await.expect("the frame arrives")
    }
}
