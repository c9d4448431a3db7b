# The generator does not know these media types, and would omit their responses.
content_type_overrides:
  application/openmetrics-text: text/plain
  application/wasm: application/octet-stream
# These commands run in the generated package. The first two are the generator's defaults.
post_hooks:
  - ruff check . --fix-only --extend-select=I
  - ruff format .
  - sed -i.orig -f ../fixes.sed api/*/*.py
