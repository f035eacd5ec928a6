"""Protobuf messages generated from the .proto files, and any further stubs in `refrain/v1` on `sys.path`."""

from pkgutil import extend_path as _extend_path

__path__ = _extend_path(__path__, __name__)
