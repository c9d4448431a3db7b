//! The one mirror of the random commands, and what its tables refuse.

use std::collections::BTreeMap;

use levada_metadata::{Command, Image, MirrorChange, MirrorPassword, MirrorTableState};
use levada_model::TopicName;

use super::Naive;

const TOPIC: &str = "__mirror.shop";

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct NaiveMirror {
    paused: bool,
    copies: u64,
    losses: u64,
    tables: BTreeMap<TopicName, MirrorTableState>,
}

impl Naive {
    /// Whether the command is taken.
    pub(super) fn change_mirror(&mut self, change: &MirrorChange) -> bool {
        if matches!(change, MirrorChange::Put(_)) && self.topics.contains_key(TOPIC) {
            self.mirror.get_or_insert_default();
        }
        let Some(mirror) = &mut self.mirror else { return false };
        match change {
            MirrorChange::Put(_) | MirrorChange::Migrate { .. } | MirrorChange::Copied(_) => {}
            MirrorChange::Pause(paused) => mirror.paused = *paused,
            MirrorChange::RequestCopy => mirror.copies += 1,
            MirrorChange::PutTable { name, .. } if !self.topics.contains_key(name.as_str()) => return false,
            MirrorChange::PutTable { name, declaration } => {
                mirror.tables.insert(name.clone(), MirrorTableState::Published);
                self.declarations.extend(declaration.clone().map(|text| (name.to_string(), text)));
            }
            MirrorChange::Depart(name) => {
                mirror.tables.entry(name.clone()).and_modify(|state| *state = MirrorTableState::Departed);
            }
            MirrorChange::NoteLoss => mirror.losses += 1,
            MirrorChange::Delete => {
                if !self.change_topics(&Command::DeleteTopic { name: TopicName::new(TOPIC).expect("a name") }) {
                    return false;
                }
                self.mirror = None;
            }
        }
        true
    }

    /// Whether the mirror lets a command through. A departed table leaves the mirror when it is dropped.
    pub(super) fn passes_mirror(&mut self, command: &Command) -> bool {
        let Some(NaiveMirror { tables, .. }) = &mut self.mirror else { return true };
        match command {
            // No random topic has the settings that a table must keep.
            Command::AlterTopic { name, .. } | Command::Declare { name, declaration: Some(_) } => {
                !tables.contains_key(name)
            }
            Command::DeleteTopic { name } | Command::Declare { name, declaration: None } => {
                tables.retain(|table, state| table != name || *state == MirrorTableState::Published);
                !tables.contains_key(name)
            }
            _ => true,
        }
    }

    pub(super) fn check_mirror(&self, image: &Image) {
        let real = image.mirrors.values().next().map(|mirror| NaiveMirror {
            paused: mirror.paused,
            copies: mirror.copies,
            losses: mirror.losses,
            tables: mirror.tables.clone(),
        });
        assert_eq!(real, self.mirror);
        for mirror in image.without_secrets().mirrors.values() {
            assert!(!matches!(mirror.spec.password, MirrorPassword::Secret(_)));
            assert!(mirror.migrations.keys().all(|table| mirror.tables.contains_key(table)));
        }
    }
}
