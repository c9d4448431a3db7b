# Fixes for the Java code that OpenAPI Generator generates.

# The generated code sends the path of a File, as a JSON string, instead of its contents.
/private HttpRequest.Builder .* File body/,/^  }/s/memberVarObjectMapper.writeValueAsBytes(body)/java.nio.file.Files.readAllBytes(body.toPath())/

# A header that the caller passes, such as Content-Type, replaces the generated one.
s/builder.header(entry.getKey()/builder.setHeader(entry.getKey()/

# An operation that returns a string returns the body unchanged, whatever its media type.
s/"text\/plain".equalsIgnoreCase(.*) {$/true) {/
s/String responseValue = responseBody.isBlank().*/String responseValue = responseBody;/
