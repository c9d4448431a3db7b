"""Random queries that run once."""

from dataclasses import replace

from continuous import WINDOWS, Continuous
from data import CLICKS, CUSTOMER_TABLE, PARTS, SOURCES
from expressions import EARLIER_VALUES, FRAME_VALUES, KINDS, LATER_VALUES, RANKS, Column, Expressions
from relations import Builder, Relation, Scope, matching_pairs, relation_of

JOIN_ROWS_MAX = 900
QUERIES = [*["filter", "aggregate", "OVER"] * 4, *["set", "top", "ORDER BY"] * 2, "DISTINCT", "OVER an aggregate", "inner WITH"]
SET_OPERATORS = ["UNION", "UNION ALL", "EXCEPT", "EXCEPT ALL", "INTERSECT", "INTERSECT ALL"]
INPUTS = [*["query"] * 6, *["join"] * 5, "names of columns", "WITH twice", "no FROM", "star", "window", "continuous query"]
JOINS = ["JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"]
CONDITIONS = ["equality", "equality", "two equalities", "equality and more", "inequality", "OR", "USING", "comma", "CROSS JOIN"]
TESTS = ["IN", "NOT IN", "EXISTS", "NOT EXISTS", "comparison with a value"]
CORRELATIONS = ["{} = {}", "{} = {}", "{} < {}", "{} <> {}", "{} IS NOT DISTINCT FROM {}"]
KEYS = {"int": "({} % 3)", "text": "LOWER({})", "time": "DATE_TRUNC('month', {})"}
BOUNDS = [
    "UNBOUNDED PRECEDING",
    "2 PRECEDING",
    "CURRENT ROW",
    "BETWEEN 1 PRECEDING AND 1 FOLLOWING",
    "BETWEEN 3 PRECEDING AND 1 PRECEDING",
    "BETWEEN 1 FOLLOWING AND 2 FOLLOWING",
    "BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING",
    "BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING",
    "BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING",
]
TIME_BOUNDS = ["INTERVAL '30' SECOND PRECEDING", "BETWEEN INTERVAL '1' DAY PRECEDING AND INTERVAL '2' HOUR FOLLOWING"]


class Bounded(Builder):
    def statement(self, depth: int) -> Relation:
        query = self.query(depth, self.dice.some(KINDS, 2, 4))
        text = f"SELECT * FROM ({query.text}) whole" if query.text.startswith("WITH") else query.text
        return self.finish(replace(query, text=text))

    def query(self, depth: int, kinds: list[str], step: str = "") -> Relation:
        """A query whose columns have these kinds."""
        dice = self.dice
        step = step or dice.deal("query", QUERIES)
        if step == "set":
            return self.set(depth, kinds)
        if step == "inner WITH":
            inner = self.query(depth - 1, kinds, "filter")
            name = dice.name("w")
            return Relation(f"WITH {name} AS ({inner.text}) SELECT * FROM {name}", inner.columns, inner.size)
        scope = self.input(depth - 1)
        if step in ("aggregate", "OVER an aggregate"):
            return self.aggregate(scope, depth, kinds, has_over=step != "aggregate")
        if step == "OVER":
            return self.over(scope, kinds)
        if step == "top":
            top = self.top(scope, dice.some(scope.columns, 1, 4), "once")
            scope = self.scope(top)
            return self.select([Column(scope.value(kind), kind) for kind in kinds], f" FROM {scope.text}", top.size)
        values = [Column(self.value(scope, kind, depth), kind) for kind in kinds]
        rest = f" FROM {scope.text}{self.where(scope, depth)}"
        query = self.select(values, rest, scope.size, "SELECT DISTINCT" if step == "DISTINCT" else "SELECT")
        return self.ordered(query) if step == "ORDER BY" or dice.chance(0.1) else query

    def ordered(self, query: Relation) -> Relation:
        dice = self.dice
        columns = query.columns
        if dice.deal("ORDER BY", ["names", "names", "positions"]) == "positions":
            columns = [Column(str(position), column.kind) for position, column in enumerate(columns, 1)]
        limit = dice.deal("end of ORDER BY", ["", " LIMIT 1", " LIMIT 12", " LIMIT 5 OFFSET 2", " OFFSET 3"])
        return replace(query, text=f"{query.text} ORDER BY {Expressions(dice, columns).order(is_complete=True)}{limit}", is_ordered=True)

    def set(self, depth: int, kinds: list[str]) -> Relation:
        dice = self.dice
        sides = [self.query(depth - 1, kinds, "" if depth > 1 else "filter") for _ in range(dice.pick([2, 2, 2, 3]))]
        texts = [f"({side.text})" if side.is_ordered or side.text.startswith("WITH") or dice.chance(0.2) else side.text for side in sides]
        text = texts[0] + "".join(f" {dice.deal('set', SET_OPERATORS)} {text}" for text in texts[1:])
        query = Relation(text, sides[0].columns, sum(side.size for side in sides))
        return self.ordered(query) if dice.chance(0.2) else query

    def input(self, depth: int) -> Scope:
        dice = self.dice
        if depth <= 0 or dice.chance(0.15):
            return self.stored()
        form = dice.deal("FROM", INPUTS)
        if form == "join":
            return self.join(depth)
        if form in ("window", "continuous query"):
            builder = Continuous(dice)
            builder.named_queries = self.named_queries
            if form == "window":
                return self.scope(builder.window(depth, dice.pick(WINDOWS), dice.some(KINDS, 0, 2)))
            return self.scope(builder.table(depth))
        kinds = dice.some(KINDS, 2, 4)
        if form == "no FROM":
            return self.scope(self.select([Column(Expressions(dice, []).value(kind), kind) for kind in kinds], "", 1))
        query = self.query(depth, kinds)
        if form == "star":
            inner = self.scope(query)
            return self.scope(Relation(f"SELECT * FROM {inner.text}{inner.where()}", query.columns, query.size))
        if form == "names of columns":
            alias = dice.name("t")
            names = [dice.name("n") for _ in kinds]
            columns = [Column(f"{alias}.{name}", kind) for name, kind in zip(names, kinds)]
            return Scope(dice, f"({query.text}) AS {alias}({', '.join(names)})", columns, query.size)
        if form == "WITH twice":
            name = dice.name("w")
            self.named_queries[name] = query
            return self.join_scopes(self.scope(replace(query, text=name)), self.scope(replace(query, text=name)), "equality")
        return self.scope(query)

    def stored(self) -> Scope:
        source = self.dice.pick(SOURCES)
        relation = relation_of(source, PARTS)
        if relation.clock:
            relation.columns.append(Column(relation.clock, "millis" if source is CLICKS else "time"))
        return self.scope(relation)

    def join(self, depth: int) -> Scope:
        dice = self.dice
        condition = dice.deal("condition of a join", CONDITIONS)
        if condition != "USING":
            left = self.input(depth - 1)
            right = self.input(depth - 1)
            # A comma binds more loosely than JOIN, and only the left side may be a join.
            if "JOIN" in right.text or "," in right.text:
                right = self.shrink(right, None)
            return self.join_scopes(self.shrink(left, None) if "," in left.text else left, right, condition)
        kind = dice.pick(KINDS)
        name = dice.name("u")
        sides = []
        for _ in range(2):
            scope = self.input(depth - 1)
            alias = dice.name("t")
            side = self.select(dice.some(scope.columns, 1, 2), f", {scope.value(kind)} AS {name} FROM {scope.text}", scope.size)
            sides.append((f"({side.text} ORDER BY {', '.join([*side.names(), name])} LIMIT 25) {alias}", side.columns))
        text = f"{sides[0][0]} {dice.deal('join with USING', JOINS)} {sides[1][0]} USING ({name})"
        return Scope(dice, text, [Column(name, kind), *sides[0][1], *sides[1][1]], 200)

    def join_scopes(self, left: Scope, right: Scope, form: str) -> Scope:
        dice = self.dice
        if left.size * right.size > JOIN_ROWS_MAX and left.size > 40:
            left = self.shrink(left, 25)
        if left.size * right.size > JOIN_ROWS_MAX:
            right = self.shrink(right, 20)
        both = Scope(dice, "", left.columns + right.columns, left.size * right.size)
        pairs = matching_pairs(left, right)
        equality = " = ".join(dice.pick(pairs))
        if form == "CROSS JOIN":
            both.text = f"{left.text} CROSS JOIN {right.text}"
            return both
        if form == "comma":
            shown = dice.some(both.columns, 2, 5)
            return self.scope(self.select(shown, f" FROM {left.text}, {right.text} WHERE {equality}", both.size // 3 + 1))
        condition = equality
        if form == "two equalities":
            condition += f" AND {' = '.join(dice.pick(pairs))}"
        elif form == "equality and more":
            condition += f" AND {dice.pick([left, right, both]).condition()}"
        elif form == "inequality":
            condition = " < ".join(dice.pick(pairs))
        elif form == "OR":
            condition += f" OR {both.value('bool')}"
        both.text = f"{left.text} {dice.deal('join', JOINS)} {right.text} ON {condition}"
        return both

    def shrink(self, scope: Scope, rows: int | None) -> Scope:
        """An inner query with a few columns, and at most so many rows."""
        query = self.select(self.dice.some(scope.columns, 3, 4), f" FROM {scope.text}", rows or scope.size)
        if rows:
            query.text += f" ORDER BY {', '.join(query.names())} LIMIT {rows}"
        return self.scope(query)

    def where(self, scope: Scope, depth: int) -> str:
        if depth <= 0 or self.dice.chance(0.55):
            return scope.where()
        test = self.test(scope, depth)
        form = self.dice.deal("test of a query", ["{}", "{}", "{} AND {}", "{} OR {}", "({}) IS NULL OR {}"])
        return f" WHERE {form.format(test, scope.condition()) if form.count('{}') == 2 else test}"

    def value(self, scope: Scope, kind: str, depth: int) -> str:
        if depth <= 0 or self.dice.chance(0.85):
            return scope.value(kind)
        return f"({self.test(scope, depth)})" if kind == "bool" else self.query_as_value(scope, kind, depth)

    def test(self, outer: Scope, depth: int) -> str:
        dice = self.dice
        is_correlated = dice.chance(0.5)
        test = dice.deal("correlated test" if is_correlated else "test", TESTS)
        kind = outer.any_kind()
        if test == "comparison with a value":
            return f"{outer.value(kind)} {dice.pick(['=', '<', '>='])} {self.query_as_value(outer, kind, depth)}"
        if is_correlated:
            inner = self.input(depth - 2)
            query = f"SELECT {inner.value(kind)} FROM {inner.text}{self.correlation(outer, inner)}"
        else:
            query = self.query(depth - 1, [kind]).text
        return f"{test} ({query})" if "EXISTS" in test else f"{outer.value(kind)} {test} ({query})"

    def query_as_value(self, outer: Scope, kind: str, depth: int) -> str:
        dice = self.dice
        form = dice.deal("query as a value", ["aggregate", "correlated aggregate", "first row", "correlated first row", "look-up"])
        if form == "look-up":
            inner = self.scope(relation_of(CUSTOMER_TABLE, PARTS))
            return f"(SELECT {inner.value(kind)} FROM {inner.text} WHERE {inner.columns[0].text} = {outer.value('int')})"
        inner = self.input(depth - 2)
        where = self.correlation(outer, inner) if "correlated" in form else inner.where()
        if "aggregate" in form:
            return f"(SELECT {inner.aggregate(kind)} FROM {inner.text}{where})"
        return f"(SELECT {inner.value(kind)} FROM {inner.text}{where} ORDER BY 1{dice.pick(['', ' DESC'])} LIMIT 1)"

    def correlation(self, outer: Scope, inner: Scope) -> str:
        condition = self.dice.deal("correlation", CORRELATIONS).format(*self.dice.pick(matching_pairs(inner, outer)))
        return f" WHERE {condition} AND {inner.condition()}" if self.dice.chance(0.3) else f" WHERE {condition}"

    def aggregate(self, scope: Scope, depth: int, kinds: list[str], has_over: bool) -> Relation:
        dice = self.dice
        unused = list(scope.columns)
        keys: list[str] = []
        values = []
        for kind in kinds:
            column = next((column for column in dice.some(unused, 99, 99) if column.kind == kind), None)
            if column and len(keys) < 2 and dice.chance(0.45):
                unused.remove(column)
                keys.append(KEYS.get(kind, "{}").format(column.text) if dice.chance(0.3) else column.text)
                values.append(Column(keys[-1], kind))
            else:
                values.append(Column(scope.aggregate(kind), kind))
        groups = self.grouping(keys, "once") if keys else ""
        last = values[-1]
        if has_over:
            order = dice.pick(["", f"ORDER BY COUNT(*){dice.pick(['', ' DESC'])}"])
            values[-1] = Column(f"MAX({last.text}) OVER ({order})", last.kind)
        elif keys and last.kind == "int" and dice.deal("last integer of a group", ["value", "value", "GROUPING"]) == "GROUPING":
            values[-1] = Column(f"GROUPING({', '.join(keys)})", "int")
        having = dice.deal("HAVING", ["", "", "", " HAVING COUNT(*) > 1", " HAVING {} IS NOT FALSE"])
        having = having.format(scope.aggregate("bool")) if "{}" in having else having
        query = self.select(values, f" FROM {scope.text}{self.where(scope, depth)}{groups}{having}", min(scope.size, 30))
        return self.ordered(query) if dice.chance(0.15) else query

    def over(self, whole: Scope, kinds: list[str]) -> Relation:
        """All calls that depend on the order of tied rows have the same complete order. So equal rows can swap only all their values."""
        dice = self.dice
        scope = Scope(dice, whole.text, dice.some(whole.columns, 3, 5), whole.size)
        complete = f"{scope.partition()}ORDER BY {scope.order(is_complete=True)}"
        name = dice.name("o") if dice.deal("definition of OVER", ["in place", "in place", "WINDOW"]) == "WINDOW" else ""
        values = [Column(scope.value(kind) if dice.chance(0.25) else self.call(scope, kind, name or complete), kind) for kind in kinds]
        named = f" WINDOW {name} AS ({complete})" if name else ""
        return self.select(values, f" FROM {scope.text}{whole.where()}{named}", scope.size)

    def call(self, scope: Scope, kind: str, complete: str) -> str:
        dice = self.dice
        in_order = f" OVER ({complete})" if " " in complete else f" OVER {complete}"
        partition = scope.partition()
        with_ties = f"{partition}ORDER BY {scope.order(is_complete=False)}"
        if kind == "int" and dice.chance(0.3):
            function = dice.deal("number of a row", [*RANKS, "NTILE(3)"])
            return function + (f" OVER ({with_ties})" if "RANK" in function else in_order)
        if kind == "number" and dice.chance(0.2):
            return f"FLOOR({dice.deal('share of rows', ['PERCENT_RANK()', 'CUME_DIST()'])} OVER ({with_ties}) * 64 + 0.3217)"
        form = dice.deal("OVER", ["other row", "value of a frame", "ROWS", "RANGE", "GROUPS", "partition", "default frame"])
        if form == "other row":
            return scope.fill(dice.deal("value of another row", EARLIER_VALUES + LATER_VALUES), kind, 1).replace("@", in_order)
        if form == "value of a frame":
            call = scope.fill(dice.deal("value of a frame", FRAME_VALUES), kind, 1)
            return call.replace("@", f" OVER ({complete} ROWS {dice.pick(BOUNDS)})")
        window = partition if form == "partition" else with_ties
        distances = [column for column in scope.columns if column.kind in ("int", "number", "time")]
        if form == "ROWS":
            window = f"{complete} ROWS {dice.deal('ROWS', BOUNDS)}"
        elif form == "GROUPS":
            window = f"{with_ties} GROUPS {dice.deal('GROUPS', BOUNDS)}"
        elif form == "RANGE" and distances:
            column = dice.pick(distances)
            bounds = dice.deal("RANGE of times", TIME_BOUNDS) if column.kind == "time" else dice.deal("RANGE", BOUNDS)
            window = f"{partition}ORDER BY {Expressions(dice, [column]).order(is_complete=True)} RANGE {bounds}"
        return scope.aggregate(kind, f" OVER ({window})")
