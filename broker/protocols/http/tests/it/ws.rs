//! The WebSocket.

pub(crate) mod client;
mod frames;
mod groups;
mod life;
pub(crate) mod logins;
mod opening;
mod produce;
mod quotas;
mod stream;
