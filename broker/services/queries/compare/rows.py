"""Compares the rows of two engines."""

import math
from collections import Counter
from collections.abc import Sequence
from datetime import date, datetime, timedelta
from decimal import Decimal

from broker import Row

EPOCH = datetime(1970, 1, 1)
SHOWN_ROWS_MAX = 8


def difference(expected: Sequence[Row], actual: Sequence[Row], is_ordered: bool = False) -> list[str]:
    """Lines that show how the rows differ; none if they agree. Fractions may differ by the errors of rounding."""
    left = [normalize_row(row) for row in expected]
    right = [normalize_row(row) for row in actual]
    lacking = list((Counter(left) - Counter(right)).elements())
    extra = list((Counter(right) - Counter(left)).elements())
    for row in list(lacking):
        close_row = next((other for other in extra if is_close(row, other)), None)
        if close_row is not None:
            lacking.remove(row)
            extra.remove(close_row)
    if lacking or extra:
        return [
            f"expected {len(left)} rows, found {len(right)}: {len(lacking)} are lacking, and {len(extra)} are extra",
            *(f"lacking {row}" for row in sorted(lacking, key=repr)[:SHOWN_ROWS_MAX]),
            *(f"extra   {row}" for row in sorted(extra, key=repr)[:SHOWN_ROWS_MAX]),
        ]
    if is_ordered:
        for number, (wanted, found) in enumerate(zip(left, right), 1):
            if not is_close(wanted, found):
                return [f"the order differs at row {number}: expected {wanted}, found {found}"]
    return []


def normalize_row(row: Row) -> Row:
    return tuple(map(normalize, row))


def normalize(value: object) -> object:
    """A value of DuckDB as Levada writes it in JSON, in a form that has a hash."""
    if isinstance(value, bool):
        # Python takes True for 1.
        return "TRUE" if value else "FALSE"
    if isinstance(value, datetime):
        return (value - EPOCH) // timedelta(milliseconds=1)
    if isinstance(value, date):
        return (value - EPOCH.date()).days
    if isinstance(value, Decimal):
        return float(value)
    if isinstance(value, float) and math.isnan(value):
        # Levada has no NaN.
        return None
    if isinstance(value, list):
        return normalize_row(tuple(value))
    if isinstance(value, dict):
        return tuple((name, normalize(member)) for name, member in sorted(value.items()))
    return value


def is_close(left: object, right: object) -> bool:
    if isinstance(left, tuple) and isinstance(right, tuple):
        return len(left) == len(right) and all(map(is_close, left, right))
    if isinstance(left, int | float) and isinstance(right, int | float) and float in (type(left), type(right)):
        return math.isclose(left, right, rel_tol=1e-9, abs_tol=1e-7)
    return left == right
