//! State machines of the coordinators: consumer groups (members, assignments and committed offsets) of one partition of
//! `__consumer_offsets`, and transactions of one partition of `__transaction_state`. They take events and return effects; time
//! is an argument.
//!
//! Not here: I/O, waiting, reading records, and finding the assignor for a name (the engine does this).

mod coordinator;
mod error;
mod group;
mod producers;
mod records;
mod timers;
mod tracked;
mod transactions;
mod types;

pub use coordinator::Coordinator;
pub use error::{
    AddOffsetsError, ClassicError, DeleteError, JoinError, MarkerError, MemberError, Refusal, StandaloneError,
};
pub use levada_model::TransactionOutcome;
pub use transactions::{
    AddError, BeginError, BodyDigest, EndError, ExecuteError, Executing, HandleError, InitError, Participants,
    Producer, Progress, TransactionCoordinator, TransactionCounts, TransactionError, TransactionHandle,
    TransactionOptions, TransactionState, TransactionStep, TransactionView, WriteMarkers,
};
pub use types::{
    AssignTask, AssignmentEpoch, AssignorFallback, ClassicCaller, ClassicCommit, ClassicJoin, ClassicJoined,
    ClassicPeer, ClassicProtocol, ClassicResponse, ClassicResult, CommitResults, Committed, CoordinatorOptions,
    CoordinatorRecord, Generation, GroupState, GroupSummary, GroupView, LastFetch, MemberCommit, MemberState,
    MemberSummary, MemberView, NewMember, Now, OffsetsMarker, OwnedPartition, PartitionStart, Start, Step, TopicInfo,
    TopicsView, TransactionalAppend,
};
