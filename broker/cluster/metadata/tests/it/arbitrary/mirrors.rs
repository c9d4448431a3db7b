//! Random changes of one mirror.

use std::sync::Arc;

use levada_access::Secret;
use levada_metadata::{Migration, MigrationStep, MirrorChange, MirrorPassword, MirrorSpec};
use levada_model::{MirrorName, Offset};

use super::draw::{Draw, one_of};

impl Draw<'_> {
    pub(super) fn mirror_name() -> MirrorName {
        MirrorName::new("shop").expect("within the rule")
    }

    pub(super) fn mirror_change(&mut self) -> MirrorChange {
        let image = self.image;
        let Some(mirror) = image.mirrors.get(&Self::mirror_name()) else {
            return if self.one_in(8) { MirrorChange::RequestCopy } else { MirrorChange::Put(self.mirror_spec()) };
        };
        let other = self.topic_name();
        one_of!(self, MirrorChange {
            1 => Put(self.mirror_spec()),
            1 => Pause(self.one_in(2)),
            1 => RequestCopy,
            2 => PutTable { name: other, declaration: self.maybe(Self::declaration) },
            2 => Depart(self.existing(mirror.tables.keys().cloned(), other)),
            2 => Migrate { table: self.existing(mirror.tables.keys().cloned(), other), step: self.migration_step() },
            2 => NoteLoss,
            2 => Copied(image.mirror_history(mirror)),
            1 => Delete,
        })
    }

    fn migration_step(&mut self) -> MigrationStep {
        let migration = Migration { start: Offset(self.below(4)), declaration: self.maybe(Self::declaration) };
        self.pick(&[
            MigrationStep::Announce(migration.clone()),
            MigrationStep::Withdraw,
            MigrationStep::Erase(migration.start),
            MigrationStep::Commit(migration),
        ])
    }

    fn mirror_spec(&mut self) -> Arc<MirrorSpec> {
        let password = self.maybe(|draw| MirrorPassword::Secret(Secret::new(draw.text())));
        let password = password.unwrap_or(MirrorPassword::Unused);
        Arc::new(MirrorSpec { owner: self.owner(), document: self.text(), password })
    }
}
