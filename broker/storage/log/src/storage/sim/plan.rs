//! What a power cut does: the list of things that are not yet durable, and a fate for each.

use levada_model::SplitMix;

/// Something that was done and is not yet durable; each survives a power cut or not, independently of all others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pending {
    /// A name that was created, renamed or removed in a directory that was not synced since; a rename is one thing.
    Name {
        /// What was done.
        operation: &'static str,
        /// The path that it was done to.
        path: String,
    },
    /// A file's length.
    Length { path: String },
    /// One written block of a file.
    Block {
        path: String,
        /// The block's index in the file.
        block: u64,
    },
}

/// What becomes of one pending thing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The disk has what it had at the last sync.
    Lost,
    /// The disk has what was written.
    Kept,
    /// For a block, `bytes` new bytes were written and the rest is old. For a length, the file has `bytes` more than
    /// its shortest length since its last sync. A name is never torn: it is kept.
    Torn { bytes: usize },
}

/// Decides the fate of every pending thing.
#[derive(Clone, Debug)]
pub struct CrashPlan(Plan);

#[derive(Clone, Debug)]
enum Plan {
    All(Fate),
    Fates(Vec<Fate>),
    Seeded { seed: u64, tear_unit_bytes: usize },
}

impl CrashPlan {
    /// Nothing that pends survives: the cruellest honest disk.
    pub fn all_lost() -> Self {
        Self(Plan::All(Fate::Lost))
    }

    /// Everything survives: the luckiest.
    pub fn all_kept() -> Self {
        Self(Plan::All(Fate::Kept))
    }

    /// A fate for each thing in the order of [`SimStorage::pending`](super::SimStorage::pending); what is not named is
    /// lost.
    pub fn fates(fates: Vec<Fate>) -> Self {
        Self(Plan::Fates(fates))
    }

    /// The thing at index `n` survives if bit `n` is set. All subsets of up to 64 things are the numbers below `2^n`.
    pub fn bits(kept: u64) -> Self {
        let fates = (0..u64::BITS).map(|bit| if kept >> bit & 1 == 1 { Fate::Kept } else { Fate::Lost });
        Self(Plan::Fates(fates.collect()))
    }

    /// Each thing is lost, kept or torn at a multiple of `tear_unit_bytes` (512 for a disk's sectors, 1 for anything),
    /// by a number that `seed` alone decides.
    pub fn seeded(seed: u64, tear_unit_bytes: usize) -> Self {
        assert!(tear_unit_bytes > 0, "a tear has a unit");
        Self(Plan::Seeded { seed, tear_unit_bytes })
    }

    /// The fates of `count` things.
    pub(super) fn decide(&self, count: usize, block_bytes: usize) -> Vec<Fate> {
        match &self.0 {
            Plan::All(fate) => vec![*fate; count],
            Plan::Fates(fates) => (0..count).map(|index| fates.get(index).copied().unwrap_or(Fate::Lost)).collect(),
            Plan::Seeded { seed, tear_unit_bytes } => {
                let mut random = SplitMix::new(*seed);
                let units = (block_bytes / tear_unit_bytes).max(1) as u64;
                let fates = (0..count).map(|_| match random.draw() % 5 {
                    0 | 1 => Fate::Lost,
                    2 | 3 => Fate::Kept,
                    _ => Fate::Torn { bytes: (random.draw() % units) as usize * tear_unit_bytes },
                });
                fates.collect()
            }
        }
    }
}
