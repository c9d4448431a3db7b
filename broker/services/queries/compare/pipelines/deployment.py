"""The two routes by which a change reaches the broker. The user first tries without a consent, and then gives those that are demanded."""

import difflib
import json
from dataclasses import dataclass, field

from servers import until

from broker import Refused
from pipelines import files
from pipelines.project import Definition, Node, Project, Source
from pipelines.site import Failure, Site


@dataclass
class Outcome:
    """What the user has done or was told. Each set has names of nodes."""

    # These have a new topic, or none.
    dropped: set[str] = field(default_factory=set)
    # These queries have read their sources from the start.
    computed: set[str] = field(default_factory=set)
    # These keep rows of an earlier definition, as the user has chosen.
    outdated: set[str] = field(default_factory=set)
    accepted_losses: set[str] = field(default_factory=set)
    accepted_repeats: set[str] = field(default_factory=set)
    has_accepted_errors: bool = False
    # Why nothing has changed.
    refusal: str | None = None


def apply(site: Site, old: Project, new: Project) -> Outcome:
    write_folder(site, old, new)
    dry_run = site.levada("apply", "project", "--prune-removed", "--dry-run")
    if dry_run.returncode:
        return Outcome(refusal=dry_run.stderr.strip())
    outcome = Outcome(dropped=set(old.by_name) - set(new.by_name))
    for change in json.loads(dry_run.stdout):
        name = change["name"].partition("_")[0]
        if change["action"] != "keep" and old.nodes:
            site.note(f"  plan: {json.dumps({name: value for name, value in change.items() if value}, ensure_ascii=False)}")
        if change["action"] == "rebuild" or (change["action"] == "create" and name == change["name"] and change["kind"] != "topic"):
            outcome.computed.add(name)
        if change.get("losses"):
            outcome.accepted_losses.add(change["name"])
        if change.get("repeats"):
            outcome.accepted_repeats.add(name)
    flags = [*["--yes"] * bool(outcome.accepted_repeats), *(f"--accept-loss={name}" for name in sorted(outcome.accepted_losses))]
    ended = site.levada("apply", "project", "--prune-removed", *flags)
    if ended.returncode:
        site.note(f"  failed: {ended.stderr.strip()}")
        if not site.levada("apply", "project", "--prune-removed", *flags).returncode:
            raise Failure("apply stops, and succeeds when the user repeats it", "", [ended.stderr.strip()])
        outcome.has_accepted_errors = True
        ended = site.levada("apply", "project", "--prune-removed", *flags, f"--accept-errors={','.join(sorted(outcome.computed))}")
    if ended.returncode:
        raise Failure("apply stops, although the user has confirmed its plan", "", [ended.stderr.strip()])
    return outcome


def write_folder(site: Site, old: Project, new: Project) -> None:
    folder = site.folder / "project"
    folder.mkdir(exist_ok=True)
    before = files.folder(old)
    for name, text in files.folder(new).items():
        (folder / name).write_text(text)
        changes = difflib.unified_diff(before.get(name, "").splitlines(), text.splitlines(), n=0)
        for line in list(changes)[2:] if old.nodes else []:
            if not line.startswith("@@"):
                site.note(f"in {name}: {line}")


def run_statements(site: Site, old: Project, new: Project, outdated: set[str], rebuilds: bool) -> Outcome:
    """A definition that the broker does not replace is dropped with its dependents, and created again."""
    outcome = Outcome()
    drop(site, old, set(old.by_name) - set(new.by_name), outcome)
    if (script := files.aggregator(new)) and script != files.aggregator(old):
        (site.folder / "weighted.js").write_text(script)
        site.note(f"in weighted.js: the factor is {new.aggregator_factor}")
        site.succeed("module", "push", "weighted", "weighted.js", "--activate")
        site.request("PATCH", "v1/modules/weighted", {"record_ms": 5000, "start_ms": 10000})
    for statement in files.functions(new):
        if statement not in files.functions(old):
            site.sql(statement)
    changed = [
        name
        for name, node in new.by_name.items()
        if name in old.by_name and (files.statements(old, old.by_name[name]) != files.statements(new, node) or is_migrated(old, node))
    ]
    for node in new.nodes:
        if isinstance(node, Source):
            put_source(site, old, new, node)
        if node.name in changed and node.name not in outcome.dropped and not try_to_replace(site, old, new, node):
            drop(site, old, set(old.downstream([node.name])), outcome)
        is_new = node.name not in old.by_name or node.name in outcome.dropped
        if is_new:
            outcome.computed.add(node.name)
            for statement in files.statements(new, node):
                site.sql(statement)
        if not is_new:
            put_settings(site, new, node, files.topic_config(old, old.by_name[node.name]))
        elif isinstance(node, Definition):
            put_settings(site, new, node, {})
    callers = [name for name, own in new.definitions.items() if own.calls_script and old.function_factor != new.function_factor]
    kept = set(new.downstream([*outdated, *changed, *callers])) - set(new.sources) - outcome.computed
    # A result that was created again is outdated too if it reads an outdated one.
    outcome.outdated = set(new.downstream(kept))
    # A persistent query keeps the views and functions that it had. Only their statements say so, and the user follows that advice.
    if rebuilds or callers or not all(map(new.has_topic, changed)):
        rebuild(site, new, set(outcome.outdated), outcome)
    return outcome


def is_migrated(old: Project, node: Node) -> bool:
    return isinstance(node, Source) and node.format == "mirror" and node != old.sources[node.name]


def try_to_replace(site: Site, old: Project, new: Project, node: Node) -> bool:
    before = old.by_name[node.name]
    if isinstance(node, Definition) and isinstance(before, Definition) and files.query_ids(before) != files.query_ids(node):
        return False
    try:
        for statement in files.statements(new, node):
            site.sql(statement)
    except Refused as error:
        site.note(f"  refused: {error}")
        return False
    return True


def drop(site: Site, project: Project, names: set[str], outcome: Outcome) -> None:
    """The topic of a source stays."""
    for node in reversed(project.nodes):
        if node.name in names - outcome.dropped:
            outcome.dropped.add(node.name)
            is_result = isinstance(node, Definition) and node.kind != "view"
            for query in files.query_ids(node) if isinstance(node, Definition) and node.kind == "insert" else []:
                site.sql(f"TERMINATE {query}")
            site.sql(f"DROP {files.keyword(project, node)} {node.name}{' DELETE TOPIC' * is_result}")


def put_source(site: Site, old: Project, new: Project, source: Source) -> None:
    before = old.sources.get(source.name)
    if source.format == "mirror":
        if before is None:
            site.succeed("mirror", "set", "shop", "env:DB")
    elif before is None:
        site.request("POST", "v1/topics", {"name": source.name, "partitions": source.partitions, "config": files.topic_config(new, source)})
    elif before.partitions != source.partitions:
        site.request("PATCH", f"v1/topics/{source.name}", {"partitions": source.partitions, "accept_loss": True})
    if source.has_schema() and (before is None or files.schema(before) != files.schema(source)):
        site.request("POST", f"subjects/{source.name}-value/versions", files.schema(source))


def put_settings(site: Site, project: Project, node: Node, before: dict[str, object]) -> None:
    config = files.topic_config(project, node)
    # Only a command turns an Iceberg table off.
    reset = [name for name in before if name not in config and name not in files.ICEBERG_SETTINGS]
    if isinstance(node, Source) and node.format == "mirror":
        # The default is below the minimum of a mirrored table.
        reset = [name for name in reset if name != "max.message.bytes"]
    if config != before and project.has_topic(node.name):
        site.request("PATCH", f"v1/topics/{node.name}", {"config": config, "reset": reset})


def rebuild(site: Site, project: Project, names: set[str], outcome: Outcome) -> None:
    """Each REBUILD covers the persistent queries that depend on its result, but none behind a materialized view."""
    covered: set[str] = set()
    for name, definition in project.definitions.items():
        if name in names - covered and definition.kind != "view":
            covered |= rebuild_one(site, project, definition, outcome)
    outcome.outdated -= names | covered


def rebuild_one(site: Site, project: Project, definition: Definition, outcome: Outcome) -> set[str]:
    reached = [definition.name]
    for own in project.definitions.values():
        if not own.is_materialized() and set(reached).intersection(own.inputs()):
            reached.append(own.name)
    listed = ", ".join(filter(project.has_topic, reached))
    errors = []
    for repeats, loss, more_errors in [(0, 0, 0), (1, 0, 0), (1, 1, 0), (1, 0, 1), (1, 1, 1)]:
        clauses = " ACCEPT REPEATS" * repeats + f" ACCEPT LOSS OF {listed}" * loss + f" ACCEPT ERRORS OF {listed}" * more_errors
        try:
            lines = site.sql(f"REBUILD {definition.name}{clauses}")
            error = wait_for_rebuild(site, files.query_ids(definition)[0])
        except Refused as refusal:
            error = str(refusal)
        if error:
            site.note(f"  refused: {error}")
            errors.append(error)
            continue
        rebuilt = {name.partition("_")[0].partition(".")[0] for line in lines for name in line.get("processors", [])}
        outcome.computed |= rebuilt
        outcome.accepted_repeats |= rebuilt if repeats else set()
        outcome.accepted_losses |= rebuilt if loss else set()
        outcome.has_accepted_errors |= bool(more_errors)
        return rebuilt
    raise Failure("REBUILD fails, although the user has accepted everything", definition.name, errors[-1:])


def wait_for_rebuild(site: Site, query: str) -> str | None:
    """Returns why the rebuild has failed."""
    path = f"processors/{query}"
    until(lambda: site.broker.http(path).get("rebuild", {"phase": "failed"})["phase"] == "failed")
    failed = site.broker.http(path).get("rebuild")
    return str(failed["message"]) if failed else None
