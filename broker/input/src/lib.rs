//! Reads files and bodies as people and programs write them, for the command line and for HTTP.
