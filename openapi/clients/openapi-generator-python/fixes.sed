# Fixes for the Python code that OpenAPI Generator generates.

# An operation that returns a string returns the body unchanged. The generated code rejects the media type of the
# metrics, and turns the text of an Avro or JSON schema into the repr() of a dict.
/# fetch data from response object/i\
        if response_type == "str":\
            return response_text\

