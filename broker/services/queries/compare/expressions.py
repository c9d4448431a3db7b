"""Random expressions, aggregates and calls with OVER. Each has one value in both engines, whatever the order of tied rows.

A template has holes such as `{int}` and `{int2}`, which name a kind of value. Holes with the same name get the same expression.
Where the engines need different texts, `«one¦other»` has that of Levada, and then that of DuckDB.
"""

import re
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from random import Random

from data import CITIES, DAYS, PART_MS, PRODUCTS, START_MS, TIMES, literal

KINDS = ["int", "int", "int", "text", "text", "number", "bool", "time", "date"]
LITERALS = {
    "int": ["0", "1", "2", "3", "5", "(-1)"],
    "number": ["0.25", "1.5", "7.75", "(-2.5)"],
    "text": [literal(text, "VARCHAR") for text in CITIES + PRODUCTS],
    "bool": ["TRUE", "FALSE"],
    "time": [literal(time, "TIMESTAMP") for time in TIMES],
    "date": [literal(day, "DATE") for day in DAYS],
    # The start of a window. As an `int`, it would overflow.
    "millis": [str(START_MS), str(START_MS + PART_MS)],
}

# In these lists, `T` is the kind of the result, or any kind in a comparison.
CHOICES = [
    "COALESCE({T}, {T2})",
    "NULLIF({T}, {T2})",
    "IF({bool3}, {T}, {T2})",
    "CASE WHEN {bool3} THEN {T} END",
    "CASE WHEN {bool3} THEN {T} ELSE {T2} END",
    "GREATEST({T}, {T2})",
]
COMPARISONS = [
    "({T} = {T2})",
    "({T} <> {T2})",
    "({T} < {T2})",
    "({T} >= {T2})",
    "({T} IS NULL)",
    "({T} IS NOT NULL)",
    "({T} IS DISTINCT FROM {T2})",
    "({T} IN ({T2}, {T3}))",
    "({T} NOT IN ({T2}, {T3}))",
    "({T} NOT BETWEEN {T2} AND {T3})",
]
FUNCTIONS = {
    "int": [
        "({int} + {int2})",
        "({int} - {int2})",
        "({int} * 3)",
        "({int} % 3)",
        "MOD({int}, 4)",
        "ABS({int})",
        "({int}::BIGINT «/¦//» 2)",
        "CAST(FLOOR({number}) AS BIGINT)",
        "LENGTH({text})",
        "POSITION('a' IN {text})",
        "EXTRACT(YEAR FROM {time})",
        "EXTRACT(QUARTER FROM {date})",
        "EXTRACT(WEEK FROM {time})",
        "EXTRACT(DOW FROM {time})",
        "EXTRACT(DOY FROM {date})",
        "EXTRACT(MINUTE FROM {time})",
        "YEAR({date})",
        "MONTH({time})",
        "DAY({time})",
        "HOUR({time})",
        "DATEDIFF('day', {time}, {time2})",
        "DATEDIFF('month', {date}, {date2})",
        "DATEDIFF('hour', {time}, {time2})",
        "({date} - {date2})",
    ],
    "number": [
        "({number} + {int})",
        "({number} - {number2})",
        "({number} * 1.5)",
        "({number} * ({int} % 4))",
        "({int}::DOUBLE / 4)",
        "CAST({int} AS FLOAT)",
        "CAST({int} AS NUMERIC(12, 2))",
        "ABS({number})",
        "CEIL({number})",
    ],
    "text": [
        "({text} || {text2})",
        "CONCAT({text}, '#', {int})",
        "UPPER({text})",
        "LOWER({text})",
        "TRIM({text})",
        "SUBSTR({text}, 2, 3)",
        "SUBSTRING({text} FROM 2 FOR 2)",
        "LEFT({text}, 2)",
        "RIGHT({text}, 3)",
        "SPLIT_PART({text}, '-', 2)",
        "REPLACE({text}, 'a', 'o')",
        "('n' || {int}::TEXT)",
        "LEFT(MD5({text}), 4)",
    ],
    "bool": [
        "({bool} AND {bool2})",
        "({bool} OR {bool2})",
        "(NOT {bool})",
        "({bool} IS TRUE)",
        "({bool} IS NOT TRUE)",
        "({bool} IS NOT FALSE)",
        "({text} LIKE '%a%')",
        "({text} ILIKE '%T%')",
        "({text} NOT ILIKE 'é_o%')",
        "({int} < {number})",
        "({date} <= {time})",
        "({date} < CURRENT_DATE + INTERVAL 99 YEAR)",
        "({time} > CURRENT_TIMESTAMP - INTERVAL 99 YEAR)",
        # DuckDB takes two NULLs in a pair for equal.
        "«(({int}, {int2}) IN ((1, 2), (3, 3)))¦({int} = 1 AND {int2} = 2 OR {int} = 3 AND {int2} = 3)»",
    ],
    "time": [
        "({time} + INTERVAL '90' MINUTE)",
        "({time} - INTERVAL '1 day')",
        "({time} + INTERVAL 1 MONTH)",
        "({time} - INTERVAL '1' YEAR)",
        "({time} + INTERVAL '2 hours 30 seconds')",
        "DATE_TRUNC('hour', {time})",
        "DATE_TRUNC('day', {time})",
        "DATE_TRUNC('week', {time})",
        "DATE_TRUNC('month', {time})",
        "CAST({date} AS TIMESTAMP)",
        "«CONVERT_TZ({time}, 'UTC', 'Europe/Lisbon')¦timezone('Europe/Lisbon', timezone('UTC', {time}))»",
    ],
    "millis": ["({millis} + 30000)"],
    "date": ["{time}::DATE", "({date} + 30)", "CAST({date} + INTERVAL '1' MONTH AS DATE)", "CAST(DATE_TRUNC('year', {date}) AS DATE)"],
}

# FILTER and OVER take the place of `@`.
ANY_AGGREGATES = ["MIN({T})@", "MAX({T})@"]
AGGREGATES = {
    "int": [
        "COUNT(*)@",
        "COUNT({text})@",
        "COUNT(DISTINCT {int})@",
        "COUNT_IF({bool})@",
        "SUM({int})@",
        "SUM(DISTINCT {int})@",
        # The order includes the value, so that a tie has one result.
        "MAX_BY({int} % 10, {int2} * 100 + {int} % 10)@",
        "MIN_BY({int} % 10, {int2} * 100 + {int} % 10)@",
        "«PERCENTILE_DISC(0.5) WITHIN GROUP (ORDER BY {int})¦quantile_disc({int}, 0.5)»@",
        # It is exact for so few values.
        "«APPROX_COUNT_DISTINCT({int} % 5)¦COUNT(DISTINCT {int} % 5)»@",
    ],
    "number": ["SUM({number})@", "«MEDIAN({number})¦MEDIAN({number}::DOUBLE)»@", "MEDIAN({int})@"],
    "text": [
        "STRING_AGG(LEFT({text}, 1), '' ORDER BY LEFT({text}, 1))@",
        "STRING_AGG({text}, ',' ORDER BY ABS({int}) DESC, {text} || '')@",
        "STRING_AGG(DISTINCT LOWER({text}), '+' ORDER BY LOWER({text}))@",
        "MAX_BY(UPPER({text}), {text})@",
        "«ARRAY_JOIN¦array_to_string»(ARRAY_AGG(CONCAT({int}, '') ORDER BY {int} + 0 DESC)@, ' ')",
    ],
    "bool": [
        "BOOL_OR({bool})@",
        "BOOL_AND({bool})@",
        "(«APPROX_PERCENTILE({int} % 9, 0.5)¦MEDIAN({int} % 9)»@ BETWEEN MIN({int} % 9)@ - 0.5 AND MAX({int} % 9)@ + 0.5)",
    ],
}
# Their last digits differ between the engines, which would change later groups and orders. So only their first digits are used.
INEXACT_AGGREGATES = [
    "AVG({int})@",
    "AVG(DISTINCT {number})@",
    "STDDEV({number})@",
    "STDDEV_POP({int})@",
    "VARIANCE({int})@",
    "VAR_POP({number})@",
    "COVAR_SAMP({int}, {number})@",
    "COVAR_POP({number}, {number2})@",
    "«CORR({int}, {number})@¦NULLIF(CORR({int}, {number})@, 'NaN')»",
    "«PERCENTILE_CONT(0.9) WITHIN GROUP (ORDER BY {number})¦quantile_cont({number}::DOUBLE, 0.9)»@",
]

# DuckDB rounds the default to the type of the value, so the value gets the type of both.
EARLIER_VALUES = ["LAG({T})@", "LAG(«{T}¦IF(TRUE, {T}, {T2})», 2, {T2})@"]
LATER_VALUES = ["LEAD({T})@", "LEAD(«{T}¦IF(TRUE, {T}, {T2})», 3, {T2})@"]
FRAME_VALUES = ["FIRST_VALUE({T})@", "LAST_VALUE({T})@", "NTH_VALUE({T}, 2)@"]
RANKS = ["ROW_NUMBER()", "RANK()", "DENSE_RANK()"]
DIRECTIONS = ["", " ASC", " DESC", " NULLS FIRST", " DESC NULLS FIRST", " DESC NULLS LAST"]


@dataclass(frozen=True)
class Column:
    """`text` is how an expression names the column."""

    text: str
    kind: str


class Dice:
    """Makes the random choices, and counts the constructs that it has chosen."""

    def __init__(self, seed: str) -> None:
        self.random = Random(seed)
        self.counts: dict[str, Counter[str]] = {}
        self.decks: dict[str, list[str]] = {}
        self.names = 0

    def deal(self, subject: str, constructs: Sequence[str]) -> str:
        """Chooses as from a deck of cards, so that a short run has every construct. A subject always has the same constructs."""
        counts = self.counts.setdefault(subject, Counter(dict.fromkeys(constructs, 0)))
        if not self.decks.get(subject):
            self.decks[subject] = self.random.sample(constructs, len(constructs))
        construct = self.decks[subject].pop()
        counts[construct] += 1
        return construct

    def pick[T](self, options: Sequence[T]) -> T:
        return self.random.choice(options)

    def some[T](self, options: Sequence[T], least: int, most: int) -> list[T]:
        return self.random.sample(options, min(len(options), self.random.randint(least, most)))

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def name(self, prefix: str) -> str:
        self.names += 1
        return f"{prefix}{self.names}"


class Expressions:
    """Writes expressions over some columns."""

    def __init__(self, dice: Dice, columns: Sequence[Column]) -> None:
        self.dice = dice
        self.columns = list(columns)

    def of_kind(self, kind: str) -> list[str]:
        return [column.text for column in self.columns if column.kind == kind]

    def any_kind(self) -> str:
        return self.dice.pick(self.columns).kind if self.columns else "int"

    def value(self, kind: str, depth: int = 2) -> str:
        dice = self.dice
        columns = self.of_kind(kind)
        if depth == 0 and self.columns and not columns and dice.chance(0.7):
            other = dice.pick(self.columns)
            one, two = dice.some(LITERALS[kind], 2, 2)
            return f"CASE {other.text} > {dice.pick(LITERALS[other.kind])} WHEN TRUE THEN {one} WHEN FALSE THEN {two} END"
        if depth == 0 or (columns and dice.chance(0.6)):
            return dice.pick(columns if columns and dice.chance(0.9) else LITERALS[kind])
        if kind == "bool" and dice.chance(0.5):
            return self.fill(dice.deal("comparison", COMPARISONS), self.any_kind(), depth - 1)
        if dice.chance(0.2):
            return self.fill(dice.deal("choice", CHOICES), kind, depth - 1)
        return self.fill(dice.deal(f"function ({kind})", FUNCTIONS[kind]), kind, depth - 1)

    def condition(self) -> str:
        """Most rows pass, so that few results are empty."""
        first = self.fill(self.dice.deal("comparison", COMPARISONS), self.any_kind(), 1)
        return f"({first} OR {self.value('bool')})" if self.dice.chance(0.7) else f"({first} IS NOT FALSE)"

    def where(self, probability: float = 0.35) -> str:
        return f" WHERE {self.condition()}" if self.dice.chance(probability) else ""

    def aggregate(self, kind: str, over: str = "") -> str:
        dice = self.dice
        place = "with OVER" if over else "of a group"
        if kind == "number" and dice.chance(0.7):
            template = f"FLOOR({dice.deal(f'inexact aggregate {place}', INEXACT_AGGREGATES)} * 64 + 0.3217)"
        elif kind in AGGREGATES and dice.chance(0.85):
            template = dice.deal(f"aggregate {place} ({kind})", AGGREGATES[kind])
        else:
            template = dice.deal(f"aggregate {place}", ANY_AGGREGATES)
        has_filter = dice.deal(f"rows {place}", ["all", "all", "all", "FILTER"]) == "FILTER"
        clauses = f" FILTER (WHERE {self.condition()})" if has_filter else ""
        return self.fill(template, kind, 1).replace("@", clauses + over)

    def order(self, is_complete: bool) -> str:
        """In a complete order, only equal rows are tied."""
        columns = self.dice.some(self.columns, len(self.columns), len(self.columns)) if is_complete else self.dice.some(self.columns, 1, 2)
        return ", ".join(column.text + self.dice.deal("direction", DIRECTIONS) for column in columns)

    def partition(self) -> str:
        columns = self.dice.some(self.columns, 0, self.dice.pick([1, 1, 2]))
        return f"PARTITION BY {', '.join(column.text for column in columns)} " if columns else ""

    def fill(self, template: str, kind: str, depth: int) -> str:
        holes = dict.fromkeys(re.findall(r"\{([a-zA-Z]+)(\d?)\}", template))
        return template.format(**{name + number: self.value(kind if name == "T" else name, depth) for name, number in holes})


def for_levada(text: str) -> str:
    return choose_texts(text, lambda match: match[1])


def for_duckdb(text: str) -> str:
    return choose_texts(text, lambda match: match[2])


def choose_texts(text: str, choose: Callable[[re.Match[str]], str]) -> str:
    while "«" in text:
        text = re.sub("«([^«»¦]*)¦([^«»¦]*)»", choose, text)
    return text
