"""Tests the SDK with the contract's vectors."""

import contextlib
import enum
import io
import json
import math
import pathlib
import random
import re
import subprocess
import sys
import tempfile
import unittest
from collections import Counter, OrderedDict, defaultdict, namedtuple
from collections.abc import Callable, Iterator
from dataclasses import asdict
from random import Random
from typing import Any

import levada_testing
from levada_testing import SEED, TIME_MS, answers, batch, groups, handled, migrated

levada_testing.without_bindings()

from componentize_py_types import Err  # noqa: E402
from levada import Record, aggregator, filter, murmur2, partitioner, stateful, transform  # noqa: E402


def vectors(name):
    path = pathlib.Path(__file__).parent / "../wit/0.1.0/vectors" / f"{name}.json"
    return json.loads(path.read_text())["vectors"]


def hex(part):
    return None if part is None else part.hex()


def headers(record):
    return [[name, hex(value)] for name, value in record.headers]


def seen():
    """An aggregator that stores the records and groups that it gets."""
    shown = []

    def add(count, record, group, config):
        shown.append((record, group))
        return count + 1

    Module, Aggregator = aggregator(lambda _: 0, add, lambda count, *_: count if count > 1 else None)
    Module().init("{}")
    return shown, Aggregator()


class Test(unittest.TestCase):
    def test_keys_are_read_as_in_the_vectors(self):
        for vector in vectors("keys"):
            keys, shown = vector["keys"], []
            parts = keys["parts"]
            Module, Partitioner = partitioner(lambda record, *rest: shown.append((record, rest[2])) or 0, fields=parts)
            Module().init("{}")
            self.assertEqual(Partitioner().partition(bytes.fromhex(vector["hex"]), 3), [0] * len(keys["records"]))
            for (record, call), expected in zip(shown, keys["records"], strict=True):
                self.assertEqual((record.topic, call), (keys["topic"], (keys["time"], keys["seed"])))
                readers = {"timestamp": lambda: record.timestamp, "key": lambda: hex(record.key_bytes)}
                readers |= {"value": lambda: hex(record.value_bytes), "headers": lambda: headers(record)}
                for part, read in readers.items():
                    if part in parts:
                        self.assertEqual(read(), expected[part])
                    else:
                        self.assertRaisesRegex(Exception, f'add "{part}" to its fields', read)

    def test_batches_are_read_as_in_the_vectors(self):
        for vector in vectors("batch"):
            expected = []
            for section in vector["batch"]["sections"]:
                for record in section["records"]:
                    delta = 0 if section["timestamp_type"] == 1 else record["timestamp_delta"]
                    place = (section["topic"], section["partition"], record["offset"], section["base_timestamp"] + delta)
                    expected.append((*place, record["key"], record["value"], record["headers"]))
            shown, made = seen()
            made.fold(groups([{"key": "all", "places": range(len(expected))}]), bytes.fromhex(vector["hex"]), False)
            read = [
                (r.topic, r.partition, r.offset, r.timestamp, hex(r.key_bytes), hex(r.value_bytes), headers(r))
                for r, _ in shown
            ]
            self.assertEqual(read, expected, vector["name"])

    def test_groups_are_read_as_in_the_vectors(self):
        for vector in vectors("groups"):
            expected = vector["groups"]["groups"]
            if any(group["accumulators"] or not group["records"] for group in expected):
                continue
            shown, made = seen()
            places = max((place for group in expected for place in group["records"]), default=0)
            made.fold(bytes.fromhex(vector["hex"]), batch(["1"] * (places + 1)), False)
            read = [(group.key, group.window and list(group.window), group.call.time_ms) for _, group in shown]
            each = [(g["key"], g["window"], vector["groups"]["time"]) for g in expected for _ in g["records"]]
            self.assertEqual(read, each, vector["name"])

    def test_results_of_an_aggregator_are_written_as_in_the_vectors(self):
        _, made = seen()
        records = batch(["1", "2", "3"])
        two = groups([{"key": "a", "window": (-5, 5), "accumulators": [4], "places": [0, 2]}, {"key": "b", "places": [1]}])
        self.assertEqual(answers(made.fold(two, records, True)), [5, 6, 1])
        self.assertEqual(answers(made.fold(two, records, False)), [6, 1])
        rows = made.result(groups([{"key": "a", "accumulators": [3]}, {"key": "b", "accumulators": [1]}]))
        expected = next(vector["hex"] for vector in vectors("answers") if vector["name"] == "a value and no row")
        self.assertEqual(rows.hex(), expected)
        self.assertEqual(answers(made.migrate(0, groups([{"key": "a", "accumulators": [7]}]))), [7])
        for call in (
            lambda: made.merge(groups([{"key": "a", "accumulators": [1, 2]}])),
            lambda: made.merge(groups([])),
            lambda: made.subtract(groups([{"key": "a", "accumulators": [1], "places": [0]}]), records),
            lambda: made.migrate(1, groups([{"key": "a", "accumulators": [7]}])),
        ):
            with self.assertRaises(Err) as raised:
                call()
            self.assertEqual(type(raised.exception.value).__name__, "Fault_Unsupported")
        with self.assertRaises(Err) as raised:
            made.fold(two, records[:30], False)
        self.assertEqual(type(raised.exception.value).__name__, "Fault_Failed")

    def test_keys_go_where_kafkas_client_sends_them(self):
        for key, count, expected in [
            ("100:48069", 12, 9), ("wu", 10, 0), ("thingäöüÄÖÜ", 10, 2), ("TT0124", 15, 10), ("ключ-7", 6, 1), ("", 6, 3),
        ]:  # fmt: skip
            self.assertEqual((murmur2(key) & 0x7FFFFFFF) % count, expected, key)

    def test_filters_and_transforms_use_the_json_form(self):
        Module, Judge = filter(lambda record, least: record.get("value", 0) >= least, init=lambda config: config["least"])
        with self.assertRaises(Err):
            Judge().transform_json("[]", 0, 0)
        Module().init('{"least":2}')
        self.assertEqual(Judge().transform_json('[{"value":1},{"value":2},{}]', 0, 0).value, [1])
        Module, Judge = transform(lambda record, config, call: {"reject": f"{call.time_ms} {call.seed}"})
        Module().init("{}")
        self.assertEqual(json.loads(Judge().transform_json("[{}]", 7, 2**63).value), [{"reject": "7 9223372036854775808"}])
        Module, _ = filter(lambda *_: True, init=lambda config: config["missing"])
        with self.assertRaises(Err) as raised:
            Module().init("{}")
        self.assertRegex(raised.exception.value, r"^KeyError: 'missing' \(test_levada.py:\d+\)$")

    def test_an_error_names_the_line_where_it_was_raised(self):
        def judge(record, config, call):
            json.loads(record["value"])

        Module, Judge = transform(judge)
        Module().init("{}")
        line = judge.__code__.co_firstlineno + 1
        for records, expected in [
            ("[{}]", f"KeyError: 'value' (test_levada.py:{line})"),
            ('[{"value":"{"}]', f"JSONDecodeError: Expecting property name .* (test_levada.py:{line})"),
            ("no JSON", "JSONDecodeError: Expecting value: line 1 column 1 (char 0)"),
        ]:
            with self.assertRaises(Err) as raised:
                Judge().transform_json(records, 0, 0)
            self.assertRegex(raised.exception.value.value, "^" + re.escape(expected).replace(r"\.\*", ".*") + "$")

    def test_the_examples_of_the_readme_accept_every_record(self):
        pages = ["docs/own-build.md", "README.md", "docs/stateful.md"]
        readme = "".join((pathlib.Path(__file__).parent / ".." / page).read_text() for page in pages)
        shown = [{}, {}, {}]
        for names, text in zip(shown, re.findall(r"```python\n(.*?)```", readme, re.S), strict=True):
            exec(text, names)
        shown[0]["Module"]().init('{"at_least":5}')
        values = [{"magnitude": 5}, {"magnitude": 4.9}, {"magnitude": None}, {}, None, 1, [1], "words"]
        records = [{"value": value} for value in values] + [{}]
        self.assertEqual(shown[0]["TransformJson"]().transform_json(json.dumps(records), 0, 0).value, [0])
        shown[1]["Module"]().init("{}")
        keys = levada_testing.keys(["wu", "wu:1", "", None])
        self.assertEqual(shown[1]["Partitioner"]().partition(keys, 10), [0, 0, 1, 2])
        shown[2]["Module"]().init('{"after_ms":5}')
        made, heard, silent = shown[2]["Stateful"](), {"last": 1, "silent": False}, {"last": 1, "silent": True}
        self.assertEqual(handled(made, {"key": "a", "time": 1, "record": {}}), {"state": heard, "timer": 6})
        alert = {"value": {"status": "silent", "last": 1}}
        self.assertEqual(handled(made, {"key": "a", "time": 6, "state": heard}), {"state": silent, "emit": [alert]})
        back = handled(made, {"key": "a", "time": 0, "state": silent, "record": {}})
        self.assertEqual(back, {"state": heard, "timer": 6, "emit": [{"key": "a", "value": {"status": "back"}}]})


class BoundaryTest(unittest.TestCase):
    def test_an_accumulator_does_not_depend_on_the_batches(self) -> None:
        shared: list[str] = []

        def add(seen: list, record: Record, *_: object) -> object:
            if record.value == "number":
                return {1: 2}
            seen.append(type(seen).__name__)
            return tuple(seen)

        Module, Aggregator = aggregator(lambda _: shared, add, None)
        Module().init("{}")
        two = groups([{"key": "a", "places": [0, 1]}, {"key": "b", "places": [0]}])
        with logged():
            self.assertEqual(answers(Aggregator().fold(two, batch(["1", "2"]), False)), [["list", "list"], ["list"]])
        with self.assertRaises(Err) as raised:
            Aggregator().fold(two, batch(['"number"', "2"]), False)
        self.assertIn("the key 1, which would come back as a text", raised.exception.value.value)

    def test_a_slip_fails_with_a_line(self) -> None:
        for judge, reason in [
            (lambda record, *_: record.get("key") and "drop", 'add "key" to its fields'),
            (lambda record, *_: record["offset"], 'add "place" to its fields'),
            (lambda record, *_: {"emit": [{"text": record["value"].get("summary")}]}, "None as the text"),
            (lambda record, *_: record["value"], "expected 'pass'"),
            (lambda *_: murmur2(977), "murmur2 needs a text"),
        ]:
            Module, Judge = transform(judge)
            Module().init("{}")
            with self.assertRaises(Err) as raised:
                Judge().transform_json('[{"value":{"id":1}}]', 0, 0)
            self.assertRegex(raised.exception.value.value, re.escape(reason) + r".*\(test_levada.py:\d+\)$")


@contextlib.contextmanager
def logged() -> Iterator[list[str]]:
    """Has the lines of the module's log when it ends."""
    log: list[str] = []
    with contextlib.redirect_stdout(io.StringIO()) as printed:
        yield log
    log.extend(printed.getvalue().splitlines())


def aggregating(zero: Callable[[], Any], add: Callable[[Any, Any], Any], **options: Any) -> Any:
    """An aggregator whose `add` gets the accumulator and the value. Its row is the `repr` of its accumulator."""
    functions = (lambda _: zero(), lambda state, record, *_: add(state, record.value), lambda state, *_: repr(state))
    Module, Aggregator = aggregator(*functions, **options)
    Module().init("{}")
    return Aggregator()


def folded(made: Any, values: list[Any], *stored: Any) -> Any:
    """The stored accumulator after one call."""
    layout = groups([{"key": "a", "accumulators": stored, "places": range(len(values))}])
    return answers(made.fold(layout, batch([json.dumps(value) for value in values]), False))[0]


class Tally(Counter):
    def __setitem__(self, name: str, count: int) -> None:
        super().__setitem__(name, count + 100)


class Rows(list):
    pass


class WithAttribute(dict):
    def __init__(self) -> None:
        self.total = 0


Pair = namedtuple("Pair", ["count", "names"])
Level = enum.IntEnum("Level", ["LOW"])


def tree() -> defaultdict:
    return defaultdict(tree)


class StateTypesTest(unittest.TestCase):
    def test_an_accumulator_keeps_the_types_of_zero_in_any_batches_and_is_stored_as_plain_json(self) -> None:
        def changing(change: Callable[[Any, Any], object]) -> Callable[[Any, Any], Any]:
            return lambda state, value: (change(state, value), state)[1]

        values = [{"tea": 2}, {"tea": 3, "rum": 1}, {"tea": 1}]
        for zero, add in [
            (Counter, changing(Counter.update)),
            (Tally, changing(lambda tally, value: tally.update(value))),
            (lambda: {"n": 0, "by": [Counter(), Counter()]}, changing(lambda state, value: state["by"][1].update(value))),
            (lambda: defaultdict(Counter), changing(lambda state, value: state[str(len(value))].update(value))),
            (lambda: defaultdict(list), changing(lambda state, value: state[min(value)].append(value))),
            (tree, changing(lambda state, value: state["a"][min(value)][str(value["tea"])])),
            (OrderedDict, changing(lambda state, value: (state.update(value), state.move_to_end("tea")))),
            (Rows, changing(Rows.append)),
        ]:
            expected = zero()
            for value in values:
                expected = add(expected, value)
            with self.subTest(expected), logged() as log:
                made = aggregating(zero, add)
                stored = folded(made, values)
                self.assertEqual(json.dumps(stored), json.dumps(expected))
                self.assertEqual(folded(made, values[1:], folded(made, values[:1])), stored)
                layout = groups([{"key": "a", "accumulators": [stored]}])
                self.assertEqual(answers(made.result(layout)), [repr(expected)])
                self.assertEqual(lines(made.result_json(layout, json.dumps([stored]))), [repr(expected)])
            self.assertEqual(log, [])

    def test_merge_and_remove_get_the_types_of_zero_and_migrate_gets_plain_ones(self) -> None:
        made = aggregating(
            Counter,
            lambda counts, value: counts,
            merge=lambda counts, later, config: counts + later,
            remove=lambda counts, record, *_: counts - Counter(record.value),
            migrate=lambda version, old, config: {type(old).__name__: 1},
            state_version=1,
        )
        self.assertEqual(answers(made.merge(groups([{"key": "a", "accumulators": 3 * [{"tea": 2}]}]))), [{"tea": 6}])
        one = groups([{"key": "a", "accumulators": [{"tea": 2}], "places": [0]}])
        self.assertEqual(answers(made.subtract(one, batch(['{"tea":1}']))), [{"tea": 1}])
        self.assertEqual(answers(made.migrate(0, one)), [{"dict": 1}])

    def test_a_named_tuple_of_zero_comes_back_as_a_list_that_merge_may_change(self) -> None:
        def merge(pair: list[int], later: list[int], config: Any) -> list[int]:
            pair[0] += later[0]
            return pair

        made = aggregating(lambda: Pair(0, 0), lambda pair, value: [pair[0] + value, 0], merge=merge)
        self.assertEqual(answers(made.merge(groups([{"key": "a", "accumulators": [[1, 0], [2, 0]]}]))), [[3, 0]])

    def test_a_type_that_cannot_be_restored_warns_once(self) -> None:
        for zero, state, expected in [
            (list, [1, [("a", "b")]], "tuple as accumulator[1][0], which comes back as a plain list"),
            (lambda: (0, 0), (1, 2), "tuple as accumulator, which comes back as a plain list"),
            (lambda: Pair(0, 0), Pair(1, 2), "Pair as accumulator, which comes back as a plain list"),
            (dict, {"tea": Counter()}, "Counter as accumulator['tea'], which comes back as a plain dict"),
            (Counter, Counter(tea=Level.LOW), "Level as accumulator['tea'], which comes back as a plain int"),
            (WithAttribute, WithAttribute(), "WithAttribute as accumulator, which comes back as a plain dict"),
        ]:
            with logged() as log:
                made = aggregating(zero, lambda *_, state=state: state)
                self.assertEqual(folded(made, [1, 2], folded(made, [3])), json.loads(json.dumps(state)))
            self.assertEqual(len(log), 1, log)
            self.assertRegex(log[0], rf"^WARN: <lambda> returns the type {re.escape(expected)}: .* \(test_levada.py:\d+\)$")

    def test_a_stateful_module_warns_of_its_state_but_not_of_its_records(self) -> None:
        made = started(lambda event, *_: {"state": {"counts": Counter("aa")}, "emit": [{"value": (1, 2)}]})
        with logged() as log:
            self.assertEqual(handled(made, {"key": "a", "time": 0})["state"], {"counts": {"a": 2}})
        self.assertEqual(len(log), 1, log)
        self.assertIn("Counter as state['counts'], which comes back as a plain dict", log[0])

    def test_a_stored_tombstone_warns_once_unless_it_is_marked(self) -> None:
        for store, record, count in [
            (lambda record: record, {}, 1),
            (lambda record: record, {"value": 1}, 0),
            (lambda record: {**record, "tombstone": "value" not in record}, {}, 0),
        ]:
            made = started(lambda event, *_, store=store: {"state": {"buffer": [store(event["record"])]}})
            with logged() as log:
                for time in range(2):
                    handled(made, {"key": "a", "time": time, "record": record})
            self.assertEqual(["a state with a tombstone" in line for line in log], [True] * count)

    def test_nan_fails_its_record_unless_zero_has_it_in_that_place(self) -> None:
        for zero, add, path in [
            (float, lambda total, value: total + float(value), "accumulator"),
            (dict, lambda state, value: {"sums": [0, float(value)]}, "accumulator['sums'][1]"),
            (lambda: {"least": math.nan, "sum": 0}, lambda state, value: {**state, "sum": float(value)}, "accumulator['sum']"),
        ]:
            made = aggregating(zero, add)
            stored = folded(made, ["1", "inf"])
            with self.assertRaises(Err) as raised:
                folded(made, ["nan", "1"], stored)
            self.assertRegex(raised.exception.value.value, rf"returns nan as {re.escape(path)}: .* \(test_levada.py:\d+\)$")
        self.assertEqual(folded(aggregating(str, lambda text, value: value), ["NaN"]), "NaN")

    def test_a_stored_nan_still_loads(self) -> None:
        made = aggregating(float, lambda last, value: value, migrate=lambda version, old, config: old, state_version=1)
        [stored] = answers(made.migrate(0, groups([{"key": "a", "accumulators": [math.nan]}])))
        self.assertTrue(math.isnan(stored))
        self.assertEqual(folded(made, [2], stored), 2)


class AggregatorJsonTest(unittest.TestCase):
    def test_both_interfaces_give_the_same_results(self):
        def add(seen, record, group, config):
            value = record.value
            if isinstance(value, list):
                value.append(group.key)
            seen.append([value, record.offset, record.value_bytes is None, record.topic])
            del seen[:-2]
            return seen

        def value(seen, group, config):
            return [group.key, group.window, group.call, seen] if seen else None

        Module, Aggregator = aggregator(lambda config: [], add, value)
        Module().init("{}")
        made, random = Aggregator(), Random(1)
        # Each value, and what the broker makes of it.
        texts = [(text, text) for text in ["0", "null", "[]", ' {"\u00e4": 1} ', '"%s"' % ("x" * 9000)]]
        texts += [(text, "null") for text in [None, "", "1,2", "words", "\ufeff7"]] + [("9" * 5000,) * 2]
        for count in [0, 1, 2, 3, 5, 8, 13, 300]:
            chosen = random.choices(texts[: -1 if count < 300 else None], k=count)
            records, values = batch([text for text, _ in chosen]), "[%s]" % ",".join(text for _, text in chosen)
            stored = [random.choice([[], [[]], [["\u00e4\n"]]]) for _ in range(min(count, 6))]
            places = [sorted(random.sample(range(count), random.choice([1, count]))) for _ in stored]
            keys = [random.choice(["", "a", "\0\u00e4" * 200]) for _ in stored]
            layout = groups([{"key": k, "accumulators": s, "places": p} for k, s, p in zip(keys, stored, places)])
            for each_record in [True, False]:
                states = answers(made.fold(layout, records, each_record))
                self.assertEqual(lines(made.fold_json(layout, records, each_record, json.dumps(sum(stored, [])), values)), states)
            self.assertEqual(len(states), len(keys))
            for window in [None, (-5, 5)]:
                states = [random.choice([state, []]) for state in states]
                layout = groups([{"key": key, "window": window, "accumulators": [state]} for key, state in zip(keys, states)])
                expected = [[key, window and list(window), [TIME_MS, SEED], state] if state else None for key, state in zip(keys, states)]
                self.assertEqual(answers(made.result(layout)), expected)
                self.assertEqual(made.result_json(layout, json.dumps(states)), "\n".join(compact(row) for row in expected))

    def test_a_record_shows_all_its_parts(self):
        shown, made = seen()
        made.fold_json(groups([{"key": "a", "places": [0]}]), batch(["[1]"]), False, "[]", "[[1]]")
        record = Record("test", TIME_MS, None, b"[1]", [], 0, 0)
        self.assertEqual((repr(shown[0][0]), asdict(shown[0][0]), shown[0][0].value), (repr(record), asdict(record), [1]))

    def test_an_accumulator_may_be_infinite_but_not_a_value(self):
        Module, Aggregator = aggregator(lambda config: math.inf, lambda least, *_: least, lambda least, *_: least)
        Module().init("{}")
        layout = groups([{"key": "a", "accumulators": [math.inf], "places": [0]}])
        self.assertEqual(answers(Aggregator().fold(layout, batch(["1"]), False)), [math.inf])
        with self.assertRaises(Err) as raised:
            Aggregator().result(layout)
        self.assertRegex(raised.exception.value.value, r"Out of range float.* \(test_levada.py:\d+\)$")

    def test_a_file_with_two_exports_gets_the_third(self):
        names = {"aggregator": aggregator}
        exec("Module, Aggregator = aggregator(None, None, None)", names)
        self.assertIs(names["AggregatorJson"], names["Aggregator"])


def lines(text):
    return [json.loads(line) for line in text.splitlines()]


def compact(row):
    return "" if row is None else json.dumps(row, separators=(",", ":"))


def started(handle, **options):
    Module, Stateful = stateful(handle, **options)
    Module().init('{"step":5}')
    return Stateful()


class StatefulTest(unittest.TestCase):
    def fault(self, call, *arguments):
        with self.assertRaises(Err) as raised:
            call(*arguments)
        return getattr(raised.exception.value, "value", "unsupported")

    def test_each_event_gets_its_result_and_none_changes_nothing(self):
        def handle(event, config, call):
            if "record" in event:
                return {"state": [event, call.time_ms, call.seed], "timer": event["time"] + config["step"]}
            return {"state": None, "timer": None, "emit": [{"to": "other", "value": "\u00e4"}]} if "state" in event else None

        record = {"key": "a", "time": 1, "timer": 3, "source": "orders", "record": {"value": 2**63 + 1}}
        events = [record, {"key": "b", "time": 2}, {"key": "c", "time": 3, "state": 0}]
        ended = {"state": None, "timer": None, "emit": [{"to": "other", "value": "\u00e4"}]}
        expected = [{"state": [record, 7, 2**63], "timer": 6}, {}, ended]
        self.assertEqual(json.loads(started(handle).handle(json.dumps(events), 7, 2**63)), expected)

    def test_random_follows_from_the_seed_and_the_input_and_not_from_earlier_calls(self) -> None:
        module = started(lambda event, config, call: {"state": random.random()})
        calls = [(json.dumps([{"key": key, "time": 1}]), 7, seed) for seed in range(50) for key in "ab"]
        results = [module.handle(*call) for call in calls]
        self.assertEqual((len(set(results)), module.handle(*calls[0])), (100, results[0]))

    def test_an_invalid_result_names_the_fault_and_the_function(self):
        def handle(event, config, call):
            return result

        place = f"(test_levada.py:{handle.__code__.co_firstlineno})"
        for result, expected in [
            ({"timer": 1500.0}, "1500.0 as a timer: expected an int"),
            ({"timer": math.nan}, "nan as a timer"),
            ({"timer": True}, "True as a timer"),
            ({"timer": "soon"}, "'soon' as a timer"),
            ({"emit": [{}, {"timestamp": 0.5}]}, "0.5 as a timestamp"),
            ({"emit": {"value": 1}}, "{'value': 1} as emit: expected a list"),
            ({"emit": [1]}, "[1] as emit"),
            ({"state": [{7: 1}]}, "a dict with the key 7"),
            ({"state": {"mean": math.inf}}, "a value that JSON does not have: Out of range float"),
            ({"state": {1, 2}}, "a value that JSON does not have: Object of type set"),
            (0, "0: expected None, or a dict"),
            ("pass", "'pass': expected None, or a dict"),
        ]:
            with self.subTest(result):
                reason = self.fault(handled, started(handle), {"key": "a", "time": 0})
                self.assertRegex(reason, f"^handle returns {re.escape(expected)}.* {re.escape(place)}$")

    def test_a_long_message_leaves_room_for_the_line(self):
        def handle(event, config, call):
            raise ValueError("\ud800" + "\u00e4" * 2000)

        reason = self.fault(handled, started(handle), {})
        self.assertLess(len(reason.encode()), 1024)
        self.assertRegex(reason, r"^\?\u00e4+… \(test_levada.py:\d+\)$")

    def test_states_are_migrated_only_by_a_module_that_can(self):
        def migrate(from_version, state, config):
            return {"sum": state / from_version * config["step"]} if state else None

        made, line = started(None, migrate=migrate, state_version=3), migrate.__code__.co_firstlineno
        self.assertEqual(migrated(made, 2, 4), {"sum": 10})
        self.assertEqual(migrated(made, 3, 4), 4)
        self.assertRegex(self.fault(migrated, made, 0, 4), rf"^ZeroDivisionError: .* \(test_levada.py:{line + 1}\)$")
        self.assertRegex(self.fault(migrated, made, 1, 0), rf"^migrate returns None, .* \(test_levada.py:{line}\)$")
        self.assertEqual(self.fault(started(None).migrate, 1, "[]"), "unsupported")

    def test_an_error_in_a_package_or_in_generated_code_names_the_line_of_the_module(self):
        app = """import levada_testing, package
levada_testing.without_bindings()
from levada import stateful
def fail(event):
    package.fail() if event["key"] == "package" else eval("1 / 0")
def handle(event, config, call):
    fail(event)
Module, Stateful = stateful(handle)
Module().init("{}")
for key in ["package", "generated"]:
    try:
        levada_testing.handled(Stateful(), {"key": key})
    except Exception as error:
        print(error.value.value)
"""
        for packages, line in [("packages", 5), (".", 7)]:
            with tempfile.TemporaryDirectory() as folder:
                folder = pathlib.Path(folder)
                (folder / packages / "package-1.dist-info").mkdir(parents=True)
                (folder / packages / "package.py").write_text("def fail(): raise ValueError('no')")
                (folder / "app.py").write_text(app)
                env = {"PYTHONPATH": f"{pathlib.Path(__file__).resolve().parent}:{folder / packages}"}
                printed = subprocess.check_output([sys.executable, "-B", folder / "app.py"], env=env, text=True)
                self.assertEqual(printed, f"no (app.py:{line})\nZeroDivisionError: division by zero (app.py:{line})\n")


if __name__ == "__main__":
    unittest.main()
