//! Mistakes that a test plants, to show that its checks find them. Without the feature `sim` none can be planted, and
//! the compiler removes them.

/// A rule that is broken on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedFault {
    /// A follower reports records that it has not synced.
    AckBeforeSync,
    /// The leader counts its own records before it has synced them.
    UnsyncedLeaderEnd,
    /// A follower that has diverged cuts to its own high watermark.
    CutToHighWatermark,
    /// The high watermark does not wait for the members of a pending proposal.
    PendingMemberIgnored,
    /// The high watermark moves with too few in-sync replicas.
    MinimumIgnored,
    /// The members of a pending proposal count for the minimum.
    PendingMemberInMinimum,
    /// A follower is added that lacks records which the leader had at its election.
    AddedBelowElectionEnd,
    /// A leader's proposal is applied to another version of the row.
    OldAlterIsr,
    /// A change of the controller is applied to another version of the row.
    OldChangeReplicas,
    /// A leader forgets a proposal that got no result, instead of repeating it.
    ProposalForgotten,
    /// A leader keeps the progress of a follower's former incarnation.
    FormerIncarnation,
    /// Replicas stay eligible when the minimum falls.
    EligibleAfterLowerMinimum,
    /// Replicas stay eligible after an unclean election.
    EligibleAfterUnclean,
    /// The removal of a replica begins no new epoch.
    RemovalKeepsEpoch,
    /// A resignation begins no new epoch.
    ResignationKeepsEpoch,
    /// A follower accepts the response to an earlier fetch.
    LateResponse,
    /// A new leader does not sync its log.
    NewLeaderUnsynced,
    /// A follower continues although it has missed a tombstone that compaction removed.
    DroppedIgnored,
    /// A new leader is settled at once, so coordinators load before all that is committed can be read.
    SettledEarly,
    /// A replica leads after a restart without comparing its log with those of its followers.
    OldLogTrusted,
    /// A leader hands over to any follower whose last batch has a newer epoch.
    NewerEpochSucceeds,
    /// A leader stores the start of its epoch before all replicas that can be elected have cut their logs.
    EpochStartBeforeCuts,
    /// A leader hands over to a follower for records that `epoch_start` excludes.
    EpochStartIgnored,
    /// A replica leads with a log that does not continue what the store has.
    ShortLogLeads,
    /// Local retention does not wait for the store.
    UnstoredRemoved,
    /// A leader uploads records beyond the last stable offset.
    UnstableUploaded,
    /// A node that is no voter rejects each candidate with a shorter log, as in plain Raft.
    NoCredit,
    /// A voter also votes for a shorter log that has its base.
    VoterCredits,
    /// A node that is no voter votes for any log.
    CreditWithoutBase,
    /// The applied members decide whether a node is a voter, and not the newest ones.
    AppliedMembersDecide,
    /// The base lacks the members before the newest ones.
    BaseWithoutMembers,
    /// The base lacks the first entry of the leader that wrote the newest members.
    BaseWithoutTermStart,
    /// The base has the newest members too.
    BaseWithNewestMembers,
    /// A leader changes the voters before an entry of its own term is committed.
    EarlyChangeOfVoters,
    /// The first listed node founds a cluster without the nodes that do not respond.
    SilenceIsEmpty,
    /// The first listed node founds a cluster with nodes that have not seen its present directory.
    FounderNotSeen,
    /// A new cluster serves before each listed node has stored its id.
    FoundingUnguarded,
}

#[cfg(feature = "sim")]
thread_local! {
    static PLANTED: std::cell::Cell<Option<PlantedFault>> = const { std::cell::Cell::new(None) };
}

impl PlantedFault {
    /// Plants a fault, or none, for all code that runs on this thread.
    #[cfg(feature = "sim")]
    pub fn plant(fault: Option<Self>) {
        PLANTED.set(fault);
    }

    /// Whether this fault is planted on this thread.
    #[inline]
    pub fn is_planted(self) -> bool {
        #[cfg(feature = "sim")]
        return PLANTED.get() == Some(self);
        #[cfg(not(feature = "sim"))]
        false
    }
}
