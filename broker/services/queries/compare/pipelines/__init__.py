"""Generated pipelines, compared with DuckDB after each step of their life. broker/docs/internals/design/lifetime.md has the design."""
