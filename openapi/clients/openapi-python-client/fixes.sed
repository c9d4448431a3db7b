# Fixes for the code that openapi-python-client generates. config.yaml applies them.

# A local variable overwrites the argument `params` of run_query.
/^    params: str | Unset = UNSET,$/,/return _kwargs/{
  s/^    params: dict\[str, Any\] = {}$/    query: dict[str, Any] = {}/
  s/^    params\[/    query[/
  s/^    params = \(.*\) params\.items()/    query = \1 query.items()/
  s/"params": params,/"params": query,/
}

# The generated code ignores the media type of a File.
s|= "application/octet-stream"$|= body.mime_type or "application/octet-stream"|

# httpx rejects the integers that the generated code passes as headers.
s/^\( *headers\["Producer-[A-Za-z]*"\] = \)\(.*\)$/\1str(\2)/
s/^\( *headers\["Expected-Offset"\] = \)\(.*\)$/\1str(\2)/
