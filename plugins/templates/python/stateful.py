"""Adds up the amounts of each key, and emits the total when the key has been quiet.

Config: {"quiet_ms":60000}
"""

from typing import Any

from levada import Call, stateful

SCHEMA = {"type": "object", "properties": {"quiet_ms": {"type": "integer", "minimum": 1}}, "required": ["quiet_ms"]}


def handle(event: dict[str, Any], config: dict[str, Any], call: Call) -> dict[str, Any] | None:
    if "record" not in event:
        # The key's timer has fired. None removes the state.
        return {"state": None, "emit": [{"value": event["state"]}]}

    value = event["record"].get("value")
    amount = value.get("amount") if isinstance(value, dict) else None
    if type(amount) not in (int, float):
        # No result changes nothing.
        return None

    # A state may be any JSON, up to 64 KiB, or up to 1 MiB with the processor's state_bytes_max.
    totals = event.get("state", {"count": 0, "sum": 0})
    # A key has one timer, so this one replaces the last. A record that comes out of order must not move it back.
    timer = max(event.get("timer", 0), event["time"] + int(config["quiet_ms"]))
    return {"state": {"count": totals["count"] + 1, "sum": totals["sum"] + amount}, "timer": timer}


Module, Stateful = stateful(handle, fields=["value"], config_schema=SCHEMA)
