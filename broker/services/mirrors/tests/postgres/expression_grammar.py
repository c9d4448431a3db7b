"""Generates queries from a seed. The grammar follows PostgreSQL, and knows nothing of what Levada gets right.

A form is a line `result: template`. The result is the family of its type, by which it can become an operand of another form.
A template has these slots:

- `{integer}`, `{number}`, `{any}` and so on: an operand of that family, or of that group of families.
- `{T}`: an operand of any type. All further `{T}` have that type or a comparable one. `{U}` is the same for the joined table.
- `{A}` and `{E}`: an array, and a value of the type of its elements.
- `{unit}`, `{zone}` and the other keys of `WORDS`: one of those words. `<a¦b>` is one of `a` and `b`.
- `{0}`: the first operand again.
"""

import re
from dataclasses import dataclass
from random import Random

from expression_types import TABLES, TYPES, TYPES_BY_NAME, ColumnType, quote

OPERATORS = """
number: {number} + {number}
number: {number} - {number}
number: {number} * {number}
number: {number} / {number}
number: {number} % {number}
number: <-¦+> {number}
integer: {integer} <+¦-¦*¦/¦%> {integer}
T: {T} <+¦-¦*¦/¦||> {T}
boolean: {T} = {T}
boolean: {T} {unequal} {T}
boolean: {T} < {T}
boolean: {T} <= {T}
boolean: {T} > {T}
boolean: {T} >= {T}
boolean: {T} IS <¦NOT >DISTINCT FROM {T}
boolean: {T} <¦NOT >BETWEEN {T} AND {T}
boolean: {T} <¦NOT >IN ({T}, {T})
boolean: ({T}, t.id) {comparison} ({T}, 5)
boolean: {any} <IS NULL¦IS NOT NULL¦ISNULL¦NOTNULL>
boolean: {boolean} IS <¦NOT ><TRUE¦FALSE¦UNKNOWN>
boolean: {boolean} AND {boolean}
boolean: {boolean} OR {boolean}
boolean: NOT {boolean}
T: CASE WHEN {boolean} THEN {T} ELSE {T} END
T: CASE WHEN {boolean} THEN {T} END
integer: CASE {T} WHEN {T} THEN 1 WHEN {T} THEN 2 ELSE 0 END
text: {text} || {text}
text: {text} || {any}
boolean: {text} <¦NOT >LIKE {like}
boolean: {text} <¦NOT >ILIKE {like}
boolean: {text} <LIKE¦ILIKE> {text}< ESCAPE '!'¦>
boolean: {text} <~¦~*¦!~¦!~*> {regex}
timestamp: {moment} <+¦-> {interval}
timestamp: {moment} <+¦-> INTERVAL {length}
interval: {moment} - {moment}
date: {date} <+¦-> {integer}
time: {time} <+¦-> {interval}
timestamp: {date} + {time}
interval: {interval} <*¦/> {number}
timestamp: {moment} AT TIME ZONE {zone}
boolean: {E} {comparison} <ANY¦SOME¦ALL>({A})
boolean: {A} {containment} {A}
array: {A} || {A}
array: {A} || {E}
array: ARRAY[{T}, {T}]
E: ({A})[{small}]
json: {json} -> {key}
text: {json} ->> {key}
json: {json} #> {path}
text: {json} #>> {path}
boolean: {json} {containment} {json}
json: {json} || {json}
json: {json} - {key}
"""

CASTS = """
boolean: {any}::<boolean¦bool>
integer: {any}::<smallint¦int¦integer¦int4>
integer: {any}::<bigint¦int8>
integer: CAST({number} AS <int¦bigint>)
decimal: {any}::<numeric¦decimal>
decimal: {any}::<numeric(12, 2)¦numeric(20, 6)¦decimal(12)>
float: {any}::<float8¦double precision¦float¦real>
text: {any}::<text¦varchar>
text: CAST({any} AS <text¦varchar(3)¦character varying(40)¦char(3)¦char>)
bytes: {any}::bytea
json: {any}::<json¦jsonb>
date: {any}::date
time: {any}::time
timestamp: {any}::<timestamp¦timestamptz¦timestamp with time zone¦timestamp(0)>
interval: {any}::interval
uuid: {any}::uuid
enum: {any}::mood
array: {any}::<int¦bigint¦text¦uuid>[]
number: ({json} ->> {key})::<int¦numeric¦float8>
"""

FUNCTIONS = """
T: coalesce({T}, {T})
T: nullif({T}, {T})
T: greatest({T}, {T})
T: least({T}, {T})
number: abs({number})
number: sign({number})
number: round({number})
decimal: round({number}, {small})
number: trunc({number})
decimal: trunc({number}, {small})
number: floor({number})
number: <ceil¦ceiling>({number})
number: mod({number}, {number})
float: sqrt({number})
float: cbrt({number})
float: exp({number})
float: ln({number})
float: <log¦log10>({number})
decimal: log({number}, {number})
float: <power¦pow>({number}, {number})
float: pi() * {number}
float: radians({number})
float: degrees({number})
float: sin({number})
float: cos({number})
float: tan({number})
float: cot({number})
float: asin({number})
float: acos({number})
float: atan({number})
float: atan2({number}, {number})
float: sinh({number})
float: cosh({number})
float: tanh({number})
integer: <length¦char_length¦character_length>({text})
integer: length({any})
text: upper({text})
text: lower({text})
any: <lower¦upper>({range})
text: initcap({text})
text: reverse({text})
text: repeat({text}, {small})
text: chr({integer})
integer: ascii({text})
text: substring({text}, {small}<¦, {small}>)
text: substring({text} FROM {small}<¦ FOR {small}>)
text: substring({text}< FROM¦,> {regex})
bytes: <substring¦substr>({bytes}, {small}, {small})
text: substr({text}, {small}<¦, {small}>)
text: concat({text}, {any})
text: concat_ws({text}, {text}, {any})
text: replace({text}, {text}, {text})
text: lpad({text}, {small}<¦, {text}>)
text: rpad({text}, {small}<¦, {text}>)
text: <trim¦btrim>({text}<¦, {text}>)
text: trim(<BOTH¦LEADING¦TRAILING> <¦{text} >FROM {text})
text: ltrim({text}<¦, {text}>)
text: rtrim({text}<¦, {text}>)
text: left({text}, {small})
text: right({text}, {small})
text: split_part({text}, <{text}¦','>, {small})
integer: strpos({text}, {text})
integer: position({text} IN {text})
boolean: starts_with({text}, {text})
text: regexp_replace({text}, {regex}, {replacement}<¦, 'g'>)
boolean: regexp_like({text}, {regex})
text: encode({bytes}, <'hex'¦'base64'¦'escape'>)
text: md5(<{text}¦{bytes}>)
bytes: sha256({bytes})
integer: json_array_length({json})
json: jsonb_concat({json}, {json})
boolean: {moment} < <now()¦current_timestamp¦current_date>
timestamp: to_timestamp({number})
text: to_char({moment}, {format})
timestamp: date_trunc({unit}, {moment})
timestamp: date_trunc({unit}, {moment}, {zone})
timestamp: date_add({moment}, <{interval}¦INTERVAL {length}>)
number: extract({part} FROM {moment})
number: date_part('{part}', {moment})
number: extract({part} FROM <{time}¦{interval}>)
date: date({any})
date: make_date(<2024¦{integer}>, {small}, {integer})
interval: "interval"({time})
integer: array_length({A}, 1)
integer: cardinality({A})
array: array_remove({A}, {E})
array: array_sort({A}<¦¦¦, {boolean}>)
json: <to_json¦to_jsonb>({any})
json: <json_build_object¦jsonb_build_object>('k', {any}, <'a'¦{text}>, {any})
json: <json_build_array¦jsonb_build_array>({any}, {any})
"""

# Levada lacks these signatures, and refuses them by name. So they are seldom the outermost form.
LACKING = """
boolean: {range} {containment} {range}
timestamp: to_timestamp({text}, 'YYYY-MM-DD')
text: to_char({any}, <'HH24:MI'¦'999D99'>)
"""

AGGREGATES = """
integer: count(*){filter}
integer: count({any}){filter}
integer: count(DISTINCT {any})
number: sum({number}){filter}
number: sum(DISTINCT {number})
number: avg({number}){filter}
T: <sum¦avg>({T})
T: min({T}){filter}
T: max({T}){filter}
T: any_value({T} ORDER BY t.id){filter}
boolean: bool_or({boolean})
boolean: bool_and({boolean})
number: <stddev¦stddev_samp¦stddev_pop>({number})
number: <variance¦var_samp¦var_pop>({number})
float: <covar_samp¦covar_pop¦corr>({number}, {number})
float: percentile_cont({fraction}) WITHIN GROUP (ORDER BY {number})
T: percentile_disc({fraction}) WITHIN GROUP (ORDER BY {T})
array: array_agg({any} ORDER BY t.id){filter}
array: array_agg(t.id ORDER BY {any}{direction}, t.id)
array: array_agg(DISTINCT {any} ORDER BY {0})
json: <json_agg¦jsonb_agg>({any} ORDER BY t.id)
text: string_agg({text}, ', ' ORDER BY t.id)
number: sum(count({any})) OVER ()
"""

WINDOWS = """
integer: row_number() OVER (ORDER BY {any}{direction}, t.id)
integer: <rank¦dense_rank>() OVER (ORDER BY {any}{direction})
float: <percent_rank¦cume_dist>() OVER (ORDER BY {any})
integer: ntile(<2¦5>) OVER (PARTITION BY {any} ORDER BY t.id)
T: <lag¦lead>({T}<¦, 2¦, 1, {T}>) OVER (ORDER BY t.id)
T: <first_value¦last_value>({T}) OVER ({frame})
T: nth_value({T}, 2) OVER ({frame})
number: <sum¦avg>({number}) OVER ({frame})
T: <min¦max>({T}) OVER ({frame})
integer: count(*) OVER (<PARTITION¦ORDER> BY {any})
"""

# Whole queries. `{rows}` is the table. The order of the rows counts if a query ends with `t.id`.
CLAUSES = """
rows: SELECT t.id, {any} AS v FROM {rows} t
rows: SELECT t.id FROM {rows} t WHERE {boolean}
rows: SELECT t.id FROM {rows} t WHERE {T} {comparison} {T}
rows: SELECT t.id FROM {rows} t WHERE NOT ({T} = {T})
rows: SELECT t.id, u.id AS other FROM {rows} t <¦LEFT ¦FULL >JOIN {rows} u ON {T} = {U}
rows: SELECT t.id, u.id AS other FROM ({rows} t JOIN {rows} u ON (t.team = u.team AND {T} {comparison} {U}))
rows: SELECT t.id FROM {rows} t WHERE {T} <¦NOT >IN (SELECT {U} FROM {rows} u WHERE u.id < 6)
rows: SELECT t.id FROM {rows} t WHERE <¦NOT >EXISTS (SELECT 1 FROM {rows} u WHERE {T} = {U})
rows: SELECT min(t.id) AS id, count(*) AS n FROM {rows} t GROUP BY {any}
rows: SELECT {any} AS v, count(*) AS n FROM {rows} t GROUP BY 1
rows: SELECT DISTINCT {any} AS v FROM {rows} t
rows: SELECT t.id FROM {rows} t ORDER BY {any}{direction}, t.id
rows: SELECT {T} AS v FROM {rows} t <UNION¦UNION ALL¦EXCEPT¦INTERSECT> SELECT {U} FROM {rows} u
rows: SELECT s.id FROM (SELECT t.id, {T} AS v, {T} AS w FROM {rows} t) s WHERE s.v {comparison} s.w
rows: WITH s AS (SELECT t.id, {number} AS v FROM {rows} t) SELECT s.id, s.v / 2 AS v FROM s
"""

# The functions that PostgreSQL 15 lacks, and the version that adds each. An older server rejects them, so they do not count.
FIRST_VERSIONS = {"any_value": 16, "date_add": 16, "array_sort": 18}

# Functions that return rows, or that take one.
ROW_FUNCTIONS = """
rows: SELECT t.id, v FROM {rows} t, unnest({A}) AS v
rows: SELECT t.id, generate_series({small}, {small}) AS v FROM {rows} t
rows: SELECT t.id, v FROM {rows} t, generate_series({small}, {small}) AS v
rows: SELECT t.id, regexp_matches({text}, {regex}) AS v FROM {rows} t
rows: SELECT row_to_json(s) AS v FROM (SELECT t.id, {any} AS v FROM {rows} t) s
"""

UNITS = ["millisecond", "second", "minute", "hour", "day", "week", "month", "quarter", "year", "decade", "century"]
WORDS = {
    "unequal": ["<>", "!="],
    "comparison": ["=", "<>", "<", "<=", ">", ">="],
    "containment": ["@>", "<@", "&&"],
    "direction": ["", "", " DESC", " NULLS FIRST", " DESC NULLS LAST"],
    "filter": ["", "", "", " FILTER (WHERE t.id > 4)", " FILTER (WHERE t.id < 0)"],
    "frame": ["ORDER BY t.id", "PARTITION BY t.team ORDER BY t.id", "ORDER BY t.id ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING"],
    "fraction": ["0", "0.25", "0.5", "0.9", "1"],
    "small": ["-1", "0", "1", "1", "2", "2", "3", "8", "t.n"],
    "key": ["'a'", "'a'", "'b'", "'flag'", "'A'", "'none'", "0", "1", "-1", "'0'"],
    "path": ["'{a}'", "'{b}'", "'{b,c}'", "'{b,c,1}'", "'{0}'", "'{4,a}'", "'{-1}'", "'{a,a}'", "'{}'", "ARRAY['b', 'c']"],
    "like": ["'a%'", "'%b'", "'%an%'", "'_b'", "'ab'", "'%'", "''", r"'%\%%'", r"'%\_%'", "'zo_'", "'%Ë'"],
    "regex": ["'a'", "'^a'", "'b$'", "'[a-c]+'", "'(an)+'", "'a|ab'", r"'\d+'", r"'^\w+$'", r"'\s'", "'a.*?a'", r"'\bab'", "'^.{3}$'"],
    "replacement": ["'x'", "''", r"'[\1]'", r"'\&\&'", "'$1'"],
    "length": ["'1 day'", "'90 minutes'", "'1 month'", "'1 year'", "'2' HOUR", "'1 week'", "'1.5 seconds'", "'-1 month 2 days'"],
    "zone": ["'UTC'", "'Europe/Berlin'", "'America/New_York'", "'Asia/Kolkata'", "'+02:00'", "'CET'"],
    "unit": [f"'{unit}'" for unit in UNITS],
    "part": [*UNITS, "dow", "isodow", "doy", "isoyear", "epoch"],
    "format": [
        "'YYYY-MM-DD'",
        "'HH24:MI:SS.MS'",
        "'FMDay, FMDDth Mon YY'",
        "'Month DY HH12 am'",
        "'IYYY-IW-ID Q DDD'",
        "'CC J W WW D RM SSSS US'",
        "'YYYY-MM-DD\"T\"HH24 TZ OF'",
    ],
}
GROUPS = {"number": {"integer", "decimal", "float"}, "moment": {"date", "timestamp"}, "any": {kind.family for kind in TYPES}}

# The probability that an operand is another form, up to this depth, and that it is otherwise a literal and not a column.
NESTING = 0.2
DEPTH_MAX = 3
LITERAL = 0.3
# The probability that a further `{T}` has another type than the first, and that precedence decides in place of parentheses.
OTHER_TYPE = 0.3
NO_PARENTHESES = 0.25
# A literal names its type so much less often if Levada refuses that name.
LACKING_CAST = 0.2

SLOT = re.compile(r"\{(\w+)\}")
CHOICE = re.compile(r"<([^<>]*¦[^<>]*)>")
COLUMN = re.compile(r"\b[tu]\.(\w+_[ab]|n)\b|\(\*\)")


@dataclass(frozen=True)
class Form:
    result: str
    template: str


def parse_forms(lines: str) -> list[Form]:
    return [Form(*line.split(": ", 1)) for line in lines.strip().splitlines()]


SCALAR_FORMS = parse_forms(OPERATORS) + parse_forms(CASTS) + parse_forms(FUNCTIONS) + parse_forms(LACKING)
AGGREGATE_FORMS = parse_forms(AGGREGATES)
WINDOW_FORMS = parse_forms(WINDOWS)
CLAUSE_FORMS = parse_forms(CLAUSES) + parse_forms(ROW_FUNCTIONS)
# The outermost form of a query: the percentage of each kind, the forms, and the calls that stand in place of columns.
# Within a kind, all forms are equally likely.
KINDS: list[tuple[float, list[Form], list[Form]]] = [
    (30, parse_forms(OPERATORS), []),
    (29.8, parse_forms(FUNCTIONS), []),
    (0.2, parse_forms(LACKING), []),
    (8, parse_forms(CASTS), []),
    (15, parse_forms(CLAUSES), []),
    (1, parse_forms(ROW_FUNCTIONS), []),
    (8, AGGREGATE_FORMS, []),
    (3, WINDOW_FORMS, []),
    (4, SCALAR_FORMS, AGGREGATE_FORMS),
    (1, SCALAR_FORMS, WINDOW_FORMS),
]


@dataclass(frozen=True)
class Node:
    """An expression, or a whole query."""

    sql: str
    # The same with types in place of the columns and literals, by which a report groups differences.
    shape: str
    form: Form | None = None
    operands: tuple[Node, ...] = ()

    def query(self) -> str:
        """The query that shows its values. `{rows}` stands for the table."""
        if self.form in CLAUSE_FORMS:
            return self.sql
        value = re.sub(r"\bu\.", "t.", self.sql)
        if self.has_aggregate():
            return f"SELECT t.team, {value} AS v FROM {{rows}} t GROUP BY t.team"
        return f"SELECT t.id, {value} AS v FROM {{rows}} t"

    def has_aggregate(self) -> bool:
        return self.form in AGGREGATE_FORMS or any(operand.has_aggregate() for operand in self.operands)


class Generator:
    """Draws a table and an outermost form. Each call of `draw` gives that form other operands."""

    def __init__(self, seed: str) -> None:
        self.dice = Random(seed)
        [self.table] = self.dice.choices(list(TABLES), list(TABLES.values()))
        [(_, forms, self.calls)] = self.dice.choices(KINDS, [kind[0] for kind in KINDS])
        self.form = self.dice.choice(forms)

    def draw(self) -> Node:
        """The result reads a mirrored column, because other queries keep Levada's own rules."""
        while True:
            node = self._fill(self.form, None, "t", self.calls, 1)
            if COLUMN.search(node.sql):
                return node

    def _fill(self, form: Form, wanted: ColumnType | None, alias: str, calls: list[Form], depth: int) -> Node:
        template = CHOICE.sub(lambda choice: self.dice.choice(choice[1].split("¦")), form.template)
        variable = wanted if wanted and form.result == "T" else self._draw_type("any")
        arrays = [kind for kind in TYPES if wanted and (kind == wanted or kind.element == wanted.name) and kind.element]
        array = self.dice.choice(arrays) if arrays else self._draw_type("array")
        operands: list[Node] = []
        sql, shape = "", ""
        for index, part in enumerate(SLOT.split(template)):
            if index % 2 == 0:
                piece = Node(part, part)
            elif part == "rows":
                piece = Node("{rows}", "rows")
            elif part == "0":
                piece = operands[0]
            elif part in WORDS:
                word = self.dice.choice(WORDS[part]).replace("t.n", f"{alias}.n")
                piece = Node(word, word)
            else:
                if part in ("T", "U"):
                    kind = self._draw_comparable(variable) if operands else variable
                elif part in ("A", "E"):
                    kind = array if part == "A" else TYPES_BY_NAME[array.element]
                else:
                    kind = self._draw_type(part)
                piece = self._draw_operand(kind, "u" if part == "U" else alias, calls, depth)
                operands.append(piece)
                if piece.form and self.dice.random() >= NO_PARENTHESES:
                    piece = Node(f"({piece.sql})", f"({piece.shape})")
            sql += piece.sql
            shape += piece.shape
        return Node(sql, shape, form, tuple(operands))

    def _draw_operand(self, kind: ColumnType, alias: str, calls: list[Form], depth: int) -> Node:
        if depth < DEPTH_MAX and self.dice.random() < NESTING:
            return self._fill(self._draw_form(SCALAR_FORMS, kind), kind, alias, calls, depth + 1)
        if self.dice.random() < LITERAL:
            return self._draw_literal(kind)
        if calls:
            return self._fill(self._draw_form(calls, kind), kind, alias, [], depth + 1)
        return Node(f"{alias}.{kind.name}_{self.dice.choice('ab')}", f"[{kind.sql}]")

    def _draw_form(self, forms: list[Form], kind: ColumnType) -> Form:
        results = {"T", kind.family}
        if kind.family in GROUPS["number"]:
            results.add("number")
        if any(array.element == kind.name for array in TYPES):
            results.add("E")
        return self.dice.choice([form for form in forms if form.result in results])

    def _draw_type(self, family: str) -> ColumnType:
        kinds = [kind for kind in TYPES if kind.family in GROUPS.get(family, {family})]
        return self.dice.choices(kinds, [kind.weight for kind in kinds])[0]

    def _draw_comparable(self, kind: ColumnType) -> ColumnType:
        group = next((group for group in ("number", "moment", "text") if kind.family in GROUPS.get(group, {group})), None)
        return self._draw_type(group) if group and self.dice.random() < OTHER_TYPE else kind

    def _draw_literal(self, kind: ColumnType) -> Node:
        value = self.dice.choice(kind.literals(self.table))
        string = quote(value)
        is_keyword_or_number = value in ("true", "false") if kind.family == "boolean" else re.fullmatch(r"[-.\d][-.\deE]*", value)
        is_bare = kind.family in GROUPS["number"] | {"boolean"} and is_keyword_or_number
        plain = (f"({value})" if value.startswith("-") else value) if is_bare else string
        casts = LACKING_CAST if kind.lacks_cast() else 1
        spellings = [
            (60, plain, f"{kind.family} literal"),
            (8, string, f"'{kind.family}'"),
            (15 * casts, f"{string}::{kind.sql}", f"'…'::{kind.sql}"),
            (4 * casts, f"CAST({string} AS {kind.sql})", f"'…'::{kind.sql}"),
            (4 * casts, f"{kind.sql} {string}", f"{kind.sql} '…'"),
            (4, "NULL", "NULL"),
            (2 * casts, f"NULL::{kind.sql}", f"NULL::{kind.sql}"),
            (1, f"E{string}", "E'…'"),
            (1, f"$${value}$$", "$$…$$"),
            (1, self.dice.choice([f"U&{string}", f"N{string}", f"B{string}", f"X{string}", f"{string}\n''"]), "a rare string"),
        ]
        [(_, sql, shape)] = self.dice.choices(spellings, [spelling[0] for spelling in spellings])
        return Node(sql, shape)
