//! The frames of the WebSocket: JSON objects with a `type` field.
//!
//! Not here: the socket, and how frames are processed (the server).

mod client;
mod id;
mod server;

pub use client::{
    Authenticate, BadFrame, ClientFrame, Credit, Produce, StreamFilter, StreamForm, StreamOf, StreamQueue, StreamStart,
    Subscribe, read_frame,
};
pub use id::FrameId;
pub use server::{ServerFrame, SkipCause, StreamGap, StreamMember, WsLimits};
