"""What a user writes for a project: statements, settings of topics, schemas, scripts, and the folder for `levada apply`."""

import json

from expressions import for_levada

from pipelines.project import Definition, Node, Project, Source
from pipelines.queries import POISON, Inputs, select

ICEBERG_COLUMNS = {"k": "integer", "g": "string", "v": "integer"}
ICEBERG_SETTINGS: dict[str, object] = {
    "iceberg.enable": True,
    "iceberg.commit.ms": 200,
    "iceberg.schema": {"properties": {name: {"type": type} for name, type in ICEBERG_COLUMNS.items()}},
}
AGGREGATOR = """import {{ aggregator as made }} from './levada/levada.js';

export const {{ module, aggregator }} = made({{
  zero: () => 0,
  add(sum, {{ value }}) {{
    if (value === {poison}) throw new Error('no value');
    return sum + value * {factor};
  }},
  remove: (sum, {{ value }}) => sum - value * {factor},
  value: (sum) => sum,
}});
"""


def folder(project: Project) -> dict[str, str]:
    """The contents of the files, by their names."""
    sql = [*functions(project), *(statement for node in project.nodes for statement in statements(project, node))]
    files = {"pipeline.sql": "".join(f"{statement};\n" for statement in sql)}
    entries = ['name = "pipeline"']
    for node in project.nodes:
        config = topic_config(project, node)
        settings = json.dumps(config, separators=(", ", " = "))
        if isinstance(node, Source) and node.format != "mirror":
            entries.append(f"[topics.{node.name}]\npartitions = {node.partitions}\nconfig = {settings}")
        elif config:
            entries.append(f"[topics.{node.name}]\nconfig = {settings}")
        if isinstance(node, Source) and node.has_schema():
            files[f"{node.name}.json"] = schema(node)["schema"] + "\n"
            entries.append(f'[schemas.{node.name}-value]\nfile = "{node.name}.json"\nschema_type = "{schema(node)["schemaType"]}"')
    if script := aggregator(project):
        files["weighted.js"] = script
        entries.append('[modules.weighted]\nfile = "weighted.js"\nrecord_ms = 5000\nstart_ms = 10000')
    if any(source.format == "mirror" for source in project.sources.values()):
        entries.append('[mirrors.shop]\nurl = { env = "DB" }')
    return files | {"project.toml": "\n\n".join(entries) + "\n"}


def functions(project: Project) -> list[str]:
    found = []
    if any(definition.calls_script for definition in project.definitions.values()):
        code = f"return x * {project.function_factor};"
        found.append(f"CREATE OR REPLACE FUNCTION scaled(x BIGINT) RETURNS BIGINT STRICT LANGUAGE JAVASCRIPT AS $$ {code} $$")
    if aggregator(project):
        found.append("CREATE OR REPLACE AGGREGATE FUNCTION weighted(BIGINT) RETURNS BIGINT AS MODULE 'weighted'")
    return found


def aggregator(project: Project) -> str | None:
    if all(definition.form != "script aggregator" for definition in project.definitions.values()):
        return None
    return AGGREGATOR.format(poison=POISON, factor=project.aggregator_factor)


def statements(project: Project, node: Node) -> list[str]:
    head = f"CREATE OR REPLACE {keyword(project, node)} {node.name}"
    if isinstance(node, Source):
        if node.format == "mirror" or not node.is_declared:
            return []
        key = " PRIMARY KEY" if node.is_table else " KEY" * node.has_key
        columns = f"k INT{key}, g STRING, v {node.v_type}{', w INT' * node.has_w}{', ms BIGINT' * (not node.is_table)}"
        return [f"{head} ({columns})"]
    query = for_levada(select(project, node, Inputs())).replace(" WHERE TRUE AND ", " WHERE ").replace(" WHERE TRUE", "")
    format = [f"VALUE_FORMAT='{node.format}'"] * (node.format != "JSON" and node.kind != "view")
    if node.kind != "insert":
        refresh = ["REFRESH='1 SECOND'"] * (node.kind == "refreshed")
        return [f"{head}{properties(format + refresh)} AS {query}"]
    columns = ", ".join(f"{name} {'STRING' if name == 'g' else 'BIGINT'}" for name in project.shapes[node.name].columns())
    inserts = [
        f"INSERT INTO {node.name}{properties([f'QUERY_ID={query_id!r}'])} {branch}"
        for query_id, branch in zip(query_ids(node), query.split(" UNION ALL "))
    ]
    return [f"{head} ({columns}){properties(format)}", *inserts]


def query_ids(definition: Definition) -> list[str]:
    """The names of its persistent queries. Each begins with the name of the definition."""
    if definition.kind != "insert":
        return [definition.name]
    return [f"{definition.name}_{alias}" for alias in ("ab" if definition.form == "union" else "a")]


def keyword(project: Project, node: Node) -> str:
    if isinstance(node, Definition) and not node.is_stored():
        return "MATERIALIZED VIEW" if node.is_materialized() else "VIEW"
    return "TABLE" if project.shapes[node.name].is_table else "STREAM"


def properties(items: list[str]) -> str:
    return f" WITH ({', '.join(items)})" if items else ""


def topic_config(project: Project, node: Node) -> dict[str, object]:
    if not project.has_topic(node.name):
        return {}
    config = dict(node.settings)
    if isinstance(node, Definition):
        return config | (ICEBERG_SETTINGS if node.has_iceberg_in_files and "Iceberg table" in node.readers else {})
    if node.is_table and node.format != "mirror":
        config["cleanup.policy"] = "compact"
    if node.has_schema():
        config["schema.required"] = "value"
    return config


def schema(source: Source) -> dict[str, str]:
    """As the registry takes it. Both languages refuse a value with a further field."""
    types = {"k": "int", "g": "string", source.v_name: "int" if source.v_type == "INT" else "long", "ms": "long"}
    types |= {"w": "int"} if source.has_w else {}
    if source.format == "AVRO":
        fields = [{"name": name, "type": ["null", type], "default": None} for name, type in types.items()]
        return {"schemaType": "AVRO", "schema": json.dumps({"type": "record", "name": "Row", "fields": fields})}
    members = {name: {"type": ["null", "string" if type == "string" else "integer"]} for name, type in types.items()}
    return {"schemaType": "JSON", "schema": json.dumps({"type": "object", "properties": members, "additionalProperties": False})}
