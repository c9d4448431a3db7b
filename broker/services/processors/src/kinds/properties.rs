//! The properties in which kinds of operators differ. Tasks and runs in memory decide by these properties. Only code
//! that needs a part of one kind, such as the sides of a join or the pointer of a sum, asks for the kind.

use levada_metadata::OperatorSpec;

/// The properties of one operator. They follow from its kind and its document.
#[derive(Clone, Copy)]
pub(crate) struct OperatorProperties {
    pub(crate) input: OperatorInput,
    /// How the time of a record that has its group is used. The sides of a join and the rows of a table get their times
    /// in the earlier steps.
    pub(crate) time_use: TimeUse,
    pub(crate) routing: Routing,
    pub(crate) stream_time: StreamTime,
    /// Whether the operator reads in rounds, each of which waits for the processors that write its sources.
    pub(crate) has_rounds: bool,
    pub(crate) results: ResultMeaning,
    /// Whether users can read the entries of its state. Repartitioned records then name the versions of their steps'
    /// modules.
    pub(crate) has_entries: bool,
    /// Whether a push query gets one row for each key of the history, and then the changes.
    pub(crate) collects_history: bool,
    pub(crate) failing_unit: FailingUnit,
    pub(crate) wording: Wording,
}

/// What an operator gets of each output of the steps.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OperatorInput {
    /// The operator gets only the number that a pointer names.
    Number,
    /// The record, and where it is stored.
    Record,
    /// The record as an event. Each event has its own random numbers, and its record may be emitted as it is stored.
    Event,
    /// A row of SQL, which has the offset of the operator's input.
    Row,
}

/// What an operator does with the time of a row, and so with a row before 1970.
#[derive(Clone, Copy, Default)]
pub(crate) enum TimeUse {
    /// The operator finds windows or partners by the time. The row is skipped.
    #[default]
    Windows,
    /// The operator looks up the table's row of that time, which is the first row. The result keeps the time.
    LookUp,
    /// The operator needs no time. The row gets the time 0, because a record cannot have an earlier one.
    None,
}

/// How records reach the tasks of an operator.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Routing {
    /// A task reads a partition of the source itself, if that has all records of its groups.
    ByGroup,
    /// Records always pass through a repartition task.
    Repartitioned,
    /// Through a repartition task, to one task.
    OneTask,
}

/// What stream time does to an operator.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StreamTime {
    Unused,
    /// Stream time closes parts of the state a day later, so the order in which records advance it does not matter.
    Delayed,
    /// Stream time closes parts of the state, and makes records late. No row waits for it.
    Closes,
    /// Some rows appear only when stream time advances.
    GivesRows,
    /// Like [`GivesRows`](Self::GivesRows), and the records of each task advance the stream time of all tasks, through
    /// a repartition task.
    Shared,
    /// Like [`GivesRows`](Self::GivesRows), and when all stored records are read, stream time is the present, and never
    /// later.
    WallClock,
}

/// What the results of an operator are to their readers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResultMeaning {
    /// The value of a group or a window. A later result may update it.
    Aggregates,
    /// The first rows of a partition. A later result may replace one.
    Ranks,
    /// The changes of the table that it reads, with their rows unchanged.
    Changes,
    /// What it makes of single records.
    Records,
}

/// What has failed, if the operator returns a failure that belongs to no record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FailingUnit {
    /// The value of a window or a group. Its later rows get no further dead letter.
    Window,
    Timer,
}

/// The phrases for an operator in warnings.
#[derive(Clone, Copy)]
pub(crate) struct Wording {
    /// The cause and the remedy for a late record.
    pub(crate) late: &'static str,
    /// What a stopped writer of a source causes.
    pub(crate) stopped_writer: &'static str,
    /// What the records of a partition that is behind may do.
    pub(crate) partition_behind: &'static str,
}

impl OperatorProperties {
    /// Applies the options of a definition that mean the same for all kinds.
    pub(crate) fn with_options(self, operator: &OperatorSpec) -> Self {
        if operator.shared_time { Self { stream_time: StreamTime::Shared, ..self } } else { self }
    }
}

impl StreamTime {
    /// Whether a record can make the next one late.
    pub(crate) fn acts_at_once(self) -> bool {
        !matches!(self, Self::Unused | Self::Delayed)
    }

    /// Whether some rows appear only when stream time advances.
    pub(crate) fn gives_rows(self) -> bool {
        matches!(self, Self::GivesRows | Self::Shared | Self::WallClock)
    }
}

impl Wording {
    pub(crate) const WINDOWS: Self = Self {
        late: "late for a window: raise grace_ms, or sort the input by time",
        stopped_writer: "the windows of this processor stay open",
        partition_behind: "keep windows open",
    };
}
