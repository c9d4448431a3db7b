"""For modules in Python: copy this file beside yours. Each function here creates the exports of one world from plain
functions, and reads and writes the contract's byte layouts (plugins/wit/0.1.0/layouts.md) for you.

    from levada import filter

    Module, TransformJson = filter(lambda record, config: record.get("key") in config["keys"], fields=["key"])

All functions have these options:
- `fields`: the parts of a record that are read: "key", "value", "headers", "timestamp", "place"; and "text" or "bytes" for the
  values of a transform that need not be JSON. Reading another part raises an exception.
- `config_schema`: a JSON Schema for the config, as a dict
- `init`: gets the config, and returns the config of the other functions. If it raises an exception, the user who sent the config
  gets the message, with its line.

`call.time_ms` and `call.seed` are the clock and the random seed of a call. The module `time` uses that clock. `random`, `uuid`
and `os.urandom` use the seed of the record.

`print` writes to the module's log (`levada module logs NAME`), and so does `log` below, which takes a level.
"""

import base64
import contextlib
import copy
import encodings
import functools
import gc
import glob
import importlib
import json
import os
import pkgutil
import random
import re
import struct
import sys
import traceback
from collections import OrderedDict, defaultdict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from types import ModuleType
from typing import Any, NamedTuple, NoReturn


def _alias_bindings() -> None:
    """Gives each interface the name by which modules import it, which has no version. For example, componentize-py's
    `wit.exports.levada.plugin_v0_1.assignor` becomes `wit_world.exports.assignor`."""
    try:
        from wit import exports, imports
    except ImportError:
        # A unit test.
        return
    world = sys.modules["wit_world"] = ModuleType("wit_world")
    for side, package in [("exports", exports), ("imports", imports)]:
        aliases = sys.modules[f"wit_world.{side}"] = ModuleType(f"wit_world.{side}")
        setattr(world, side, aliases)
        for found in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            if not found.ispkg:
                name = found.name.rpartition(".")[2]
                interface = sys.modules[f"{aliases.__name__}.{name}"] = importlib.import_module(found.name)
                setattr(aliases, name, interface)


_alias_bindings()

try:
    from wit_world.imports import records as _host_records
except ImportError:
    # A unit test, or a world of the first contract.
    _host_records = None

LAYOUT_VERSION = 1
_RAW_FIELDS = {"text", "bytes"}
# The field that each member of a record needs.
_FIELD_OF = {"key": "key", "value": "value", "headers": "headers", "timestamp": "timestamp", "text": "text"}
_FIELD_OF |= {"topic": "place", "partition": "place", "offset": "place", "key_bytes": "bytes", "value_bytes": "bytes"}
# The flags CO_GENERATOR, CO_COROUTINE and CO_ASYNC_GENERATOR of a function's code.
_IS_ASYNC_OR_GENERATOR = 0x2A0
# The name of a member that JSON may have made of a number, a bool or None.
_CONVERTED_NAME = re.compile(r'"(?:[-\d][\w.+-]*|true|false|null|NaN|Infinity)":')
# The types that JSON gives back.
_JSON_TYPES = frozenset([dict, list, str, int, float, bool, type(None)])


# The folder of Python's own modules.
_LIBRARY = os.path.dirname(os.path.dirname(json.__file__))
# The folders into which pip has installed packages. They can be read only while the module is built.
_PACKAGES = tuple(os.path.join(folder, "") for folder in sys.path if folder and glob.glob("*.dist-info", root_dir=folder))


def _import_hidden_modules() -> None:
    """A module has no files, so it contains only what is imported while it is built. Python imports these at their first use."""
    hidden = ["_strptime", "hashlib", "heapq", "ipaddress", "unicodedata", "warnings"]
    codecs = [f"encodings.{codec.name}" for codec in pkgutil.iter_modules(encodings.__path__)]
    for name in hidden + codecs:
        # Some codecs exist only on Windows, or need a library that the interpreter lacks.
        with contextlib.suppress(ImportError):
            importlib.import_module(name)


_import_hidden_modules()


def _load_lazy_imports() -> None:
    """Loads the modules that a `lazy import` names, also in Python's own library, while their files can still be read."""
    tried: set[str] = set()
    while names := sys.lazy_modules - tried:
        tried |= names
        for name in sorted(names):
            # A name may be that of a module's member. If a module cannot be loaded, its first use fails, as without a build.
            with contextlib.suppress(Exception):
                importlib.import_module(name)


class Unsupported(Exception):
    """Raised when a module does not support a call."""


class _InvalidResult(Exception):
    """A function of the module has returned a result that the broker would reject. The message names that function."""

    def __init__(self, function: Callable[..., Any], fault: str) -> None:
        code = getattr(function, "__code__", None)
        place = f" ({os.path.basename(code.co_filename)}:{code.co_firstlineno})" if code else ""
        super().__init__(f"{getattr(function, '__name__', 'the module')} returns {fault}{place}")


class Call(NamedTuple):
    """The clock and the random seed of one call."""

    time_ms: int
    seed: int


class Window(NamedTuple):
    """A window of time."""

    start_ms: int
    end_ms: int


@dataclass
class Record:
    """A record for partitioners and aggregators. Filters and transforms get a dict."""

    topic: str
    timestamp: int | None
    key_bytes: bytes | None
    value_bytes: bytes | None
    headers: list[tuple[str, bytes | None]]
    partition: int | None = None
    offset: int | None = None

    @property
    def key(self) -> str | None:
        """The key as text, or None."""
        return None if self.key_bytes is None else self.key_bytes.decode()

    @property
    def value(self) -> Any:
        """The parsed value, or None if it is not JSON."""
        try:
            return None if self.value_bytes is None else _parse(self.value_bytes)
        except ValueError:
            return None


@dataclass
class Group:
    """A group: its key as text, its window if the processor has windows, and the call."""

    key: str
    window: Window | None
    call: Call


class _RecordRandom:
    """The source of `random` and `os.urandom`. Seeding takes long and most modules draw nothing, so only a draw asks for a seed."""

    def __init__(self) -> None:
        self.index: int | None = None
        self.generator = random._inst

    def install(self) -> None:
        random.random = self.generator.random = lambda: random.Random.random(self.seeded())
        random.getrandbits = self.generator.getrandbits = lambda count: random.Random.getrandbits(self.seeded(), count)
        os.urandom = random._urandom = self.generator.randbytes
        random.seed = self.seed

    def each(self, items: list[Any]) -> Iterator[Any]:
        for index, item in enumerate(items):
            self.index = index
            # `gauss` keeps every second number.
            self.generator.gauss_next = None
            yield item

    def seed(self, *arguments: Any, **options: Any) -> None:
        self.index = None
        self.generator.seed(*arguments, **options)

    def seeded(self) -> random.Random:
        if self.index is not None:
            low, high = _host_records.seed(self.index)
            self.seed(high << 32 | low)
        return self.generator


_random = _RecordRandom()
if _host_records:
    _random.install()


class _LazyMember:
    """A member of an object that has only an `_index` in the list that `_read()` returns. Reading a layout takes longer than the
    rest of an aggregator's call, and most aggregators need no more than the value of a record."""

    def __set_name__(self, owner: type, name: str) -> None:
        self.name = name

    def __get__(self, item: Any, owner: type) -> Any:
        if item is None:
            return self
        member = getattr(item._read()[item._index], self.name)
        setattr(item, self.name, member)
        return member


class _LazyRecord(Record):
    __qualname__ = "Record"
    topic, timestamp, key_bytes, value_bytes, headers, partition, offset, value = (_LazyMember() for _ in range(8))


class _LazyGroup(Group):
    __qualname__ = "Group"
    key = _LazyMember()


class _UnnamedPart(Exception):
    """The module reads a part that the broker does not send."""

    def __init__(self, field: str) -> None:
        super().__init__(f'the record lacks a part that the module reads: add "{field}" to its fields')


class _KeyRecord(Record):
    """A record of a partitioner. It has only the attributes that the broker has sent."""

    __qualname__ = "Record"

    def __getattr__(self, name: str) -> Any:
        if name.removesuffix("_bytes") in _FIELD_OF:
            raise _UnnamedPart(name.removesuffix("_bytes"))
        raise AttributeError(name)

    def __repr__(self) -> str:
        return f"Record({vars(self)})"


def _record_class(fields: Iterable[str]) -> type[dict[str, Any]]:
    """Returns a dict for records in the JSON form, which does not pass off an unnamed part as an absent one."""
    unnamed = {name: field for name, field in _FIELD_OF.items() if field not in fields}

    class JsonRecord(dict[str, Any]):
        def __missing__(self, name: str) -> NoReturn:
            raise _UnnamedPart(unnamed[name]) if name in unnamed else KeyError(name)

        def get(self, name: str, default: Any = None) -> Any:
            return self[name] if name in self or name in unnamed else default

    return JsonRecord


class _StateTypes:
    """Restores the types of a module's states, and warns of those that it cannot restore. The stored JSON names no types, so that
    other builds of the module and the readers of its state understand it. The model for the types is the result of `zero`."""

    def __init__(self, noun: str) -> None:
        self.noun = noun
        self.zero: Any = None
        self.is_zero_plain = True
        # The types of JSON, and those that this instance has warned of.
        self.known: set[type] = set(_JSON_TYPES)

    def follow(self, zero: Any) -> None:
        """Takes the result of `zero` as the model. Raises an exception if it has no JSON form."""
        json.dumps(zero)
        self.zero = zero
        self.is_zero_plain = _has_only(zero, _JSON_TYPES)

    def restore(self, state: Any) -> Any:
        return state if self.is_zero_plain else _restore(state, self.zero)

    def write(self, state: Any, write: Callable[[Any, int], Iterable[str]], function: Callable[..., Any]) -> str:
        """Returns the JSON of an accumulator. It may have nan only where `zero` has it, as a mark for "no value yet"."""
        text = _state_json(state, write, function)
        if "NaN" in text:
            for path, part, model in _walk(state, self.zero, self.noun, lambda _: False):
                if _is_nan(part) and not _is_nan(model):
                    raise _InvalidResult(function, f"nan as {path}: it would spoil every later result of the group")
        self.warn_of_lost_types(state, function)
        return text

    def warn_of_lost_types(self, state: Any, function: Callable[..., Any]) -> None:
        """Writes one line to the log for each type. The state must have a JSON form."""
        if _has_only(state, self.known):
            return
        for path, part, model in _walk(state, self.zero, self.noun, lambda part: _has_only(part, self.known)):
            kind = type(part)
            if kind not in self.known and not (kind is type(model) and _is_restorable(part) and _is_restorable(model)):
                self.known.add(kind)
                stored = next((base for base in (dict, str, int, float) if isinstance(part, base)), list).__name__
                fault = f"the type {kind.__name__} as {path}, which comes back as a plain {stored}"
                log("warn", _InvalidResult(function, f"{fault}: return that type instead, and convert it when you read it"))


def filter(keep, **options):
    """Keeps or drops records. `keep(record, config)` returns true or false. A record is a dict with the parts that `fields` names. A
    tombstone has no "value". The field "text" adds the value as "text", and "bytes" adds "key_bytes" and "value_bytes". With either,
    a record also has no "value" if that is not JSON."""
    if getattr(getattr(keep, "__code__", None), "co_flags", 0) & _IS_ASYNC_OR_GENERATOR:
        raise _InvalidResult(keep, "a coroutine or a generator: expected true or false")

    def kept(verdicts, records, config, call):
        return verdicts.JsonVerdicts_Keep([place for place, record in enumerate(records) if keep(record, config)])

    return _transform_module(kept, **options)


def transform(judge, **options):
    """Passes, drops, changes or rejects records. `judge(record, config, call)` returns "pass", "drop", {"reject": "reason"} or
    {"emit": [{"key": …, "value": …, "headers": …, "timestamp": …, "tombstone": …}, …]}. Emitted records replace the original one, and
    copy the parts that they do not have from it. "text" or "value_bytes" can replace "value", and "key_bytes" can replace "key". "to" names
    an output of the step."""

    def judged(verdicts, records, config, call):
        results = [_checked_verdict(judge(record, config, call), judge) for record in records]
        return verdicts.JsonVerdicts_Each(_to_json(results, judge))

    return _transform_module(judged, **options)


def partitioner(place, fields=("key",), **options):
    """Chooses the partition of a record. `place(record, partition_count, config, call)` returns a number from 0 to below the count. The
    broker's own partitioner uses `murmur2`."""
    Module, run = _create_module(fields=fields, **options)

    def placed(record: Record, partition_count: int, config: Any, call: Call) -> int:
        partition = place(record, partition_count, config, call)
        if not isinstance(partition, int) or not 0 <= partition < partition_count:
            raise _InvalidResult(place, f"{partition!r:.100}: expected an int from 0 to {partition_count - 1}")
        return partition

    class Partitioner:
        def partition(self, keys, partition_count):
            try:
                records, call = _read_keys(keys)
                return run(lambda config: [placed(record, partition_count, config, call) for record in records], keys)
            except Exception as error:
                # This function of the contract has no error result. So the call traps, and the last logged error is the reason.
                error = error.__cause__ or error
                log("error", _failure(error))
                raise error from None

    return Module, Partitioner


def assignor(assign, **options):
    """Assigns partitions to members. `assign(input, config)` returns a list for each of `input.members`, with objects of the type
    `TopicPartition` of `wit_world.exports.assignor`. A topic is an index in `input.topics`."""
    Module, run = _create_module(fields=(), **options)

    class Assignor:
        def assign(self, input):
            return run(lambda config: assign(input, config))

    return Module, Assignor


def aggregator(zero, add, value, merge=None, remove=None, migrate=None, state_version=0, **options):
    """Computes values from groups of records. `zero(config)` returns an empty accumulator, any JSON. `add(accumulator, record, group,
    config)` returns the accumulator after the record. `value(accumulator, group, config)` returns any JSON, or None if the group has
    no row. Only `value` gets the window of the group, because one accumulator may belong to several windows.
    Optional: `merge(accumulator, later, config)`, `remove(accumulator, record, group, config)`,
    `migrate(from_version, accumulator, config)`.

    An accumulator is stored as JSON. A Counter, a defaultdict or another subclass of dict or list gets its type back where the result
    of `zero` has that type. A tuple, also a named one, comes back as a list, and the module's log warns of such a change."""
    types = _StateTypes("accumulator")
    init = options.pop("init", lambda config: config)

    def start(config: Any) -> Any:
        config = init(config)
        # If `zero` fails, the first record of a group reports that.
        with contextlib.suppress(Exception):
            types.follow(zero(config))
        return config

    Module, run = _create_module(state_version=state_version, init=start, **options)

    def folded(step, groups, batch, each_record, config, accumulators=None, values="[]"):
        write, texts = _json_writer(step), []
        read, parsed = _read_batch(batch), _parse_values(values)
        for group, states, places in _read_groups(groups, accumulators):
            # `zero` may return the same object for each group.
            state = types.restore(states[0]) if states else copy.deepcopy(zero(config))
            text = None
            for place in places:
                record = _new(_LazyRecord)
                record._read, record._index = read, place
                if parsed and parsed[place] is not None:
                    # A record may be in several groups, and a step may change its value. So only the first gets this one.
                    record.value, parsed[place] = parsed[place], None
                if text is not None:
                    # The step gets what it would get in another call.
                    state = types.restore(_scan_json(text, 0)[0])
                state = step(state, record, group, config)
                # Only nan differs from itself.
                text = None if type(state) in (int, float) and state == state else types.write(state, write, step)
                if each_record:
                    texts.append(text or "".join(write(state, 0)))
            if not each_record:
                texts.append(text or "".join(write(state, 0)))
        return texts

    def rows(groups, config, accumulators=None):
        write = _json_writer(value, allow_nan=False)
        found = [value(types.restore(state), group, config) for group, state in _read_groups_of_result(groups, accumulators)]
        try:
            return ["" if row is None else "".join(write(row, 0)) for row in found]
        except ValueError as error:
            raise _InvalidResult(value, f"a value that JSON does not have: {error}") from error

    def converted(groups, convert, function):
        write, texts = _json_writer(function), []
        for _, states, _ in _read_groups(groups):
            state = convert(states)
            # No record could fail for a nan here, and one stored nan must not stop the migration of all groups.
            texts.append(_state_json(state, write, function))
            types.warn_of_lost_types(state, function)
        return _write_answers(texts)

    class Aggregator:
        def fold(self, groups, batch, each_record):
            return run(lambda config: _write_answers(folded(add, groups, batch, each_record, config)), groups, batch)

        def result(self, groups):
            return run(lambda config: _write_answers(rows(groups, config)), groups)

        def fold_json(self, groups: bytes, batch: bytes, each_record: bool, accumulators: str, values: str) -> str:
            return run(lambda config: "\n".join(folded(add, groups, batch, each_record, config, accumulators, values)), groups, batch)

        def result_json(self, groups: bytes, accumulators: str) -> str:
            return run(lambda config: "\n".join(rows(groups, config, accumulators)), groups)

        def merge(self, groups):
            def merged(states, config):
                write, state = _json_writer(merge), states[0]
                for later in states[1:]:
                    state = merge(types.restore(state), types.restore(later), config)
                    state = _scan_json(types.write(state, write, merge), 0)[0]
                return state

            # With a call without groups, the broker asks whether the module can merge.
            return run(lambda config: converted(groups, lambda states: merged(states, config), _offered(merge)), groups)

        def subtract(self, groups, batch):
            return run(lambda config: _write_answers(folded(remove or _unsupported, groups, batch, False, config)), groups, batch)

        def migrate(self, from_version, groups):
            def migrated(state, config):
                # The old accumulator keeps its plain types, because `zero` describes the new form.
                return state if from_version == state_version else _offered(migrate)(from_version, state, config)

            return run(lambda config: converted(groups, lambda states: migrated(states[0], config), migrate), groups)

    # The faster world `aggregator-json-module` looks for a third export. Adding it here lets one file build for both worlds.
    sys._getframe(1).f_globals.setdefault("AggregatorJson", Aggregator)
    return Module, Aggregator


def stateful(
    handle: Callable[[dict[str, Any], Any, Call], dict[str, Any] | None],
    migrate: Callable[[int, Any, Any], Any] | None = None,
    state_version: int = 0,
    **options: Any,
) -> tuple[type, type]:
    """Keeps a state and a timer for each key. `handle(event, config, call)` gets one event of a key, and returns what changes.

    An event is a dict with "key" and "time", and with "state" and "timer" if the key has them. The event of a record also has
    "source", and "record" with the parts that `fields` names. An event without "record" is that of the key's timer.

    The result is None, or a dict with any of these. Without "state" or "timer", the key keeps it. None removes it.
    - "state": any JSON, by default up to 64 KiB. It is stored only if you return it, also after a change in place. A tuple comes
      back as a list and a Counter as a dict, and the module's log warns of such a change.
    - "timer": a time in milliseconds since 1970, as an int. The event of a timer may only set a later one.
    - "emit": a list of records, as in `transform`, so {} passes the event's record. "to" names an output other than the sink.

    Optional: `migrate(from_version, state, config)` returns the state in the form of `state_version`."""
    Module, run = _create_module(state_version=state_version, **options)
    fields = options.get("fields", ["value"])
    JsonRecord = _record_class(fields)
    checks_tombstones = "value" in fields
    types = _StateTypes("state")
    # A module may store the record that it gets.
    types.known.add(JsonRecord)

    def check_states(text: str, states: list[Any], function: Callable[..., Any]) -> None:
        _check_names(text, states, function)
        if not _has_only(states, types.known):
            for state in states:
                types.warn_of_lost_types(state, function)

    def check_tombstone(tombstone: dict[str, Any], state: Any) -> None:
        nonlocal checks_tombstones
        if "tombstone" not in tombstone and any(part is tombstone for _, part, _ in _walk(state, None, "state", lambda _: False)):
            checks_tombstones = False
            fault = "a state with a tombstone as a record without a value, which gets the value of another record if it is emitted later"
            log("warn", _InvalidResult(handle, f"{fault}: store {{**record, 'tombstone': 'value' not in record}}"))

    def handled(events: str, config: Any, call: Call) -> str:
        results: list[dict[str, Any]] = []
        tombstones = []
        for event in _random.each(json.loads(events)):
            if "record" in event:
                record = event["record"] = JsonRecord(event["record"])
                if checks_tombstones and "value" not in record:
                    tombstones.append((len(results), record))
            result = handle(event, config, call)
            if result is None:
                result = {}
            elif type(result) is not dict or type(result.get("timer", 0)) is not int or "emit" in result:
                _check_result(result, handle)
                result = _with_base64(result, handle)
            results.append(result)
        text = _to_json(results, handle)
        check_states(text, [result.get("state") for result in results], handle)
        for index, tombstone in tombstones:
            if checks_tombstones:
                check_tombstone(tombstone, results[index].get("state"))
        return text

    def migrated(from_version: int, states: str, config: Any) -> str:
        if from_version == state_version:
            return states
        convert = _offered(migrate)
        results = [convert(from_version, state, config) for state in json.loads(states)]
        if None in results:
            raise _InvalidResult(convert, "None, but a migration cannot remove a state")
        text = _to_json(results, convert)
        check_states(text, results, convert)
        return text

    class Stateful:
        def handle(self, events: str, time_ms: int, seed: int) -> str:
            return run(lambda config: handled(events, config, Call(time_ms, seed)), str(seed), events)

        def migrate(self, from_version: int, states: str) -> str:
            return run(lambda config: migrated(from_version, states, config), states)

    return Module, Stateful


def log(level, message):
    """Writes to the module's log. The level is "debug", "info", "warn" or "error"."""
    from wit_world.imports import host

    host.log(host.Level[level.upper()], str(message))


def counter(name, delta=1):
    """Adds to one of the module's counters, which its statistics show."""
    from wit_world.imports import host

    host.counter(name, delta)


def murmur2(key):
    """The 32-bit MurmurHash2 of Kafka's clients, for bytes or a text. They choose this partition for a key:
    (murmur2(key) & 0x7fffffff) % partition_count."""
    if isinstance(key, int):
        raise TypeError(f"murmur2 needs a text or bytes, but got {key}; for a number, write murmur2(str(id))")
    data = key.encode() if isinstance(key, str) else bytes(key)
    m, mask = 0x5BD1E995, 0xFFFFFFFF
    hash = 0x9747B28C ^ len(data)
    whole = len(data) & ~3
    for (word,) in struct.iter_unpack("<I", data[:whole]):
        word = word * m & mask
        hash = (hash * m & mask) ^ ((word ^ word >> 24) * m & mask)
    if rest := data[whole:]:
        hash = (hash ^ int.from_bytes(rest, "little")) * m & mask
    hash = (hash ^ hash >> 13) * m & mask
    return hash ^ hash >> 15


def _transform_module(judge, fields=("value",), **options):
    is_raw = not _RAW_FIELDS.isdisjoint(fields)
    # The broker accepts any value if the module declares none.
    Module, run = _create_module(fields=set(fields) - _RAW_FIELDS - {"value"} if is_raw else fields, **options)
    JsonRecord = _record_class(fields)

    def read(text: str) -> Iterator[dict[str, Any]]:
        records = list(map(JsonRecord, json.loads(text)))
        if is_raw:
            for index, record in enumerate(records):
                _add_raw_parts(record, index, fields)
        return _random.each(records)

    class TransformJson:
        def transform_json(self, records, time_ms, seed):
            from wit_world.exports import transform_json as verdicts

            return run(lambda config: judge(verdicts, read(records), config, Call(time_ms, seed)), str(seed), records)

    return Module, TransformJson


def _add_raw_parts(record: dict[str, Any], index: int, fields: Iterable[str]) -> None:
    if not _host_records:
        if sys.platform == "wasi":
            raise ValueError('the fields "text" and "bytes" need a world of levada:contract@0.2.0')
        # A unit test gives the parts itself.
        return
    if "bytes" in fields:
        record.update(key_bytes=_host_records.key(index), value_bytes=_host_records.value(index))
    if (text := _host_records.text(index)) is not None:
        if "text" in fields:
            record["text"] = text
        if "value" in fields:
            with contextlib.suppress(ValueError):
                record["value"] = json.loads(text)


def _checked_verdict(verdict: Any, judge: Callable[..., Any]) -> Any:
    if verdict in ("pass", "drop"):
        return verdict
    if not (isinstance(verdict, dict) and len(verdict) == 1 and (verdict.get("emit") is not None or type(verdict.get("reject")) is str)):
        raise _InvalidResult(judge, f"{verdict!r:.100}: expected 'pass', 'drop', {{'reject': reason}} or {{'emit': [{{'value': 1}}]}}")
    return _with_base64(verdict, judge)


def _with_base64(result: Any, function: Callable[..., Any]) -> Any:
    """Returns a verdict or a reaction whose records have their bytes in the form of the contract."""
    if type(result) is dict:
        has_bytes = False
        for record in result.get("emit") or ():
            for name in ("text", "headers", "timestamp"):
                # The broker would copy that part from the input.
                if name in record and record[name] is None:
                    raise _InvalidResult(function, f"None as the {name} of a record: give it one, or leave it out to copy the input's")
            has_bytes = has_bytes or "value_bytes" in record or "key_bytes" in record
        if has_bytes:
            return {**result, "emit": [_in_base64(**record) for record in result["emit"]]}
    return result


def _in_base64(**record: Any) -> dict[str, Any]:
    for part, as_null in [("key", {"key": None}), ("value", {"tombstone": True})]:
        if f"{part}_bytes" in record:
            data = record.pop(f"{part}_bytes")
            record |= as_null if data is None else {f"{part}_base64": base64.b64encode(data).decode()}
    return record


@functools.cache
def _register_exports() -> None:
    """Tells componentize-py that the main file has a class for each interface, such as `TransformJson` for `transform-json`. That
    file is still being imported, so the class is looked up when componentize-py creates its instance."""
    if "wit.exports" not in sys.modules:
        # A unit test.
        return
    files = [frame.f_globals["__name__"] for frame, _ in traceback.walk_stack(sys._getframe()) if frame.f_code.co_name == "<module>"]
    main = sys.modules[files[-1]]

    def create_instance(export: type) -> Any:
        _load_lazy_imports()
        return getattr(main, export.__name__)()

    for name, interface in vars(sys.modules["wit_world.exports"]).items():
        if isinstance(interface, ModuleType):
            interface.guest(type(name.title().replace("_", ""), (), {"__new__": create_instance}))


def _create_module(fields=("value",), config_schema=None, state_version=0, init=lambda config: config):
    """Creates the export `module`, and a function that runs the calls of the others. An exception becomes an error of the contract."""
    _register_exports()
    # Only the component has the bindings, so functions import them when they run: tests work without them.
    state = []

    class Module:
        def describe(self):
            from wit_world.exports.module import Description
            from wit_world.imports.types import Fields

            flags = Fields(0)
            for name in fields:
                flags |= Fields[name.upper()]
            schema = None if config_schema is None else json.dumps(config_schema)
            return Description(LAYOUT_VERSION, flags, schema, state_version)

        def init(self, config):
            if _host_records:
                _host_records.keep_digits(_host_records.NumberTypes.INTEGERS_AND_DOUBLES)
            try:
                state[:] = [init(json.loads(config))]
            except Exception as error:
                from componentize_py_types import Err

                raise Err(_failure(error)) from error

    def run(call: Callable[[Any], Any], *inputs: str | bytes) -> Any:
        _seed_random(inputs)
        try:
            if not state:
                raise ValueError("the module is not initialised")
            return call(state[0])
        except Exception as error:
            from componentize_py_types import Err
            from wit_world.imports.types import Fault_Failed, Fault_Unsupported

            fault = Fault_Unsupported() if isinstance(error, Unsupported) else Fault_Failed(_failure(error))
            raise Err(fault) from error

    return Module, run


def _seed_random(inputs: Iterable[str | bytes]) -> None:
    """The state of `random` is a part of the built module, so each instance would return the same numbers. Several calls can have the
    same seed, so a sample of their input tells them apart. A layout has the seed in its head."""
    sample = repr([(len(data), data[:64], data[:: (len(data) >> 8) + 1]) for data in inputs])
    _random.seed(int.from_bytes(sample.encode(), "little"))


def _said(error):
    return str(error) if type(error) in (Exception, ValueError, _InvalidResult, _UnnamedPart) else f"{type(error).__name__}: {error}"


def _failure(error):
    """The message of an exception, and the line of the module where it was raised."""
    # The broker cuts a reason after 1 KiB, which must not cost the line.
    said = _said(error).encode(errors="replace")
    text = said[:700].decode(errors="ignore") + ("…" if len(said) > 700 else "")
    if isinstance(error, ModuleNotFoundError):
        text += "; import it at the top of your file, because only those imports are built into the module"
    frames = [(frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(error.__traceback__)]
    # Generated and built-in code has names such as <string>.
    frames = [(file, line) for file, line in frames if file != __file__ and not file.startswith((_LIBRARY, "<"))]
    # If packages are installed beside the module's own files, only the first call is known to be the module's.
    frames = [(file, line) for file, line in frames if not file.startswith(_PACKAGES)] or frames[:1]
    if not frames:
        return text
    file, line = frames[-1]
    return f"{text} ({os.path.basename(file)}:{line})"


def _check_result(result: Any, handle: Callable[..., Any]) -> None:
    """Finds the mistakes that are easy to make in Python. The broker checks all the rest."""
    if not isinstance(result, dict):
        raise _InvalidResult(handle, f"{result!r:.100}: expected None, or a dict with state, timer or emit")
    emit = result.get("emit")
    if emit is not None and not (isinstance(emit, (list, tuple)) and all(isinstance(record, dict) for record in emit)):
        raise _InvalidResult(handle, f"{emit!r:.100} as emit: expected a list of dicts, such as [{{'value': 1}}]")
    for name, time in [("timer", result.get("timer"))] + [("timestamp", record.get("timestamp")) for record in emit or ()]:
        if time is not None and type(time) is not int:
            raise _InvalidResult(handle, f"{time!r:.100} as a {name}: expected an int, in milliseconds since 1970")


def _to_json(results: list[Any], function: Callable[..., Any]) -> str:
    try:
        return json.dumps(results, separators=(",", ":"), allow_nan=False)
    except (TypeError, ValueError) as error:
        raise _InvalidResult(function, f"a value that JSON does not have: {error}") from error


def _state_json(state: Any, write: Callable[[Any, int], Iterable[str]], function: Callable[..., Any]) -> str:
    text = "".join(write(state, 0))
    _check_names(text, [state], function)
    return text


def _check_names(text: str, states: Iterable[Any], function: Callable[..., Any]) -> None:
    """Rejects a dict whose key would come back as a text. `text` has the JSON of the states, in which the search is faster."""
    pending = list(states) if _CONVERTED_NAME.search(text) else []
    while pending:
        value = pending.pop()
        if isinstance(value, dict):
            for name in value:
                if not isinstance(name, str):
                    raise _InvalidResult(function, f"a dict with the key {name!r}, which would come back as a text: use str(key)")
            pending.extend(value.values())
        elif isinstance(value, (list, tuple)):
            pending.extend(value)


def _has_only(value: Any, types: set[type] | frozenset[type]) -> bool:
    """Whether a value and all its parts have one of these types. It runs for each record, so the collector lists the parts: that is
    much faster than a loop in Python. A value with a cycle has no JSON form, and must not come here."""
    level = [value]
    while level:
        if not types.issuperset(map(type, level)):
            return False
        level = gc.get_referents(*level)
    return True


def _walk(value: Any, model: Any, path: str, skips: Callable[[Any], bool]) -> Iterator[tuple[str, Any, Any]]:
    """Yields a state and its parts, each between its path and the same part of the model. It leaves out the parts that it `skips`."""
    yield path, value, model
    if isinstance(value, (dict, list, tuple)) and not skips(list(value.values() if isinstance(value, dict) else value)):
        for name, part in value.items() if isinstance(value, dict) else enumerate(value):
            if not skips(part):
                yield from _walk(part, _part_of(model, name), f"{path}[{name!r:.40}]", skips)


def _part_of(model: Any, name: str | int) -> Any:
    """The model for the part of a state with this key or index; None if there is none."""
    if isinstance(model, dict) and isinstance(name, str):
        if name not in model and isinstance(model, defaultdict) and model.default_factory:
            return model.default_factory()
        return dict.get(model, name)
    if isinstance(model, (list, tuple)) and isinstance(name, int) and name < len(model):
        return model[name]
    return None


def _is_restorable(value: Any) -> bool:
    """Whether JSON and the type are all that a value consists of. A tuple, also a named one, stays a list, because modules
    may change that list, or compare it with other lists."""
    has_attributes = getattr(value, "__dict__", None) or getattr(value, "__slots__", None)
    return not has_attributes and isinstance(value, (dict, list))


def _restore(value: Any, model: Any) -> Any:
    """Gives parsed JSON the types that the model has in the same places. It calls no method that a subclass may have replaced."""
    if type(value) is dict and isinstance(model, dict):
        names: Iterable[Any] = value
        parts: Iterable[Any] = value.values()
    elif type(value) is list and isinstance(model, (list, tuple)):
        names, parts = range(len(value)), value
    else:
        return value
    if not {dict, list}.isdisjoint(map(type, parts)):
        for name in names:
            if type(value[name]) in (dict, list):
                value[name] = _restore(value[name], _part_of(model, name))
    kind: Any = type(model)
    if kind is type(value) or not _is_restorable(model):
        return value
    if isinstance(model, list):
        restored = list.__new__(kind)
        list.extend(restored, value)
        return restored
    restored = dict.__new__(kind)
    if isinstance(model, OrderedDict):
        for name, part in value.items():
            OrderedDict.__setitem__(restored, name, part)
    else:
        dict.update(restored, value)
    if isinstance(model, defaultdict):
        restored.default_factory = model.default_factory
    return restored


def _is_nan(value: Any) -> bool:
    return isinstance(value, float) and value != value


def _offered(function):
    if function is None:
        raise Unsupported
    return function


def _unsupported(*_: Any) -> NoReturn:
    raise Unsupported


_new = object.__new__
_scan_json = json.JSONDecoder().scan_once


def _parse(data: bytes) -> Any:
    """As `json.loads`, which takes longer to reach its parser than the parser takes for a small value."""
    try:
        text = data.decode()
        value, end = _scan_json(text, 0)
        if end == len(text):
            return value
    except (ValueError, StopIteration):
        pass
    return json.loads(data)


def _parse_values(values: str) -> list[Any]:
    try:
        return json.loads(values)
    except (ValueError, RecursionError):
        # One value is too deep, or has too long a number, which must not cost the others.
        return []


def _json_writer(function: Callable[..., Any], allow_nan: bool = True) -> Callable[[Any, int], Iterable[str]]:
    """Returns the encoder that `json.dumps` would create for each value. It gets a result of `function` and 0, and returns pieces of
    ASCII text. An accumulator may have an infinity, such as a minimum of no numbers."""

    def reject(value: Any) -> NoReturn:
        raise _InvalidResult(function, f"a value that JSON does not have: Object of type {type(value).__name__}")

    return json.encoder.c_make_encoder({}, reject, json.encoder.encode_basestring_ascii, None, ":", ",", False, False, allow_nan)


class _Reader:
    """Reads a layout from its start to its end."""

    def __init__(self, data):
        self.data, self.at = bytes(data), 0
        if self.one("<B") != LAYOUT_VERSION:
            raise ValueError("another layout version than the module declared")

    def read(self, layout):
        values = struct.unpack_from(layout, self.data, self.at)
        self.at += struct.calcsize(layout)
        return values

    def one(self, layout):
        return self.read(layout)[0]

    def take(self, length):
        if self.at + length > len(self.data):
            raise ValueError("a layout is too short")
        self.at += length
        return self.data[self.at - length : self.at]

    def nullable(self, length):
        return None if length < 0 else self.take(length)


def _read_keys(data):
    reader = _Reader(data)
    parts, topic_length, count, time_ms, seed = reader.read("<BHIqQ")
    topic = reader.take(topic_length).decode()
    records = []
    for _ in range(count):
        record = _new(_KeyRecord)
        record.topic = topic
        if parts & 8:
            record.timestamp = reader.one("<q")
        if parts & 1:
            record.key_bytes = reader.nullable(reader.one("<i"))
        if parts & 2:
            record.value_bytes = reader.nullable(reader.one("<i"))
        if parts & 4:
            header_count = reader.one("<I")
            record.headers = [(reader.take(reader.one("<I")).decode(), reader.nullable(reader.one("<i"))) for _ in range(header_count)]
        records.append(record)
    return records, Call(time_ms, seed)


def _read_batch(data):
    """Returns a function that reads the records at its first call."""
    reader = _Reader(data)
    _, count, _, _ = reader.read("<3sIqQ")
    sections = [_read_section(reader) for _ in range(count)]
    return functools.cache(lambda: [record for section in sections for record in section()])


def _read_section(reader):
    base, base_time, partition, count, size, time_type, _, topic_length, _ = reader.read("<QqIIIBBH8s")
    topic = reader.take(topic_length).decode()
    data = reader.take(size)

    def records() -> Iterator[Record]:
        at = 0
        for _ in range(count):
            _, at = _read_varint(data, at)
            time_delta, at = _read_varint(data, at + 1)
            offset_delta, at = _read_varint(data, at)
            key, at = _read_part(data, at)
            value, at = _read_part(data, at)
            header_count, at = _read_varint(data, at)
            headers = []
            for _ in range(header_count):
                name, at = _read_part(data, at)
                header, at = _read_part(data, at)
                headers.append((name.decode(), header))
            timestamp = base_time + (0 if time_type == 1 else time_delta)
            yield Record(topic, timestamp, key, value, headers, partition, base + offset_delta)

    return records


def _read_varint(data: bytes, at: int) -> tuple[int, int]:
    """Returns the number, and the place after it."""
    number, shift = data[at], 7
    while data[at] > 127:
        at += 1
        # The 1 removes the top bit of the byte before.
        number += data[at] - 1 << shift
        shift += 7
    return ~(number >> 1) if number & 1 else number >> 1, at + 1


def _read_part(data: bytes, at: int) -> tuple[bytes | None, int]:
    length, at = _read_varint(data, at)
    return (None, at) if length < 0 else (data[at : at + length], at + length)


_read_kind_and_u32 = struct.Struct("<BI").unpack_from
_read_two_u32 = struct.Struct("<II").unpack_from
_read_window = struct.Struct("<qq").unpack_from


def _read_groups(layout: bytes, accumulators: str | None = None) -> Iterator[tuple[Group, list[Any], Iterable[int]]]:
    """Yields each group with its accumulators, and the indexes of its records. `accumulators` has those of all groups as one array,
    if each group has at most one. The loop runs for each record, so it has no `_Reader`."""
    reader = _Reader(layout)
    _, group_count, time_ms, seed = reader.read("<3sIqQ")
    # The loop reads the item after a count together with the count, also where there is none.
    data, at, call = reader.data + bytes(4), reader.at, Call(time_ms, seed)
    parsed = accumulators and iter(json.loads(accumulators))
    for _ in range(group_count):
        windowed, length = _read_kind_and_u32(data, at)
        start = at + 5
        at = start + length
        group = Group(data[start:at].decode(), None, call)
        if windowed:
            group.window = Window(*_read_window(data, at))
            at += 16
        count, length = _read_two_u32(data, at)
        if count and parsed:
            states = [next(parsed)]
            at += 8 + length
        else:
            states = []
            at += 4
            for _ in range(count):
                start = at + 4
                at = start + _read_two_u32(data, at)[0]
                states.append(_parse(data[start:at]))
        count, place = _read_two_u32(data, at)
        yield group, states, (place,) if count == 1 else _places_reader(count)(data, at)
        at += 4 + 4 * count


@functools.lru_cache
def _places_reader(count: int) -> Callable[[bytes, int], tuple[int, ...]]:
    return struct.Struct(f"<4x{count}I").unpack_from


def _read_groups_of_result(layout: bytes, accumulators: str | None) -> Iterator[tuple[Group, Any]]:
    """Yields each group with its one accumulator. If the first group has no window, no group has one."""
    if accumulators is None or layout[24:25] != b"\0":
        yield from ((group, states[0]) for group, states, _ in _read_groups(layout, accumulators))
        return
    call = Call(*_Reader(layout).read("<7xqQ"))
    read = functools.cache(lambda: [group for group, _, _ in _read_groups(layout, accumulators)])
    for index, state in enumerate(json.loads(accumulators)):
        group = _new(_LazyGroup)
        group._read, group._index, group.window, group.call = read, index, None, call
        yield group, state


def _write_answers(texts: list[str]) -> bytes:
    """An empty text becomes null, which means that the group has no row."""
    body = b"".join([struct.pack("<i", len(text) or -1) + text.encode() for text in texts])
    return struct.pack("<B3xI", LAYOUT_VERSION, len(texts)) + body
