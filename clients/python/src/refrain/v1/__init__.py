"""The messages of the calls, generated from the proto files."""
