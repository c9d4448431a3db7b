"""Which warning fits which cause of a difference. Only this file knows the codes of warnings."""

from enum import Enum, auto

from broker import Json


class Cause(Enum):
    # These two excuse nothing, because the oracle applies the documented NULLs and skips.
    BAD_RECORDS = auto()
    ADVICE = auto()
    PAUSE = auto()
    # Plain SQL has replaced a definition, and the user has not rebuilt its result yet.
    REPLACEMENT = auto()
    MIGRATION = auto()
    RENAMED_FIELD = auto()
    RETENTION = auto()
    COMPACTION = auto()
    # A stream looks up rows in a table for which the join does not wait, or which has rows of an earlier definition.
    LAGGING_TABLE = auto()
    REBUILT_TABLE = auto()
    # An order-dependent aggregate reads a stream that several tasks write.
    MIXED_ORDER = auto()
    OTHER = auto()


FITTING_CODES = {
    Cause.BAD_RECORDS: {"late", "skipped", "failed", "dead-lettered", "module-failed", "null-value", "null-group"},
    Cause.ADVICE: {"advice", "processor-waiting"},
    Cause.PAUSE: {"writer-behind", "stale-view"},
    Cause.REPLACEMENT: {
        "mixed-definitions",
        "missing-column",
        "old-keys",
        "source-changed",
        "doubtful-query",
        "stale-view",
        "writer-behind",
    },
    Cause.MIGRATION: {"source-changed", "doubtful-query", "stale-view", "writer-behind"},
    Cause.RENAMED_FIELD: {"renamed-field"},
    Cause.RETENTION: {"lost"},
    Cause.COMPACTION: {"history-compacted", "tombstones-expired"},
    Cause.LAGGING_TABLE: {"mirror-lookup", "doubtful-query"},
    Cause.REBUILT_TABLE: {"rebuilt-lookup"},
    Cause.MIXED_ORDER: {"out-of-order"},
}


def causes_of(line: Json) -> list[tuple[str, Cause]]:
    """The code of each warning with each cause that it fits, for a `warning` line or the `caught_up` line of a live query."""
    warnings = [line] if line["type"] == "warning" else line.get("warning_details", [])
    codes = [warning.get("code", "unknown") for warning in warnings]
    return [(code, cause) for code in codes for cause in [own for own in FITTING_CODES if code in FITTING_CODES[own]] or [Cause.OTHER]]
