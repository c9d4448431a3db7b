"""The steps in the life of a project, as data. A step that does not fit the project has no effect, so any step can be left out."""

from dataclasses import dataclass, replace
from typing import Any, Literal

from pipelines.project import Project

Route = Literal["apply", "SQL"]
# A record with the flaw `refused` has a field that its topic's schema lacks. It and a `late` one repeat the last record, with an old time.
Flaw = Literal["none", "bad value", "unreadable", "tombstone", "late", "refused"]


@dataclass(frozen=True)
class Item:
    source: str
    k: int
    g: str | None
    v: int | None
    w: int
    # After the start of its part.
    delay_ms: int
    flaw: Flaw = "none"


@dataclass(frozen=True)
class Write:
    items: tuple[Item, ...]
    # Between the records and their echo, when the queries are busy.
    kills_broker: bool = False


@dataclass(frozen=True)
class Statement:
    """An UPDATE, or a DELETE if it has no `increase`."""

    table: str
    where: str
    increase: int | None


@dataclass(frozen=True)
class Edit:
    """Changes one field of a node, or of the project if the name is empty. For a mirrored table, that is a migration."""

    name: str
    field: str
    value: Any
    # With plain SQL, the user may leave the rebuild for later.
    rebuilds: bool = True

    def applied_to(self, project: Project) -> Project:
        if not self.name:
            return replace(project, **{self.field: self.value})
        node = project.by_name.get(self.name)
        return project.with_node(replace(node, **{self.field: self.value})) if node else project


@dataclass(frozen=True)
class Remove:
    """Removes a definition with its dependents."""

    name: str


@dataclass(frozen=True)
class Revert:
    """Returns to the project before the last change."""


@dataclass(frozen=True)
class Rebuild:
    name: str


@dataclass(frozen=True)
class Age:
    """Retention empties a stream, or compaction keeps only the last record of each key of a table."""

    name: str
    expires_tombstones: bool


@dataclass(frozen=True)
class Redrive:
    """Sends back the records that a schema has refused."""


@dataclass(frozen=True)
class Kill:
    pass


@dataclass(frozen=True)
class Pause:
    name: str
    meanwhile: tuple[Step, ...]


Step = Write | Statement | Edit | Remove | Revert | Rebuild | Age | Redrive | Kill | Pause


@dataclass(frozen=True)
class Scenario:
    project: Project
    route: Route
    steps: tuple[Step, ...]
