//! State machines of the coordinators: consumer groups (members, assignments and committed offsets) and queues of one
//! partition of `__consumer_offsets`, and transactions of one partition of `__transaction_state`. They take events and
//! return effects; time is an argument.
//!
//! Not here: I/O, waiting, reading records, and finding the assignor for a name (the engine does this).

mod coordinator;
mod error;
mod forecast;
mod group;
mod producers;
mod queue;
mod records;
mod saved;
mod timers;
mod tracked;
mod transactions;
mod types;

pub use coordinator::{CONFIGURED_GROUPS_MAX, Coordinator};
pub use error::{
    AddOffsetsError, DeleteError, JoinError, KafkaMemberError, MarkerError, MemberError, Refusal, StandaloneError,
};
pub use forecast::{CatchUp, LogEnd, Outlook, Piece, Reading, ReadingOrigin, Retention, UncommittedPartition};
pub use group::MODULE_PROTOCOLS;
pub use levada_model::TransactionOutcome;
pub use queue::error::{LockRefusal, QueueRefusal};
pub use queue::host::{PageLimits, QueueHost, StoredPage};
pub use queue::types::{
    Acknowledgement, DeadRecords, DeadRun, DeliveredRun, Due, MissingRecords, NewQueue, Outline, OutlineForm,
    OutlineRequest, OutlineSpan, QueueCounts, QueueDelivery, QueueLimit, QueueOwner, QueuePartitionView, QueueReceive,
    QueueScope, QueueStart, QueueView, RangeAcknowledgements, ReceiptAcknowledgement, ReturnedRecord, ShareAssignment,
    ShareHeartbeat, ShareMember,
};
pub use saved::{SavedGroup, SavedQueue};
pub use transactions::{
    AddError, BeginError, BodyDigest, ElectionsView, EndError, ExecuteError, Executing, HandleError, InitError,
    KafkaTransaction, Participants, ProcessorsView, Producer, Progress, ResolveError, TRANSACTION_TIMEOUT_MS_CEILING,
    TransactionCoordinator, TransactionCounts, TransactionError, TransactionHandle, TransactionOptions,
    TransactionState, TransactionStep, TransactionUse, TransactionView, TransactionalIdView, UncleanElections,
    WriteMarkers,
};
pub use types::kafka::{
    ClassicJoin, ClassicJoined, ClassicPeer, ClassicProtocol, ClassicResponse, ClassicResult, ClassicView,
    ConsumerAction, ConsumerAssignment, ConsumerHeartbeat, KafkaCaller, KafkaCommit, KafkaGroup, KafkaMember,
    KafkaOffsets, KafkaSubscription, MatchedTopics,
};
pub use types::{
    AssignTask, AssignmentEpoch, AssignorFallback, CommitResults, Committed, CoordinatorOptions, CoordinatorRecord,
    Generation, GroupState, GroupSummary, GroupView, LastFetch, MemberCommit, MemberState, MemberSummary, MemberView,
    NewMember, Now, OffsetsMarker, OwnedPartition, PartitionStart, Start, Step, TopicInfo, TopicsView,
    TransactionalAppend, split_vote,
};
