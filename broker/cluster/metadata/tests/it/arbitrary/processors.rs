//! Random modules, processors, webhooks and declarations of SQL.

use std::sync::Arc;

use levada_access::Secret;
use levada_metadata::{
    Clock, EmitSpec, Guarantee, InletImage, InletLogin, ModuleVersionImage, OnError, OperatorKind, OperatorSpec,
    ProcessorSpec, ProcessorStep, SinkKey, SourceKey, SourcePosition, SourceSpec, SourceTime, SqlSpec, StartPosition,
    StateLayout, StatefulSpec, Then, WebhookBody, WebhookImage, WebhookReplies,
};
use levada_model::{
    GroupName, InletName, ModuleDigest, ModuleName, ModuleRef, Offset, PartitionIndex, Principal, ProcessorName,
    Timestamp, TopicId, TopicName,
};

use super::draw::Draw;

impl Draw<'_> {
    pub(super) fn module(&mut self) -> ModuleName {
        ModuleName::new(self.pick(&["m", "n"])).expect("within the rule")
    }

    pub(super) fn module_version(&mut self) -> ModuleVersionImage {
        ModuleVersionImage {
            digest: ModuleDigest([self.below(4); 32]),
            size_bytes: 1,
            worlds: Vec::new(),
            config_schema: None,
            created_at: Timestamp(0),
            chunks: Vec::new(),
            interpreter: None,
        }
    }

    pub(super) fn processor(&mut self) -> ProcessorName {
        ProcessorName::new(self.pick(&["q", "r"])).expect("within the rule")
    }

    pub(super) fn owner(&mut self) -> Principal {
        Principal::named(&self.text())
    }

    /// A processor with one step.
    pub(super) fn spec(&mut self) -> Arc<ProcessorSpec> {
        let topics = self.pick(&[["a", "b"], ["b", "a"]]);
        let [source, sink] = topics.map(|name| TopicName::new(name).expect("within the rule"));
        let module = ModuleRef { name: self.module(), version: None };
        let mut source = SourceSpec::new(source, StartPosition::Earliest);
        let mut kind = OperatorKind::Count;
        if self.one_in(4) {
            source.name = self.maybe(Draw::text);
            source.group_by = self.maybe(|_| SourceKey::Key);
            source.timestamp = self.maybe(|_| SourceTime::Record);
            kind = OperatorKind::Stateful(StatefulSpec {
                module: module.clone(),
                config: self.text(),
                rules_topic: None,
                clock: Clock::Event,
                grace_ms: 0,
                sorted: false,
                shared_time: false,
                state_bytes_max: None,
                ttl_ms: self.maybe(|_| 1),
                outputs: vec![("more".to_owned(), sink.clone())],
            });
        } else if self.one_in(2) {
            let text = r#"{"subtract":true}"#.to_owned();
            kind = OperatorKind::Sql { text, module: Some((module.clone(), "{}".to_owned())) };
        }
        Arc::new(ProcessorSpec {
            sources: vec![source],
            timestamp: None,
            time_unit: None,
            steps: vec![ProcessorStep::Transform { module, config: "{}".to_owned() }],
            operator: self.one_in(2).then_some(OperatorSpec {
                group_by: None,
                window: None,
                kind,
                emit: EmitSpec::Changes,
                idle_ms: None,
                shared_time: false,
                has_default_grace: false,
                state_bytes_max: None,
                late: None,
                sink_key: SinkKey::Window,
            }),
            sink,
            keeps_null_keys: self.one_in(2),
            sink_format: None,
            on_error: OnError { attempts: 1, then: Then::Skip },
            guarantee: Guarantee::ExactlyOnce,
            commit_interval_ms: 0,
            sql: SqlSpec::default(),
            document: "{}".to_owned(),
        })
    }

    /// A layout with new topic ids.
    pub(super) fn layout(&mut self) -> StateLayout {
        let next = Offset(self.below(9));
        let position =
            SourcePosition { topic: TopicId(self.id()), partition: PartitionIndex(0), next, leader_epoch: None };
        StateLayout {
            task_count: self.pick(&[1, 2]),
            change_log: TopicId(self.id()),
            groups: self.maybe(|draw| TopicId(draw.id())),
            rows: None,
            positions: vec![position],
        }
    }

    /// Usually a layout that keeps the tasks and the change log of this processor.
    pub(super) fn repartitioned_layout(&mut self, processor: &ProcessorName) -> StateLayout {
        let new = self.layout();
        let Some(state) = self.image.states.get(processor) else { return new };
        StateLayout {
            task_count: state.layout.task_count,
            change_log: self.topic_id_near(state.layout.change_log),
            ..new
        }
    }

    pub(super) fn queue(&mut self) -> GroupName {
        GroupName::new(self.pick(&["jobs", "mail/eu"])).expect("within the rule")
    }

    pub(super) fn inlet_name(&mut self) -> InletName {
        InletName::new(self.pick(&["shop", "chat"])).expect("within the rule")
    }

    pub(super) fn inlet(&mut self) -> Arc<InletImage> {
        let secret = self.maybe(|draw| InletLogin::Secret {
            current: Secret::new(draw.text()),
            old: draw.maybe(|draw| (Secret::new(draw.text()), draw.time())),
        });
        Arc::new(InletImage {
            owner: self.owner(),
            created_at: self.time(),
            topic: self.topic_name(),
            document: self.text(),
            decoder: self.maybe(|draw| (ModuleRef { name: draw.module(), version: None }, "{}".to_owned())),
            login: secret.unwrap_or(InletLogin::Token),
        })
    }

    /// A webhook with one step or none.
    pub(super) fn webhook(&mut self) -> Arc<WebhookImage> {
        let module = self.maybe(|draw| ModuleRef { name: draw.module(), version: None });
        Arc::new(WebhookImage {
            owner: self.owner(),
            topic: self.topic_name(),
            url: Secret::new(self.text()),
            concurrency: 1,
            timeout_ms: 1,
            steps: module
                .map(|module| ProcessorStep::Transform { module, config: "{}".to_owned() })
                .into_iter()
                .collect(),
            steps_text: self.text(),
            body: self.pick(&[WebhookBody::Value, WebhookBody::Record]),
            headers: self.list(0..2, |draw| (draw.text(), Secret::new(draw.text()))).into_iter().collect(),
            secret: Secret::new(self.text()),
            old_secret: self.maybe(|draw| (Secret::new(draw.text()), draw.time())),
            replies: self.maybe(|draw| WebhookReplies {
                topic: draw.topic_name(),
                with_record: draw.one_in(2),
                statuses: draw.list(0..2, |_| 404),
            }),
        })
    }

    pub(super) fn declaration(&mut self) -> Arc<String> {
        Arc::new(self.text())
    }
}
