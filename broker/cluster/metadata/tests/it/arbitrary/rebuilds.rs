//! Random steps of one rebuild. It has no stages, because these need plans: the tests of queries have those.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_metadata::{Rebuild, RebuildChange, RebuildPhase};
use levada_model::ProcessorName;

use super::draw::{Draw, one_of};

impl Draw<'_> {
    pub(super) fn rebuild_id() -> ProcessorName {
        ProcessorName::new("__rebuild.1").expect("it is a valid name")
    }

    pub(super) fn rebuild_change(&mut self) -> RebuildChange {
        let phase = self.image.rebuilds.values().next().map(|rebuild| rebuild.phase);
        let [none, building, overtaking, copying, failed] = [
            None,
            Some(RebuildPhase::Building),
            Some(RebuildPhase::Overtaking),
            Some(RebuildPhase::Copying),
            Some(RebuildPhase::Failed),
        ]
        .map(|needed| if needed == phase { 20 } else { 1 });
        one_of!(self, RebuildChange {
            none => Begin { rebuild: self.rebuild(), shadows: Vec::new() },
            4 => Report { percent: 50, message: None },
            building => Fail("it was cancelled".to_owned()),
            building => Publish(Vec::new()),
            overtaking => Freeze,
            copying => Finish { positions: BTreeMap::new(), published: BTreeMap::new() },
            failed => Forget,
        })
    }

    fn rebuild(&mut self) -> Arc<Rebuild> {
        Arc::new(Rebuild {
            id: Self::rebuild_id(),
            owner: self.owner(),
            stages: Vec::new(),
            results: Vec::new(),
            deleted: Vec::new(),
            declarations: Vec::new(),
            phase: RebuildPhase::Building,
            percent: 0,
            message: None,
        })
    }
}
