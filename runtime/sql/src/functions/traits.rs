//! What the planner must know about a function without running it. No trait has a default, so the row of a new function
//! does not compile without an answer to each.

/// The traits of one function.
#[derive(Clone, Copy)]
pub(crate) struct Traits {
    pub(crate) reads: Reads,
    pub(crate) evaluates: Evaluates,
    pub(crate) takes: Takes,
    pub(crate) compares: Compares,
    pub(crate) means: Means,
}

/// What the result depends on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reads {
    /// The function reads only its arguments, of one row or of all rows in any order.
    Arguments,
    /// A call without arguments reads the clock. Its query is not shared, and a live query runs again as time passes.
    Clock,
    /// The aggregate counts or weighs its rows, so a record that arrives twice makes the result wrong.
    RowCounts,
    /// Without `ORDER BY`, the function takes the rows in the order of their records, so a query must keep that order.
    RowOrder,
}

/// The arguments that a scalar function evaluates. A module in an argument is called only for the rows that need it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Evaluates {
    All,
    /// The first argument is a condition that chooses one of the two others.
    OneBranch,
    /// Each argument in turn, until one is not NULL.
    UntilNotNull,
}

/// How the planner reads the constants among the arguments.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Takes {
    /// Each constant is taken as it is.
    Values,
    /// All arguments have one type. So beside an array, a string such as `'{a,b}'` is an array too.
    OneType,
    /// The function only normalizes a string for a comparison, so a list as the value of its `?` is a mistake.
    ComparedString,
    /// The second argument is a time pattern of Java, which is checked for common mistakes.
    TimePattern,
}

/// How the function compares values, or the elements of arrays. The planner warns where PostgreSQL would compare the
/// values of a mirrored column in another way.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Compares {
    Nothing,
    /// The function orders the values of each argument.
    Order,
    /// The function orders the values of its second argument.
    OrderOfSecond,
    /// The function tests its arguments for equality.
    Equality,
    /// The second argument names the comparison between the other two.
    ByOperator,
    /// The function matches its first argument against a regular expression.
    ByPattern,
}

/// What the result means beyond its type: the unit of a length of time, whether a time is local, or a type of
/// PostgreSQL. An array has the meaning of its elements.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Means {
    Nothing,
    /// What the first argument means.
    First,
    /// The result comes from any of the arguments.
    Any,
    /// The result comes from any argument after the first.
    Branch,
    /// The result is the first argument, or the default in the third.
    FirstOrDefault,
    /// What the sorted values mean: those of `WITHIN GROUP`, or else the first argument.
    Percentile,
    /// JSON that the function builds. Its arguments may name a whole row by the alias of a source.
    Json,
    /// Milliseconds since 1970.
    Moment,
    /// A time without a zone.
    LocalTime,
    /// A local time, if it is parsed from a literal with a pattern that has no zone.
    ParsedTime,
    /// A time that is local if the argument with this index is.
    TimeOf(usize),
    /// A time that is local if the second argument is, unless a third one names a zone.
    TruncatedTime,
    /// Times that are local if the first argument is, if a third one gives their step.
    Series,
    /// A time in another zone.
    ConvertedTime,
    /// A time from milliseconds, which may be a bound of a window.
    TimeOfMoment,
    /// The text of a time. A length of time is rejected.
    FormattedTime,
    /// The distance between two times, in days or in the unit that the first argument names.
    Distance,
    /// The part of a time or an interval that the first argument names.
    Part,
    /// The part of a time or an interval that the function is named after.
    NamedPart,
}

/// Lets a row give all its traits in one line.
pub(super) const fn traits(
    reads: Reads,
    evaluates: Evaluates,
    takes: Takes,
    compares: Compares,
    means: Means,
) -> Traits {
    Traits { reads, evaluates, takes, compares, means }
}
