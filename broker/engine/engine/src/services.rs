//! The seam to the services above the engine, such as the processors. The engine calls a [`Service`](service::Service),
//! and the service calls the engine through an [`EngineHandle`](handle::EngineHandle).

pub(crate) mod handle;
pub(crate) mod service;
