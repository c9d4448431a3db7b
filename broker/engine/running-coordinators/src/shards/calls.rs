//! How a kind of coordinators declares its calls, so that any node can make them.
//!
//! Not here: how a call reaches its coordinator (`route`), and how that node runs it (`serving`).

use futures_util::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{CoordinatorHandle, Kind};

/// The calls of one kind of coordinators, as [`coordinator_calls`] declares them.
pub trait CoordinatorCall<K: Kind>: Clone + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The results of all calls.
    type Reply: Serialize + DeserializeOwned + Send + Sync + 'static;

    fn delivery(&self) -> Delivery;

    /// Runs the call at its coordinator.
    fn run(self, coordinator: &CoordinatorHandle<K>) -> BoxFuture<'_, CallResult<K>>;
}

/// The result of any call of a kind.
pub(crate) type CallResult<K> = Result<<<K as Kind>::Call as CoordinatorCall<K>>::Reply, <K as Kind>::Error>;

/// When a call is sent again that may have run. Its first copy may still arrive later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The call may be sent again at any time: it only reads, or its effect is harmless.
    Repeatable,
    /// Like `Repeatable`, but a success needs no confirmation, because it is harmless even from a deposed coordinator.
    Unconfirmed,
    /// Like `Repeatable`, but the call goes to all coordinators.
    Gathered,
    /// The call may be sent again at any time, and takes effect only once.
    Idempotent,
    /// The call is resent only in a later coordinator epoch, which invalidates the first copy. That could undo later
    /// calls.
    OncePerEpoch,
    /// The call is never sent again: the client's protocol has its own retry. It may wait for a whole rebalance.
    Once,
}

/// Declares the calls of a kind: `DELIVERY Variant = method(arguments) -> result;`.
///
/// The method of [`CoordinatorHandle`] runs a call. A [`Route`](super::Route) gets a method of the same name that works
/// on every node. For a gathered call the [`ShardSet`](super::ShardSet) gets it.
///
/// A call that is one step or one read of the machine needs no such method. Its declaration ends with
/// `=> step(closure)`, `=> read_durable(closure)` or `=> read_latest(closure)`, and the closure uses the arguments.
/// Calls that share another method name it in the same way.
macro_rules! coordinator_calls {
    ($kind:ty: $calls:ident -> $replies:ident;
     $($delivery:ident $variant:ident = $method:ident($($name:ident: $type:ty),*) -> $result:ty
       $(=> $shared:ident $arguments:tt)?;)*) => {
        #[derive(Clone, serde::Serialize, serde::Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum $calls {
            $($variant(($($type,)*)),)*
        }

        #[derive(serde::Serialize, serde::Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum $replies {
            $($variant($result),)*
        }

        impl $crate::shards::CoordinatorCall<$kind> for $calls {
            type Reply = $replies;

            fn delivery(&self) -> $crate::shards::Delivery {
                match self {
                    $(Self::$variant(_) => $crate::shards::Delivery::$delivery,)*
                }
            }

            fn run(
                self,
                coordinator: &$crate::shards::CoordinatorHandle<$kind>,
            ) -> futures_util::future::BoxFuture<'_, $crate::shards::CallResult<$kind>> {
                match self {
                    $(Self::$variant(($($name,)*)) => Box::pin(async move {
                        let result = coordinator_calls!(@run coordinator.$method($($name),*) $($shared $arguments)?);
                        Ok($replies::$variant(result.await?))
                    }),)*
                }
            }
        }

        $(coordinator_calls!(@$delivery $kind, $calls, $replies, $variant, $method($($name: $type),*) -> $result);)*
    };
    (@run $coordinator:ident.$method:ident($($name:ident),*)) => {
        $coordinator.$method($($name),*)
    };
    (@run $coordinator:ident.$method:ident($($name:ident),*) $shared:ident($($argument:expr),*)) => {
        $coordinator.$shared($($argument),*)
    };
    (@Gathered $kind:ty, $calls:ident, $replies:ident, $variant:ident,
     $method:ident($($name:ident: $type:ty),*) -> $result:ty) => {
        impl $crate::shards::ShardSet<$kind> {
            #[doc = concat!("Makes the call `", stringify!($variant), "` at all coordinators.")]
            #[levada_threads::boxed]
            pub async fn $method(
                self: &std::sync::Arc<Self>,
                $($name: $type),*
            ) -> Result<
                $crate::shards::Gathered<$kind, $result>,
                $crate::shards::ShardError,
            > {
                let gathered = self.gather($calls::$variant(($($name,)*)), |reply| {
                    let $replies::$variant(result) = reply else { unreachable!("a call has its own reply") };
                    result
                });
                gathered.await
            }
        }
    };
    (@$delivery:ident $kind:ty, $calls:ident, $replies:ident, $variant:ident,
     $method:ident($($name:ident: $type:ty),*) -> $result:ty) => {
        impl $crate::shards::Route<$kind> {
            #[doc = concat!("Makes the call `", stringify!($variant), "` at this coordinator.")]
            #[levada_threads::boxed]
            pub async fn $method(
                &self,
                $($name: $type),*
            ) -> Result<$result, <$kind as $crate::shards::Kind>::Error> {
                let reply = self.call($calls::$variant(($($name,)*))).await?;
                let $replies::$variant(result) = reply else { unreachable!("a call has its own reply") };
                Ok(result)
            }
        }
    };
}

pub(crate) use coordinator_calls;
