//! The table of all APIs with their handlers. A handler converts its request, calls the engine, and converts the
//! result.
//!
//! A response has each requested topic and partition, in the order of the request, also if they have errors.
//!
//! The engine often returns without waiting. So a loop with much work for each element calls `consume_budget`, which
//! lets other connections use the thread.

mod access;
mod acls;
mod brokers;
mod classic;
mod configs;
mod consumer;
mod fetch;
mod groups;
mod lookups;
mod metadata;
mod names;
mod nodes;
mod offset_commit;
mod offset_fetch;
mod passwords;
mod produce;
mod producers;
mod quotas;
mod replicas;
mod sasl;
mod settings;
mod share_fetch;
mod share_groups;
mod share_offsets;
mod topics;
mod transactions;

use std::pin::Pin;

use bytes::BytesMut;
use levada_model::HeldBytes;

use crate::call::Call;
use crate::codec::{Api, ApiRequest, Wire};
use crate::failure::ConnectionError;
use crate::messages;

pub(crate) use brokers::has_replacement;
pub(crate) use nodes::unsupported_version;
pub(crate) use produce::{BegunProduce, produce};

/// The approximate memory that one element of a request needs until its response is encoded.
const ELEMENT_BYTES: usize = 256;

/// A running handler.
type Handler<'a> = Pin<Box<dyn Future<Output = Box<dyn Wire + Send>> + Send + 'a>>;

/// What a request may wait for. A long wait ends when the client disconnects.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wait {
    /// The request waits only for the broker's own work.
    Short,
    /// The request waits for records, or until the engine closes.
    ForRecords,
    /// The request waits for the other members of its group. They cannot join during a shutdown.
    ForMembers,
}

/// Does something for the request type of each API.
#[cfg(feature = "testing")]
pub trait ApiVisitor {
    /// Called once for each API.
    fn visit<R: ApiRequest>(&mut self);
}

/// Produce has no row, because it returns its response later.
macro_rules! handlers {
    ($($message:ident => $handler:path,)*) => {
        /// All APIs that the broker offers.
        pub static APIS: &[&Api] = &[messages::produce::Request::API, $(messages::$message::Request::API),*];

        /// Decodes a request other than Produce, and returns its handler.
        pub(crate) fn handle<'a>(
            call: &'a Call<'a>,
            api: &Api,
            body: BytesMut,
            memory: &mut HeldBytes,
        ) -> Result<Handler<'a>, ConnectionError> {
            $(if api.key == messages::$message::Request::API.key {
                let request: messages::$message::Request = decode(call.version, body, memory)?;
                return Ok(Box::pin(async move {
                    let response: messages::$message::Response = $handler(call, request).await;
                    Box::new(response) as Box<dyn Wire + Send>
                }));
            })*
            Err(ConnectionError::UnknownApi(api.key))
        }

        /// Calls the visitor for all APIs.
        #[cfg(feature = "testing")]
        pub fn visit_apis(visitor: &mut impl ApiVisitor) {
            visitor.visit::<messages::produce::Request>();
            $(visitor.visit::<messages::$message::Request>();)*
        }
    };
}

handlers! {
    fetch => fetch::fetch,
    list_offsets => lookups::list_offsets,
    offset_for_leader_epoch => lookups::offset_for_leader_epoch,
    metadata => metadata::metadata,
    describe_topic_partitions => metadata::describe_topic_partitions,
    api_versions => nodes::api_versions,
    describe_cluster => nodes::describe_cluster,
    describe_log_dirs => nodes::describe_log_dirs,
    find_coordinator => nodes::find_coordinator,
    elect_leaders => replicas::elect_leaders,
    alter_partition_reassignments => replicas::alter_partition_reassignments,
    list_partition_reassignments => replicas::list_partition_reassignments,
    create_topics => topics::create_topics,
    delete_topics => topics::delete_topics,
    create_partitions => topics::create_partitions,
    delete_records => topics::delete_records,
    describe_configs => configs::describe_configs,
    alter_configs => configs::alter_configs,
    incremental_alter_configs => configs::incremental_alter_configs,
    list_config_resources => configs::list_config_resources,
    join_group => classic::join_group,
    sync_group => classic::sync_group,
    heartbeat => classic::heartbeat,
    leave_group => classic::leave_group,
    consumer_group_heartbeat => consumer::consumer_group_heartbeat,
    list_groups => groups::list_groups,
    describe_groups => groups::describe_groups,
    consumer_group_describe => groups::consumer_group_describe,
    delete_groups => groups::delete_groups,
    share_group_heartbeat => share_groups::share_group_heartbeat,
    share_group_describe => share_groups::share_group_describe,
    share_fetch => share_fetch::share_fetch,
    share_acknowledge => share_fetch::share_acknowledge,
    describe_share_group_offsets => share_offsets::describe_share_group_offsets,
    alter_share_group_offsets => share_offsets::alter_share_group_offsets,
    delete_share_group_offsets => share_offsets::delete_share_group_offsets,
    offset_commit => offset_commit::offset_commit,
    txn_offset_commit => offset_commit::txn_offset_commit,
    offset_delete => offset_commit::offset_delete,
    offset_fetch => offset_fetch::offset_fetch,
    init_producer_id => transactions::init_producer_id,
    add_partitions_to_txn => transactions::add_partitions_to_txn,
    add_offsets_to_txn => transactions::add_offsets_to_txn,
    end_txn => transactions::end_txn,
    describe_producers => producers::describe_producers,
    describe_transactions => producers::describe_transactions,
    list_transactions => producers::list_transactions,
    sasl_handshake => sasl::sasl_handshake,
    sasl_authenticate => sasl::sasl_authenticate,
    describe_acls => acls::describe_acls,
    create_acls => acls::create_acls,
    delete_acls => acls::delete_acls,
    describe_user_scram_credentials => passwords::describe_user_scram_credentials,
    alter_user_scram_credentials => passwords::alter_user_scram_credentials,
    describe_client_quotas => quotas::describe_client_quotas,
    alter_client_quotas => quotas::alter_client_quotas,
}

impl Wait {
    pub(crate) fn of(api: &Api) -> Self {
        if [messages::fetch::Request::API.key, messages::share_fetch::Request::API.key].contains(&api.key) {
            Self::ForRecords
        } else if [messages::join_group::Request::API.key, messages::sync_group::Request::API.key].contains(&api.key) {
            Self::ForMembers
        } else {
            Self::Short
        }
    }
}

/// Whether a client may send such a request before it has logged in.
pub(crate) fn is_open(api: &Api) -> bool {
    use messages::{api_versions, sasl_authenticate, sasl_handshake};
    [api_versions::Request::API.key, sasl_handshake::Request::API.key, sasl_authenticate::Request::API.key]
        .contains(&api.key)
}

/// Decodes a request, and adds its elements to `memory`. Bytes after it are ignored, as in Kafka: librdkafka sends
/// some.
pub(crate) fn decode<R: ApiRequest>(
    version: i16,
    body: BytesMut,
    memory: &mut HeldBytes,
) -> Result<R, ConnectionError> {
    let decoded = R::API.request_decoder(version, body).and_then(|mut input| Ok((input.read()?, input.elements())));
    let (request, elements) = decoded.map_err(|error| ConnectionError::Request { api: R::API, version, error })?;
    let more = elements * ELEMENT_BYTES;
    let bytes = memory.bytes() + more;
    // A frame that has waited for its memory must not fail because of a few elements.
    if memory.set(bytes) || more <= levada_model::limits::INCOMING_BYTES_FREE {
        Ok(request)
    } else {
        Err(ConnectionError::OutOfMemory { bytes })
    }
}
