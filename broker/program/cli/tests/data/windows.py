"""Computes the windows of a feed from their definition, with the standard library only.

    python3 windows.py FEED KEY_FIELD WINDOW [NUMBER_FIELD]

FEED has one JSON object a line, in order of arrival, with the event time in `time`. WINDOW is the `window` of a
processor's document. Prints {"late": N, "windows": [[key, start, end, value], ...]}. The value is the number of
records, or the mean of NUMBER_FIELD.
"""

import json
import sys
from collections import defaultdict


def hopping(windows, record, stream_time, size_ms, advance_ms=None, grace_ms=0):
    """Adds a record to the windows of its key. Returns for how many windows it is late."""
    advance_ms = advance_ms or size_ms
    time, late = record["time"], 0
    for start in range(time - time % advance_ms, max(time - size_ms, -1), -advance_ms):
        if start + size_ms + grace_ms <= stream_time:
            late += 1
        else:
            windows.setdefault((start, start + size_ms), []).append(record)
    return late


def session(windows, record, stream_time, gap_ms, grace_ms=0):
    """Joins a record with the open sessions of its key that are near it. Returns 1 if it is late."""
    time, oldest_end = record["time"], stream_time - grace_ms - gap_ms
    near = [(start, end) for start, end in windows if end >= oldest_end and start - gap_ms <= time <= end + gap_ms]
    times = [time, *(bound for bounds in near for bound in bounds)]
    if max(times) < oldest_end:
        return 1
    records = [other for bounds in near for other in windows.pop(bounds)]
    windows[min(times), max(times)] = [*records, record]
    return 0


def value(records, field):
    return sum(record[field] for record in records) / len(records) if field else len(records)


def main(feed, key_field, window, number_field=None):
    [(kind, sizes)] = json.loads(window).items()
    add = {"tumbling": hopping, "hopping": hopping, "session": session}[kind]
    groups, stream_time, late = defaultdict(dict), 0, 0
    with open(feed, encoding="utf-8") as lines:
        for record in map(json.loads, lines):
            stream_time = max(stream_time, record["time"])
            late += add(groups[record[key_field]], record, stream_time, **sizes)
    rows = [
        [key, start, end, value(records, number_field)]
        for key, windows in groups.items()
        for (start, end), records in windows.items()
    ]
    print(json.dumps({"late": late, "windows": sorted(rows)}))


if __name__ == "__main__":
    main(*sys.argv[1:])
