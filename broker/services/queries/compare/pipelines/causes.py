"""Which warning may excuse which difference. Each cause is bad input, or a bound that the user has set."""

from enum import Enum, auto

from broker import Json


class Cause(Enum):
    # These two excuse nothing, because the oracle applies the documented NULLs and skips.
    BAD_RECORDS = auto()
    ADVICE = auto()
    # The user has paused a query. After the pause, its result must be right.
    PAUSE = auto()
    # The database has changed a column, and the query has stopped before it. Its rows must stay as they were.
    MIGRATION = auto()
    # The producer's schema lacks a declared column.
    RENAMED_FIELD = auto()
    # The user's retention has removed records that a paused query had not read.
    RETENTION = auto()
    # The user has compacted a table before a join began to read it. A record whose version is gone is late.
    LOST_VERSIONS = auto()
    # A materialized view with AS OF needs versions that the user has compacted, so the broker refuses its refresh.
    FAILED_REFRESH = auto()
    OTHER = auto()


FITTING_CODES = {
    Cause.BAD_RECORDS: {"late", "skipped", "failed", "dead-lettered", "module-failed", "null-value"},
    Cause.ADVICE: {"advice", "processor-waiting"},
    Cause.PAUSE: {"writer-behind", "stale-view"},
    Cause.MIGRATION: {"source-changed", "stale-view", "writer-behind"},
    Cause.RENAMED_FIELD: {"renamed-field"},
    Cause.RETENTION: {"lost"},
    Cause.LOST_VERSIONS: {"late"},
    Cause.FAILED_REFRESH: {"stale-view"},
}


def causes_of(line: Json) -> list[tuple[str, Cause]]:
    """The code of each warning with each cause that it fits, for a `warning` line or the `caught_up` line of a live query."""
    warnings = [line] if line["type"] == "warning" else line.get("warning_details", [])
    codes = [warning.get("code", "unknown") for warning in warnings]
    return [(code, cause) for code in codes for cause in [own for own in FITTING_CODES if code in FITTING_CODES[own]] or [Cause.OTHER]]
