//! A join of two sides: two streams, a stream and a table, or two tables.

use levada_api::{JoinKindWord, ProcessorDocument, ProcessorJoin, RowKindWord};
use levada_metadata::{OperatorKind, OperatorSpec, ProcessorSpec};
use levada_model::limits::{EARLIER_JOIN_GRACE_MS, GRACE_MS_DEFAULT, JSON_INTEGER_MAX};
use levada_sql::RowJoin;
use levada_sql::limits::SQL_JOIN_DELAY_MS_MAX;
use levada_streams::{Grace, JoinKind, JoinOptions, JoinShape, OperatorOptions};

use super::plan::{
    Companions, CompiledOperator, FixedPart, Function, Grouping, Kind, KindField, ResultForm, fixed_inputs, length_ms,
    needs_grace,
};
use super::properties::{
    FailingUnit, OperatorInput, OperatorProperties, ResultMeaning, Routing, StreamTime, TimeUse, Wording,
};
use crate::fields::{Errors, WrongFields, check_ms, check_rules};
use crate::parts::{InvalidDocument, from_text, read_part, to_text};

pub(super) struct Join<'a> {
    pub(super) spec: &'a ProcessorSpec,
    pub(super) operator: &'a OperatorSpec,
    pub(super) text: &'a str,
}

impl KindField for ProcessorJoin {
    fn companions(&self) -> Companions {
        Companions { groups: false, time: true, after: true }
    }

    fn convert(&self, document: &ProcessorDocument, errors: &mut Errors) -> Option<OperatorKind> {
        let sides: Vec<_> = self.left.topics().chain(self.right.topics()).collect();
        let sources = &document.sources;
        let has_sides = sides.iter().all(|side| sources.iter().any(|source| source.topic == **side));
        if !has_sides || sources.iter().any(|source| !sides.contains(&&source.topic)) {
            errors.push("/sources", "expected the topics of both sides of the join, and no other");
        }
        let steps =
            [errors.steps("/join/left/steps", &self.left.steps), errors.steps("/join/right/steps", &self.right.steps)];
        let grace_ms = if is_of_streams(self) { self.grace_ms.or(Some(GRACE_MS_DEFAULT)) } else { self.grace_ms };
        Some(OperatorKind::Join { text: to_text(&Self { grace_ms, ..self.clone() }), steps })
    }

    fn fixed_parts(&self, document: &ProcessorDocument) -> Vec<FixedPart> {
        let Self { left, right, .. } = self;
        let mut parts = vec![
            ("/join/kind", to_text(&self.kind)),
            ("/join/before_ms", to_text(&self.before_ms)),
            ("/join/after_ms", to_text(&self.after_ms)),
            ("/join/left/topic", left.topic.clone()),
            ("/join/left/on", to_text(&left.on)),
            ("/join/right/on", to_text(&right.on)),
            ("/join/left/row", to_text(&left.row)),
            ("/join/right/row", to_text(&right.row)),
            ("/join/left/steps", to_text(&left.steps)),
            ("/join/right/steps", to_text(&right.steps)),
        ];
        if !left.window_key.is_empty() || !right.window_key.is_empty() {
            parts.push(("/join/right/window_key", to_text(&[&left.window_key, &right.window_key])));
        }
        parts.extend(fixed_inputs(document));
        parts
    }
}

impl Kind for Join<'_> {
    fn properties(&self) -> OperatorProperties {
        let options = from_text(self.text).as_ref().map(join_options);
        let shape = options.map(|options| options.shape);
        let late = match shape {
            Some(JoinShape::StreamTable { .. }) => {
                "late for the join, because the table's row of their time is gone: raise history_ms, or \
                 min.compaction.lag.ms of the table's topic"
            }
            _ => "late for the join, so partners may be missing: raise grace_ms, or sort the input by time",
        };
        let stream_time = match options {
            Some(JoinOptions { shape: JoinShape::Tables | JoinShape::ForeignKey { .. }, .. }) => StreamTime::Unused,
            Some(JoinOptions { shape: JoinShape::StreamTable { history: Grace::RealTime }, .. }) => StreamTime::Delayed,
            // A row without a partner appears when no partner can come.
            Some(JoinOptions { shape: JoinShape::Streams { .. }, kind }) if kind != JoinKind::Inner => {
                StreamTime::GivesRows
            }
            _ => StreamTime::Closes,
        };
        OperatorProperties {
            input: OperatorInput::Row,
            time_use: TimeUse::Windows,
            routing: match shape {
                // With several tasks, the tombstone for an old foreign key could overtake the row for the new one.
                Some(JoinShape::ForeignKey { .. }) => Routing::OneTask,
                _ => Routing::Repartitioned,
            },
            stream_time,
            has_rounds: true,
            results: ResultMeaning::Records,
            has_entries: false,
            collects_history: stream_time == StreamTime::Unused,
            failing_unit: FailingUnit::Window,
            wording: Wording { late, ..Wording::WINDOWS },
        }
    }

    fn check(&self, wrong: &mut WrongFields) {
        if let Some(join) = from_text(self.text) {
            check_join(&join, self.operator, wrong);
        }
    }

    fn grouping(&self) -> Result<Grouping, InvalidDocument> {
        Ok(Grouping::Sides(Box::new(read_part(self.text)?)))
    }

    fn compile(&self) -> Result<CompiledOperator<'_>, InvalidDocument> {
        let join: ProcessorJoin = read_part(self.text)?;
        Ok(CompiledOperator {
            options: OperatorOptions::Join(join_options(&join)),
            function: Function::None,
            form: ResultForm::Join,
            columns: Some(RowJoin::new(&join)?.columns()),
            steps: &self.spec.steps,
        })
    }
}

/// The join of a stored document.
pub(crate) fn join_of(spec: &ProcessorSpec) -> Option<ProcessorJoin> {
    let OperatorKind::Join { text, .. } = &spec.operator.as_ref()?.kind else { return None };
    from_text(text)
}

/// The join of a stored document, if a stream looks up a table in it.
pub(crate) fn stream_table_of(spec: &ProcessorSpec) -> Option<ProcessorJoin> {
    join_of(spec).filter(|join| (join.left.row.kind, join.right.row.kind) == (RowKindWord::Stream, RowKindWord::Table))
}

/// Whether both sides of a join are streams.
pub(crate) fn is_of_streams(join: &ProcessorJoin) -> bool {
    (join.left.row.kind, join.right.row.kind) == (RowKindWord::Stream, RowKindWord::Stream)
}

fn join_options(join: &ProcessorJoin) -> JoinOptions {
    let shape = match (join.left.row.kind, join.right.row.kind) {
        (RowKindWord::Stream, RowKindWord::Stream) => JoinShape::Streams {
            before_ms: length_ms(join.before_ms.unwrap_or(u64::MAX)),
            after_ms: length_ms(join.after_ms.unwrap_or(u64::MAX)),
            grace_ms: length_ms(join.grace_ms.unwrap_or(EARLIER_JOIN_GRACE_MS)),
        },
        (RowKindWord::Stream, RowKindWord::Table) => JoinShape::StreamTable {
            history: join.history_ms.map_or(Grace::RealTime, |ms| Grace::EventTime(length_ms(ms))),
        },
        (RowKindWord::Table, _) if join.is_foreign_key() => {
            JoinShape::ForeignKey { keeps_left_time: join.keeps_left_time }
        }
        (RowKindWord::Table, _) => JoinShape::Tables,
    };
    let kind = match join.kind {
        JoinKindWord::Inner => JoinKind::Inner,
        JoinKindWord::Left => JoinKind::Left,
        JoinKindWord::Right => JoinKind::Right,
        JoinKindWord::Full => JoinKind::Full,
    };
    JoinOptions { shape, kind }
}

fn check_join(join: &ProcessorJoin, operator: &OperatorSpec, wrong: &mut WrongFields) {
    let [is_left_table, is_right_table] = [&join.left, &join.right].map(|side| side.row.kind == RowKindWord::Table);
    if is_left_table && !is_right_table {
        return check_rules(&[(true, "/join/left/row/kind", "a stream that joins a table is the left side")], wrong);
    }
    let is_look_up = is_right_table && join.left.on.is_some();
    let keeps_right = matches!(join.kind, JoinKindWord::Right | JoinKindWord::Full);
    let only_streams = "only a join of two streams has it";
    let needs_key = "a stream needs the expressions of its join key";
    let needs_bound = "a join of two streams needs it, so that old rows leave the state";
    let rules = [
        (!is_left_table && join.left.on.is_none(), "/join/left/on", needs_key),
        (!is_right_table && join.right.on.is_none(), "/join/right/on", needs_key),
        (is_right_table && join.right.on.is_some(), "/join/right/on", "the right table joins on its own key"),
        (is_look_up && keeps_right, "/join/kind", "expected inner or left, since the left rows look up the right ones"),
        (!is_right_table && join.before_ms.is_none(), "/join/before_ms", needs_bound),
        (!is_right_table && join.after_ms.is_none(), "/join/after_ms", needs_bound),
        (is_right_table && join.before_ms.is_some(), "/join/before_ms", only_streams),
        (is_right_table && join.after_ms.is_some(), "/join/after_ms", only_streams),
        (is_right_table && operator.idle_ms.is_some(), "/idle_ms", only_streams),
        (is_right_table && operator.shared_time, "/shared_time", only_streams),
        (is_left_table && operator.late.is_some(), "/late", "a join of two tables has no late records"),
        (
            join.keeps_left_time && !join.is_foreign_key(),
            "/join/keeps_left_time",
            "only a join on a foreign key has it",
        ),
        (is_left_table && join.grace_ms.is_some(), "/join/grace_ms", "a join of two tables has no grace period"),
        (
            is_left_table == is_right_table && join.history_ms.is_some(),
            "/join/history_ms",
            "only a join of a stream and a table has it",
        ),
    ];
    check_rules(&rules, wrong);
    if operator.has_default_grace && join.kind != JoinKindWord::Inner {
        wrong.push(("/join/grace_ms".to_owned(), needs_grace("a row without a partner")));
    }
    let grace_ms_max = if is_right_table { SQL_JOIN_DELAY_MS_MAX } else { JSON_INTEGER_MAX };
    for (at, ms, ms_max) in [
        ("/join/before_ms", join.before_ms, JSON_INTEGER_MAX),
        ("/join/after_ms", join.after_ms, JSON_INTEGER_MAX),
        ("/join/grace_ms", join.grace_ms, grace_ms_max),
        ("/join/history_ms", join.history_ms, JSON_INTEGER_MAX),
    ] {
        check_ms(at, ms.unwrap_or(0), 0..=ms_max, wrong);
    }
}
