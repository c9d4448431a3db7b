//! The checks that several calls share. Not here: the rules of grants (`levada_access`).

use levada_coordinator::{KafkaCaller, TransactionHandle, TransactionView};
use levada_engine_errors::{GroupError, TransactionError};
use levada_model::{
    DenialCause, Denied, GroupName, InstanceId, MemberId, Operation, Principal, ProducerId, Resource, TopicId,
    TopicName, TransactionalId,
};
use levada_running_coordinators::{TransactionOffsets, refuse_internal};
use levada_threads::boxed;

use crate::engine::Engine;

/// Topics.
impl Engine {
    /// Checks an operation with topics that a request names by their ids. The call itself handles those that do not
    /// exist.
    pub(super) fn authorize_topic_ids(
        &self,
        who: &Principal,
        operation: Operation,
        ids: &mut dyn Iterator<Item = TopicId>,
    ) -> Result<(), Denied> {
        let topics = self.parts.context.catalog.topics();
        self.parts.context.authorize_topics(who, operation, ids.filter_map(|id| Some(topics.by_id(id)?.name())))
    }

    /// Whether a response may name a topic.
    pub(super) fn sees_topic(&self, who: &Principal, topic: &TopicName) -> bool {
        self.allows(who, Operation::Describe, Resource::Topic(topic))
    }

    /// Works like `sees_topic`, by the topic's id. The id of a deleted topic reveals nothing.
    pub(super) fn sees_topic_id(&self, who: &Principal, id: TopicId) -> bool {
        self.parts.context.catalog.topics().by_id(id).is_none_or(|topic| self.sees_topic(who, topic.name()))
    }
}

/// Groups.
impl Engine {
    /// Checks that `who` may read the group, and that no other principal has joined it with this member id or instance
    /// id.
    pub(super) async fn authorize_member(
        &self,
        who: &Principal,
        group: &GroupName,
        member: Option<&MemberId>,
        instance: Option<&InstanceId>,
    ) -> Result<(), GroupError> {
        self.authorize(who, Operation::Read, Resource::Group(group))?;
        if self.parts.groups.principals(group, member, instance).await?.iter().all(|name| **name == *who.as_str()) {
            return Ok(());
        }
        let denied = Denied::new(who, Operation::Read, Resource::Group(group), DenialCause::OtherMember);
        Err(self.parts.context.access.reject(denied).into())
    }

    /// Works like `authorize_member`, for a request of a Kafka client, with or without a member.
    pub(super) async fn authorize_kafka_member(
        &self,
        who: &Principal,
        group: &GroupName,
        caller: Option<&KafkaCaller>,
    ) -> Result<(), GroupError> {
        let member = caller.map(|caller| &caller.member_id);
        let instance = caller.and_then(|caller| caller.instance_id.as_ref());
        self.authorize_member(who, group, member, instance).await?;
        refuse_internal(group)
    }

    /// Works like [`authorize_member`](Self::authorize_member), but a principal that may also alter the group may
    /// remove any member.
    pub(super) async fn authorize_removal(
        &self,
        who: &Principal,
        group: &GroupName,
        member: Option<&MemberId>,
        instance: Option<&InstanceId>,
    ) -> Result<(), GroupError> {
        if self.allows(who, Operation::Alter, Resource::Group(group)) {
            return self.authorize_member(who, group, None, None).await;
        }
        self.authorize_member(who, group, member, instance).await
    }

    /// Checks offsets that a transaction commits.
    pub(super) async fn authorize_offsets(
        &self,
        who: &Principal,
        offsets: &TransactionOffsets,
    ) -> Result<(), GroupError> {
        let TransactionOffsets { group, member_id, offsets } = offsets;
        self.parts.context.authorize_topics(who, Operation::Read, offsets.iter().map(|offset| &offset.topic))?;
        self.authorize_member(who, group, member_id.as_ref(), None).await
    }
}

/// Transactions.
impl Engine {
    /// Checks that `who` may write in a transaction, or end it as its producer.
    ///
    /// # Errors
    /// If it may not, or the transaction does not exist.
    #[boxed]
    pub async fn authorize_transaction(
        &self,
        who: &Principal,
        transaction: TransactionHandle,
    ) -> Result<(), TransactionError> {
        if self.authorize_without_grants(who)? {
            return self.parts.transactions.refuse_internal(transaction).await;
        }
        self.authorize_id_of(who, transaction.producer_id, &self.parts.transactions.id_of(transaction).await?)
    }

    /// Checks what is possible before the transactional id is known. Returns whether that is all: without grants a
    /// principal may use all ids or none, and a coordinator may be too old to name the id.
    pub(super) fn authorize_without_grants(&self, who: &Principal) -> Result<bool, Denied> {
        self.check_own_login(who, Operation::Write)?;
        if self.parts.context.access.has_principals() {
            return Ok(false);
        }
        self.authorize(who, Operation::Write, Resource::Cluster).map(|()| true)
    }

    /// Checks the transactional id that was found for a producer. The rejection names it only to a principal that may
    /// describe it.
    pub(super) fn authorize_id_of(
        &self,
        who: &Principal,
        producer: ProducerId,
        id: &TransactionalId,
    ) -> Result<(), TransactionError> {
        if id.is_internal() {
            return Err(TransactionError::NotFound);
        }
        let Err(denied) = self.authorize(who, Operation::Write, Resource::TransactionalId(id)) else { return Ok(()) };
        let resource =
            if self.sees_transactional_id(who, id) { id.to_string() } else { format!("of producer {producer}") };
        Err(Denied { resource, ..denied }.into())
    }

    /// Whether a response may name a transactional id.
    pub(super) fn sees_transactional_id(&self, who: &Principal, id: &TransactionalId) -> bool {
        self.allows(who, Operation::Describe, Resource::TransactionalId(id))
    }

    /// Removes the topics and groups that `who` may not describe.
    pub(super) fn hide_participants(&self, who: &Principal, transaction: &mut TransactionView) {
        transaction.participants.partitions.retain(|at| self.sees_topic_id(who, at.topic));
        transaction.participants.groups.retain(|group| self.allows(who, Operation::Describe, Resource::Group(group)));
    }
}
