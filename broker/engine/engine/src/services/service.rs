//! How the engine calls what stands above it, such as the processors. Not here: the calls in the other direction (`handle`).

use std::sync::Arc;

use futures_util::future::BoxFuture;
use levada_engine_errors::ModuleError;
use levada_metadata::ModuleVersionImage;
use levada_model::ProcessorName;
use levada_peers::{PeerMessage, PeerRejection};

/// A part of the node that stands above the engine, and that starts and stops with it. See
/// [`Engine::open_with`](crate::Engine::open_with).
///
/// Duties: it uses the engine only through its [`EngineHandle`](crate::EngineHandle), and starts no work before the first
/// [`follow_image`](Self::follow_image).
pub trait Service: Send + Sync + 'static {
    /// Makes its work match the metadata. The engine calls this when the node's topics are open, and after each change. It may
    /// block. If it returns false, it is called again later.
    fn follow_image(&self) -> bool;

    /// Answers a call of another node that the engine does not know, once the node is ready. It rejects a call that it does not
    /// know either with [`PeerRejection::UnknownCall`].
    fn serve_peer<'a>(
        &'a self,
        name: &'a str,
        _message: PeerMessage,
    ) -> BoxFuture<'a, Result<PeerMessage, PeerRejection>> {
        Box::pin(async move { Err(PeerRejection::UnknownCall(name.to_owned())) })
    }

    /// Tests whether a version of a module can take over the state of a processor, before the version becomes active.
    fn check_version<'a>(
        &'a self,
        _name: &'a ProcessorName,
        _version: Arc<ModuleVersionImage>,
    ) -> BoxFuture<'a, Result<(), ModuleError>> {
        Box::pin(async { Ok(()) })
    }

    /// Waits until a processor no longer uses the version that was active before.
    fn follow_version<'a>(&'a self, _name: &'a ProcessorName) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }

    /// Ends its work, and waits for that. The engine has handed over its partitions, and closes afterwards.
    fn stop(&self) -> BoxFuture<'_, ()>;

    /// Ends its work without waiting, because the engine is dropped.
    fn abort(&self);
}

/// All services of an engine as one; there may be none.
pub(crate) struct Services(pub(crate) Vec<Arc<dyn Service>>);

impl Service for Services {
    fn follow_image(&self) -> bool {
        self.0.iter().filter(|service| !service.follow_image()).count() == 0
    }

    fn serve_peer<'a>(
        &'a self,
        name: &'a str,
        message: PeerMessage,
    ) -> BoxFuture<'a, Result<PeerMessage, PeerRejection>> {
        Box::pin(async move {
            for service in &self.0 {
                match service.serve_peer(name, message.clone()).await {
                    Err(PeerRejection::UnknownCall(_)) => (),
                    answer => return answer,
                }
            }
            Err(PeerRejection::UnknownCall(name.to_owned()))
        })
    }

    fn check_version<'a>(
        &'a self,
        name: &'a ProcessorName,
        version: Arc<ModuleVersionImage>,
    ) -> BoxFuture<'a, Result<(), ModuleError>> {
        Box::pin(async move {
            for service in &self.0 {
                service.check_version(name, version.clone()).await?;
            }
            Ok(())
        })
    }

    fn follow_version<'a>(&'a self, name: &'a ProcessorName) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            for service in &self.0 {
                service.follow_version(name).await;
            }
        })
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            for service in &self.0 {
                service.stop().await;
            }
        })
    }

    fn abort(&self) {
        self.0.iter().for_each(|service| service.abort());
    }
}
