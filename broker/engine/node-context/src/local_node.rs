//! The engine as its membership in the cluster sees it. Not here: joining and leaving (`levada_membership`).

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use levada_membership::LocalNode;

use crate::broadcast::CatchUp;
use crate::context::Context;

impl LocalNode for Context {
    fn spawn(&self, task: BoxFuture<'static, ()>) {
        Context::spawn(self, task);
    }

    fn is_ready(&self) -> bool {
        Context::is_ready(self)
    }

    fn set_ready(&self) {
        self.ready.store(true, Ordering::Release);
    }

    fn check_join(&self) -> Result<(), String> {
        self.check_store_is_shared()
    }

    fn is_closing(&self) -> bool {
        Context::is_closing(self)
    }

    fn stop_serving(&self) {
        self.ready.store(false, Ordering::Release);
        self.closing.store(true, Ordering::Release);
    }

    fn reconciled(&self) -> BoxFuture<'_, ()> {
        Box::pin(Context::reconciled(self))
    }

    fn catch_up_others(&self, wait: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move { drop(self.ask_others(&CatchUp, wait).await) })
    }
}
