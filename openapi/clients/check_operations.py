"""Calls every operation of ../v1.json through a generated Python client, against a server that follows the document.

    python ../check_operations.py openapi-python-client

Run it in the generator's directory. Each request has every parameter and field that the document lists, and must arrive
unchanged. So must each successful response. This finds the operations, parameters and fields that a generator skips or
breaks without a warning. The tests of levada-http check that the broker follows the same document.
"""

import enum
import functools
import importlib
import inspect
import io
import json
import re
import sys
import threading
import typing
from collections.abc import Callable
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlsplit

DOCUMENT = json.loads((Path(__file__).resolve().parent.parent / "v1.json").read_text())
SCHEMAS = DOCUMENT["components"]["schemas"]
# One of these fits each pattern of the document.
STRINGS = ["word", "earliest", "name", "module:word"]
UUID = "01234567-89ab-4def-8123-456789abcdef"
BYTES = b"\0asm\xff"


@dataclass
class Exchange:
    """The response that the server sends next, and the request that it received last."""

    status: int = 200
    media: str = ""
    response: bytes = b""
    method: str = ""
    url: str = ""
    headers: dict[str, str] = field(default_factory=dict)
    body: bytes = b""


exchange = Exchange()


class Handler(BaseHTTPRequestHandler):
    def respond(self) -> None:
        exchange.method = self.command.lower()
        exchange.url = self.path
        exchange.headers = {name.lower(): value for name, value in self.headers.items()}
        exchange.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response_only(exchange.status)
        if exchange.media:
            self.send_header("Content-Type", exchange.media)
        self.send_header("Content-Length", str(len(exchange.response)))
        self.end_headers()
        self.wfile.write(exchange.response)

    do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = respond


def make_sample(schema: Any, variant: int, parents: tuple[str, ...] = ()) -> Any:
    """A value with all optional fields. `variant` chooses among alternatives. A schema does not nest in itself twice."""
    if "$ref" in schema:
        name = schema["$ref"].rsplit("/", 1)[1]
        return make_sample(SCHEMAS[name], variant, (*parents, name))
    if "oneOf" in schema:
        choices = [choice for choice in schema["oneOf"] if choice.get("type") != "null"]
        return make_sample(choices[variant % len(choices)], variant, parents)
    if "allOf" in schema:
        return {name: value for part in schema["allOf"] for name, value in make_sample(part, variant, parents).items()}
    if "enum" in schema:
        return schema["enum"][variant % len(schema["enum"])]
    kind = schema.get("type")
    if isinstance(kind, list):
        kind = next(name for name in kind if name != "null")
    is_recursive = len(set(parents)) < len(parents)
    match kind:
        case "object":
            properties = schema.get("properties", {})
            names = schema.get("required", []) if is_recursive else properties
            fields = {name: make_sample(properties[name], variant, parents) for name in names}
            if not properties and isinstance(schema.get("additionalProperties"), dict):
                fields["word"] = make_sample(schema["additionalProperties"], variant, parents)
            return fields
        case "array":
            items = schema.get("prefixItems") or [schema.get("items", {})] * max(1, schema.get("minItems", 0))
            return [] if is_recursive else [make_sample(item, variant, parents) for item in items]
        case "string":
            formats = {"binary": BYTES, "uuid": UUID}
            fitting = (text for text in STRINGS if re.search(schema.get("pattern", ""), text))
            return formats.get(schema.get("format")) or next(fitting)
        case "integer":
            return max(1, schema.get("minimum", 1))
        case "number":
            return 0.5
        case "boolean":
            return True
    return {"any": [1]}


def to_argument(value: Any, annotation: Any) -> Any:
    """Converts a JSON value to the generated class that an argument needs."""
    if isinstance(annotation, enum.EnumMeta):
        return annotation(value)
    if hasattr(annotation, "from_dict"):
        return annotation.from_dict(value)
    if getattr(annotation, "__name__", "") == "File":
        return annotation(io.BytesIO(value))
    arguments = (to_argument(value, part) for part in typing.get_args(annotation))
    return next((argument for argument in arguments if argument is not value), value)


def from_result(result: Any) -> Any:
    """Converts what a generated function returns to a JSON value."""
    if hasattr(result, "to_dict"):
        return json.loads(json.dumps(result.to_dict(), default=str))
    if hasattr(result, "payload"):
        return result.payload.read()
    return [from_result(item) for item in result] if isinstance(result, list) else result


@functools.cache
def connect(generator: str, url: str) -> Any:
    package = importlib.import_module("levada_client")
    if generator == "openapi-python-client":
        return package.Client(base_url=url, raise_on_unexpected_status=True)
    return package.ApiClient(package.Configuration(host=url))


def find_function(generator: str, operation: Any, url: str) -> tuple[Callable[..., Any], dict[str, Any]]:
    """The generated function of an operation, and the arguments that make it call `url`."""
    package = importlib.import_module("levada_client")
    tag = operation["tags"][0].lower().replace(" ", "_")
    if generator == "openapi-python-client":
        module = importlib.import_module(f"levada_client.api.{tag}.{operation['operationId']}")
        return module.sync_detailed, {"client": connect(generator, url)}
    api = next(getattr(package, name) for name in dir(package) if name.lower() == tag.replace("_", "") + "api")
    return getattr(api(connect(generator, url)), operation["operationId"]), {}


def simplify(name: str) -> str:
    """A parameter's name without what generators change: `From`, `from_` and `var_from` are the same."""
    return re.sub("^var_|[-_]", "", name).lower()


def expect(what: str, found: Any, expected: Any) -> None:
    if found == expected:
        return
    if isinstance(found, dict) and isinstance(expected, dict):
        for name in found.keys() | expected.keys():
            expect(f"{what}.{name}", found.get(name, "absent"), expected.get(name, "absent"))
    if isinstance(found, list) and isinstance(expected, list):
        for found_item, expected_item in zip(found, expected):
            expect(f"{what}[]", found_item, expected_item)
    raise AssertionError(f"{what} is {found!r} instead of {expected!r}")


def check_call(generator: str, url: str, path: str, method: str, status: str, variant: int) -> None:
    operation = DOCUMENT["paths"][path][method]
    function, arguments = find_function(generator, operation, url)
    unused = {simplify(name): known for name, known in inspect.signature(function).parameters.items() if name[0] != "_"}
    unused.pop("client", None)
    sent: dict[str, dict[str, str]] = {"path": {}, "query": {}, "header": {}}
    for parameter in operation.get("parameters", []):
        value = make_sample(parameter["schema"], variant)
        known = unused.pop(simplify(parameter["name"]))
        arguments[known.name] = to_argument(value, known.annotation)
        sent[parameter["in"]][parameter["name"]] = value if isinstance(value, str) else json.dumps(value)
    bodies = {media: make_sample(part["schema"], variant) for media, part in operation.get("requestBody", {}).get("content", {}).items()}
    for body in bodies.values():
        (known,) = unused.values()
        arguments[known.name] = to_argument(body, known.annotation)

    exchange.status, exchange.media, exchange.response = int(status), "", b""
    expected = None
    for media, part in operation["responses"][status].get("content", {}).items():
        expected = make_sample(part["schema"], variant)
        text = json.dumps(expected) if media.endswith("json") else expected
        exchange.media, exchange.response = media, text if isinstance(text, bytes) else text.encode()

    result = function(**arguments)

    expect("the response", from_result(getattr(result, "parsed", result)), expected)
    received = urlsplit(exchange.url)
    expect("the request", (exchange.method, received.path), (method, path.format(**sent["path"])))
    expect("the query", dict(parse_qsl(received.query)), sent["query"])
    expect("the headers", {name: exchange.headers.get(name.lower()) for name in sent["header"]}, sent["header"])
    for media, body in bodies.items():
        expect("the Content-Type", exchange.headers["content-type"], media)
        expect("the body", exchange.body if isinstance(body, bytes) else json.loads(exchange.body), body)


def count_variants(value: Any) -> int:
    """The most alternatives that a `oneOf` in this part of the document has."""
    if isinstance(value, dict):
        return max(len(value.get("oneOf", [])), count_variants(list(value.values())))
    return max(map(count_variants, value), default=1) if isinstance(value, list) else 1


def main() -> int:
    generator = sys.argv[1]
    sys.path.insert(0, ".")
    server = HTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url = f"http://127.0.0.1:{server.server_port}"
    variants = range(count_variants(SCHEMAS))
    failures = []
    for path, item in DOCUMENT["paths"].items():
        for method, operation in item.items():
            # The WebSocket and the redirects of single sign-on have no such status. They are for browsers.
            for status in (status for status in operation["responses"] if status.startswith("2")):
                try:
                    for variant in variants:
                        check_call(generator, url, path, method, status, variant)
                except Exception as error:  # noqa: BLE001 - generated code can fail in any way, and all failures are listed
                    failures.append(f"{operation['operationId']} {status}: {error!r:.600}")
    print("\n".join(failures) or "ok")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
