"""Random queries that can run as persistent and push queries, and give the same rows there as when they run once.

They avoid only the documented differences, and no record is late. A step whose rows wait for stream time
reads the echo of data.py, and then drops the echo's own rows, which still wait.
"""

from dataclasses import replace

from data import BEFORE_ECHO_MS, CITY_TABLE, CLICKS, PARTS, PAYMENTS, STREAMS, TABLES, literal
from expressions import EARLIER_VALUES, FRAME_VALUES, KINDS, LITERALS, RANKS, Column, Expressions
from relations import Builder, Relation, Scope, matching_pairs, relation_of

# The disorder of one part.
GRACE = "GRACE PERIOD 1 MINUTE"
SET_OPERATORS = ["UNION", "UNION ALL", "EXCEPT", "INTERSECT"]
STREAM_STEPS = ["filter", "UNION ALL", "join with a table", "join of streams"]
WAITING_STEPS = ["OVER", "OVER", "OVER", "outer join of streams"]
TABLE_STEPS = [
    *["aggregate", "top", "window"] * 2,
    "filter",
    "aggregate of all rows",
    "first or newest rows",
    "DISTINCT",
    *SET_OPERATORS,
    "ORDER BY with LIMIT",
    "IN",
    "NOT IN",
    "join with a stored table",
    "join with a computed table",
    "join on both keys",
    "join of windows",
]
ROW_FRAMES = ["ROWS UNBOUNDED PRECEDING", "ROWS 2 PRECEDING", "ROWS BETWEEN 3 PRECEDING AND 1 PRECEDING"]
TIME_FRAMES = ["", "RANGE BETWEEN INTERVAL '20' SECOND PRECEDING AND CURRENT ROW", "RANGE CURRENT ROW", "GROUPS 1 PRECEDING"]
WINDOWS = ["TUMBLING (SIZE 30 SECONDS", "HOPPING (SIZE 40 SECONDS, ADVANCE BY 20 SECONDS", "SESSION (10 SECONDS"]
SLIDING = "SLIDING (SIZE 20 SECONDS"


class Continuous(Builder):
    def statement(self, depth: int) -> Relation:
        result = self.dice.deal("result that continues", [*["table"] * 7, *["stream"] * 4, "DISTINCT as a stream", "PARTITION BY"])
        if result in ("table", "stream"):
            return self.finish(self.table(depth) if result == "table" else self.stream(depth))
        source = self.stream(depth - 1)
        scope = self.scope(source)
        if result == "PARTITION BY":
            key = f"CONCAT({scope.columns[0].text}, '/', {scope.value('text')})"
            return self.finish(replace(source, text=f"SELECT * FROM {scope.text}« PARTITION BY {key}¦»"))
        return self.finish(self.select(random_values(scope, 1, 3), f" FROM {scope.text}", source.size, "SELECT DISTINCT"))

    def any_input(self, depth: int) -> Relation:
        depth = self.dice.random.randrange(depth)
        return self.table(depth) if self.dice.chance(0.5) else self.stream(depth)

    def stream(self, depth: int, needs_echo: bool = False) -> Relation:
        dice = self.dice
        if depth == 0:
            return self.stored_stream()
        if not needs_echo and dice.chance(0.7):
            step = dice.deal("step that waits", WAITING_STEPS)
            source = self.stream(dice.random.randrange(depth), needs_echo=True)
            rows = self.over(source) if step == "OVER" else self.join_streams(source, is_outer=True)
            return self.filter(rows, f"{{}}.{rows.clock} < {literal(BEFORE_ECHO_MS, 'TIMESTAMP')}")
        step = dice.deal("step of a stream", STREAM_STEPS)
        source = self.stream(dice.random.randrange(depth), needs_echo)
        if step == "filter":
            return self.filter(source)
        if step == "UNION ALL":
            return self.set(step, source, self.stream(depth - 1, needs_echo))
        if step == "join with a table":
            return self.join_on_key(source, relation_of(CITY_TABLE, PARTS), is_stream=True)
        return self.join_streams(source, is_outer=False)

    def table(self, depth: int) -> Relation:
        dice = self.dice
        if depth == 0:
            return relation_of(dice.pick(TABLES), PARTS)
        step = dice.deal("step of a table", TABLE_STEPS)
        if step == "window":
            return self.window(depth, dice.deal("window", WINDOWS), dice.some(KINDS[:5], 0, 1))
        if step == "join of windows":
            window = dice.pick(WINDOWS[:2])
            kinds = dice.some(KINDS[:5], 0, 1)
            return self.join_on_both_keys(self.window(depth, window, kinds), self.window(1, window, kinds))
        if step == "filter":
            return self.filter(self.table(depth - 1))
        if step == "join with a stored table":
            return self.join_on_key(self.table(depth - 1), relation_of(dice.pick(TABLES), PARTS))
        if step == "first or newest rows":
            source = self.stream(depth - 1)
            alias = dice.name("t")
            scope = self.scope(source, alias)
            return as_table(self.top(scope, dice.some(scope.columns, 1, 3), "that continues", f"{alias}.{source.clock}"))
        source = self.any_input(depth)
        if step in SET_OPERATORS:
            return self.set(step, source, self.table(depth - 1))
        if step == "join with a computed table":
            return self.join_on_key(source, self.aggregate(self.any_input(depth), [dice.pick(KINDS[:5])]))
        if step == "join on both keys":
            kinds = dice.some(KINDS[:5], 1, 2)
            return self.join_on_both_keys(self.aggregate(source, kinds), self.aggregate(self.any_input(depth), kinds))
        if step == "aggregate":
            return self.aggregate(source, dice.some(KINDS, 1, 2), may_have_sets=True)
        if step == "aggregate of all rows":
            return self.aggregate(source, [])
        return self.choose_rows(step, source, depth)

    def stored_stream(self) -> Relation:
        source = self.dice.pick(STREAMS)
        relation = replace(relation_of(source, PARTS), is_sorted_by_time=source is PAYMENTS)
        if source is CLICKS:
            # The field `ts` is only a number.
            names = ", ".join(column.text for column in relation.columns)
            relation.text = f"SELECT {names}, «FROM_UNIXTIME(ROWTIME)¦epoch_ms(ts)» AS ts FROM {source.name}"
        return relation

    def select_stream(self, values: list[Column], clock: str, rest: str, size: int) -> Relation:
        query = self.select([*values, Column(clock, "time")], rest, size)
        query.clock = query.columns.pop().text
        return query

    def select_table(self, key: list[Column], values: list[Column], rest: str, size: int) -> Relation:
        query = self.select(key + values, rest, size)
        return replace(query, is_table=True, key=[column.text for column in query.columns[: len(key)]])

    def filter(self, source: Relation, condition: str = "") -> Relation:
        """`{}` in the condition is the alias of the source. With a condition, the result keeps all columns."""
        alias = self.dice.name("t")
        scope = self.scope(source, alias)
        key = key_of(source, scope)
        if condition:
            values = [column for column in scope.columns if column not in key]
            rest = f" FROM {scope.text} WHERE {condition.format(alias)}"
        else:
            values = random_values(scope, 2, 4)
            rest = f" FROM {scope.text}{scope.where(0.8)}"
        if source.is_table:
            return self.select_table(key, values, rest, source.size)
        return self.select_stream(values, f"{alias}.{source.clock}", rest, source.size)

    def set(self, operator: str, left: Relation, right: Relation) -> Relation:
        kinds = self.dice.some(KINDS, 2, 3)
        is_stream = not right.is_table
        sides = []
        for source in (left, right):
            alias = self.dice.name("t")
            scope = self.scope(source, alias)
            values = [Column(scope.value(kind), kind) for kind in kinds]
            rest = f" FROM {scope.text}{scope.where()}"
            sides.append(self.select_stream(values, f"{alias}.{source.clock}", rest, 0) if is_stream else self.select(values, rest, 0))
        query = replace(sides[0], text=f"{sides[0].text} {operator} {sides[1].text}", size=left.size + right.size)
        return query if is_stream else as_table(query)

    def choose_rows(self, step: str, source: Relation, depth: int) -> Relation:
        dice = self.dice
        scope = self.scope(source)
        shown = dice.some(scope.columns, 1, 3)
        if step == "top":
            return as_table(self.top(scope, shown, "that continues"))
        if step == "DISTINCT":
            return as_table(self.select(random_values(scope, 1, 2), f" FROM {scope.text}{scope.where()}", source.size, "SELECT DISTINCT"))
        if step == "ORDER BY with LIMIT":
            order = Expressions(dice, shown).order(is_complete=True)
            return as_table(self.select(shown, f" FROM {scope.text}{scope.where()} ORDER BY {order} LIMIT {dice.pick([1, 3, 7])}", 7))
        inner = self.scope(self.any_input(depth))
        value, member = dice.pick(matching_pairs(scope, inner))
        rest = f" FROM {scope.text} WHERE {value} {step} (SELECT {member} FROM {inner.text}{inner.where(0.7)})"
        key = key_of(source, scope)
        return as_table(self.select(key + [column for column in shown if column not in key], rest, source.size))

    def group_keys(self, scope: Scope, kinds: list[str]) -> list[Column]:
        keys: list[Column] = []
        for kind in kinds:
            unused = [text for text in scope.of_kind(kind) if all(text not in key.text for key in keys)]
            # A constant would be a position. Each of these differs from the other keys.
            other = f"CASE WHEN {scope.columns[0].text} IS NULL THEN {LITERALS[kind][len(keys)]} ELSE {scope.value(kind)} END"
            keys.append(Column(self.dice.pick(unused or [other]), kind))
        return keys

    def aggregate(self, source: Relation, kinds: list[str], may_have_sets: bool = False) -> Relation:
        scope = self.scope(source)
        key = self.group_keys(scope, kinds)
        texts = [column.text for column in key]
        groups = self.grouping(texts, "that continue") if may_have_sets else f" GROUP BY {', '.join(texts)}" * bool(key)
        is_plain = not key or groups == f" GROUP BY {', '.join(texts)}"
        having = self.dice.pick(["", "", " HAVING COUNT(*) > 1", " HAVING COUNT(*) % 3 <> 0"]) if is_plain else " HAVING COUNT(*) > 0"
        return self.select_table(key, random_aggregates(scope), f" FROM {scope.text}{scope.where()}{groups}{having}", 10)

    def window(self, depth: int, window: str, kinds: list[str]) -> Relation:
        dice = self.dice
        is_final = dice.deal("rows of a window", ["changes", "EMIT FINAL"]) == "EMIT FINAL"
        source = self.stream(dice.random.randrange(depth), needs_echo=is_final)
        alias = dice.name("t")
        scope = self.scope(source, alias)
        key = self.group_keys(scope, kinds)
        groups = [column.text for column in key]
        where = scope.where()
        grace = f", {grace_of(source)}" if is_final else ""
        levada = f"{scope.text} WINDOW {window}{grace}){where}" + f" GROUP BY {', '.join(groups)}" * bool(groups) + " EMIT FINAL" * is_final
        rows = rows_with_windows(window, f"{scope.text}{where}", alias, source.clock, groups)
        rest = f" FROM «{levada}¦({rows}) {alias} GROUP BY {', '.join([*groups, 'WINDOWSTART', 'WINDOWEND'])}»"
        bound = Column("WINDOWSTART", "millis")
        values = [*random_aggregates(scope), Column("(WINDOWEND - WINDOWSTART)", "int")]
        table = self.select_table([*key, bound], values, rest, 25)
        return self.filter(table, f"{{}}.{table.key[-1]} < {BEFORE_ECHO_MS}") if is_final else table

    def over(self, source: Relation) -> Relation:
        dice = self.dice
        alias = dice.name("t")
        whole = self.scope(source, alias)
        scope = Scope(dice, whole.text, dice.some(whole.columns, 2, 4), whole.size)
        clock = f"{alias}.{source.clock}"
        grace = f"« {grace_of(source)}¦»"
        by_time = f"{scope.partition()}ORDER BY {clock}"
        complete = f"{by_time}, {scope.order(is_complete=True)}"
        form = dice.deal("OVER that continues", RANKS + EARLIER_VALUES + FRAME_VALUES + ROW_FRAMES + TIME_FRAMES)
        if form in RANKS:
            calls = [Column(f"{form} OVER ({by_time if 'RANK' in form else complete}{grace})", "int")]
        elif form in ROW_FRAMES + TIME_FRAMES:
            calls = random_aggregates(scope, f" OVER ({complete if form in ROW_FRAMES else by_time} {form}{grace})")
        else:
            kind = scope.any_kind()
            frame = dice.pick(ROW_FRAMES) if form in FRAME_VALUES else ""
            calls = [Column(scope.fill(form, kind, 1).replace("@", f" OVER ({complete} {frame}{grace})"), kind)]
        return self.select_stream(scope.columns + calls, clock, f" FROM {scope.text}{whole.where()}", source.size)

    def join_streams(self, source: Relation, is_outer: bool) -> Relation:
        dice = self.dice
        other = self.stored_stream()
        aliases = [dice.name("t"), dice.name("t")]
        left = self.scope(source, aliases[0])
        right = self.scope(other, aliases[1])
        both = Expressions(dice, left.columns + right.columns)
        clocks = f"{aliases[0]}.{source.clock}, {aliases[1]}.{other.clock}"
        kind = dice.deal("outer join of streams", ["LEFT JOIN", "RIGHT JOIN", "FULL JOIN"]) if is_outer else "JOIN"
        condition = " = ".join(dice.pick(matching_pairs(left, right)))
        if not is_outer and dice.chance(0.3):
            condition += f" AND {both.condition()}"
        near = f"« WITHIN 20 SECONDS {GRACE}¦» ON {condition}«¦ AND ABS(DATEDIFF('second', {clocks})) <= 20»"
        values = dice.some(left.columns, 1, 2) + dice.some(right.columns, 1, 2)
        return self.select_stream(values, f"GREATEST({clocks})", f" FROM {left.text} {kind} {right.text}{near}", source.size * 2)

    def join_on_key(self, source: Relation, table: Relation, is_stream: bool = False) -> Relation:
        dice = self.dice
        alias = dice.name("t")
        left = self.scope(source, alias)
        right = self.scope(table)
        both = Expressions(dice, left.columns + right.columns)
        (table_key,) = key_of(table, right)
        named_alike = [text for text in left.of_kind(table_key.kind) if text.endswith((".city", ".customer"))]
        fallback = f"CASE WHEN {left.columns[0].text} IS NOT NULL THEN {left.value(table_key.kind)} END"
        condition = f"{dice.pick(named_alike or left.of_kind(table_key.kind) or [fallback])} = {table_key.text}"
        if dice.deal("ON of a join on a key", ["key", "key", "more conditions"]) != "key":
            condition += f" AND {both.condition()}"
        rest = f" FROM {left.text} {dice.deal('join on a key', ['JOIN', 'LEFT JOIN'])} {right.text} ON {condition}{both.where(0.2)}"
        values = random_values(left, 1, 2) + dice.some(right.columns, 1, 2)
        if is_stream:
            return self.select_stream(values, f"{alias}.{source.clock}", rest, source.size)
        joined = self.select_table(key_of(source, left), values, rest, source.size)
        return joined if source.is_table else as_table(joined)

    def join_on_both_keys(self, first: Relation, second: Relation) -> Relation:
        left = self.scope(first)
        right = self.scope(second)
        keys = list(zip(key_of(first, left), key_of(second, right)))
        kind = self.dice.deal("join on both keys", ["JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"])
        rest = f" FROM {left.text} {kind} {right.text} ON {' AND '.join(f'{one.text} = {other.text}' for one, other in keys)}"
        return as_table(self.select(left.columns + right.columns, rest, first.size + second.size))


def grace_of(source: Relation) -> str:
    return "GRACE PERIOD 0 SECONDS" if source.is_sorted_by_time else GRACE


def as_table(query: Relation) -> Relation:
    """For a result whose key the text does not name. Later steps keep all its columns."""
    return replace(query, is_table=True, key=query.names())


def key_of(relation: Relation, scope: Scope) -> list[Column]:
    return [column for own, column in zip(relation.columns, scope.columns) if own.text in relation.key]


def random_values(scope: Expressions, least: int, most: int) -> list[Column]:
    return [Column(scope.value(kind), kind) for kind in scope.dice.some(KINDS, least, most)]


def random_aggregates(scope: Expressions, over: str = "") -> list[Column]:
    return [Column(scope.aggregate(kind, over), kind) for kind in scope.dice.some([*KINDS, "number", "number"], 1, 3)]


def rows_with_windows(window: str, source: str, alias: str, clock: str, groups: list[str]) -> str:
    """For DuckDB: each row of the source with the bounds of each of its windows."""
    time = f"epoch_ms({alias}.{clock})"
    if window.startswith("TUMBLING"):
        return f"SELECT *, {time} // 30000 * 30000 AS WINDOWSTART, WINDOWSTART + 30000 AS WINDOWEND FROM {source}"
    if window.startswith("HOPPING"):
        starts = f"SELECT *, unnest([0, -20000]) + {time} // 20000 * 20000 AS WINDOWSTART FROM {source}"
        return f"SELECT *, WINDOWSTART + 40000 AS WINDOWEND FROM ({starts})"
    partition = ", ".join(groups or ["NULL"])
    if window == SLIDING:
        # A window ends at each record of the group, and another one begins right after it.
        times = f"SELECT *, list({time}) OVER (PARTITION BY {partition}) AS times FROM {source}"
        starts = f"SELECT *, unnest(list_distinct([t - 20000 FOR t IN times] || [t + 1 FOR t IN times])) AS WINDOWSTART FROM ({times})"
        return f"SELECT *, WINDOWSTART + 20000 AS WINDOWEND FROM ({starts}) {alias} WHERE {time} BETWEEN WINDOWSTART AND WINDOWEND"
    gaps = f"SELECT *, {time} - LAG({time}) OVER (PARTITION BY {partition} ORDER BY {time}) > 10000 AS begins FROM {source}"
    sessions = f"SELECT *, COUNT(*) FILTER (begins) OVER (PARTITION BY {partition} ORDER BY {time}) AS session FROM ({gaps}) {alias}"
    session = f"OVER (PARTITION BY {partition}, session)"
    return f"SELECT *, MIN({time}) {session} AS WINDOWSTART, MAX({time}) {session} AS WINDOWEND FROM ({sessions}) {alias}"
