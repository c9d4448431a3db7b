"""Makes a failing scenario smaller, for as long as it breaks the same rule."""

from collections.abc import Callable, Iterator
from dataclasses import fields, replace
from typing import Any

from pipelines.fleet.plan import Fleet
from pipelines.project import Node
from pipelines.steps import Edit, Pause, Scenario, Step, Write


def shrink(scenario: Scenario, name: str, fails: Callable[[Scenario], bool], attempts: int) -> Scenario:
    """`name` is the result that was wrong, if there is one. Each attempt needs a new broker, so the large cuts come first."""
    for cuts in (lambda own: without_other_nodes(own, name), without_steps, without_nodes, with_fewer_records, with_plain_nodes):
        position = 0
        while attempts and (candidates := [own for own in cuts(scenario) if own.project.is_valid() and own != scenario][position:]):
            attempts -= 1
            if fails(candidates[0]):
                scenario = candidates[0]
            else:
                position += 1
    return scenario


def shrink_fleet(fleet: Fleet, name: str, fails: Callable[[Fleet], bool], attempts: int) -> None:
    """Keeps only the query `name`, and then leaves out one event after the other."""
    alone = replace(fleet, queries=tuple(query for query in fleet.queries if query.name == name))
    if attempts and fails(alone):
        fleet = alone
    for left_out in fleet.events[: max(attempts - 1, 0)]:
        smaller = replace(fleet, events=tuple(event for event in fleet.events if event != left_out))
        if fails(smaller):
            fleet = smaller


def without_other_nodes(scenario: Scenario, name: str) -> Iterator[Scenario]:
    project = scenario.project
    edited = [step.value for step in scenario.steps if isinstance(step, Edit) and step.field in ("source", "other")]
    if name in project.definitions:
        for roots in ([name], [name, *edited]):
            needed = {own for root in roots for own in project.upstream(root)}
            nodes = (node if node.name == name else plain(node, ["readers"]) for node in project.nodes if node.name in needed)
            yield replace(scenario, project=replace(project, nodes=tuple(nodes)))


def without_steps(scenario: Scenario) -> Iterator[Scenario]:
    for steps in shorter(scenario.steps):
        yield replace(scenario, steps=steps)


def shorter(steps: tuple[Step, ...]) -> Iterator[tuple[Step, ...]]:
    """The last step has failed, and the first one is the write that most failures need."""
    if len(steps) > 4:
        yield (steps[0], *steps[-2:])
    for index in reversed(range(len(steps))):
        step = steps[index]
        if index < len(steps) - 1 or len(steps) == 1:
            yield (*steps[:index], *steps[index + 1 :])
        if isinstance(step, Pause):
            for left_out in range(len(step.meanwhile)):
                inner = (*step.meanwhile[:left_out], *step.meanwhile[left_out + 1 :])
                yield (*steps[:index], replace(step, meanwhile=inner), *steps[index + 1 :])


def without_nodes(scenario: Scenario) -> Iterator[Scenario]:
    project = scenario.project
    for node in reversed(project.nodes):
        if project.without(node.name).definitions:
            yield replace(scenario, project=project.without(node.name))


def with_fewer_records(scenario: Scenario) -> Iterator[Scenario]:
    """Keeps the records of one key."""
    for key in (1, 2, 3):
        steps = (Write(tuple(item for item in step.items if item.k == key)) if isinstance(step, Write) else step for step in scenario.steps)
        smaller = replace(scenario, steps=tuple(steps))
        if any(isinstance(step, Write) and step.items for step in smaller.steps):
            yield smaller


def with_plain_nodes(scenario: Scenario) -> Iterator[Scenario]:
    project = scenario.project
    for names in (["where", "label", "value", "aggregate"], ["calls_script", "has_w", "has_key", "settings"], ["format", "partitions"]):
        yield replace(scenario, project=replace(project, nodes=tuple(plain(node, names) for node in project.nodes)))


def plain(node: Node, names: list[str]) -> Node:
    defaults: dict[str, Any] = {field.name: field.default for field in fields(node) if field.name in names}
    return replace(node, **defaults)
