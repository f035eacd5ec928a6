"""Protobuf messages generated from the .proto files, and any further stubs in `refrain/v1` on `sys.path`."""

import os as _os
import sys as _sys

_directories = (
    _os.path.abspath(_os.path.join(entry, "refrain", "v1")) for entry in _sys.path if isinstance(entry, str)
)
__path__ = list(dict.fromkeys([*__path__, *filter(_os.path.isdir, _directories)]))
