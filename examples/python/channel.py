"""A gRPC channel that balances calls across the ready nodes, and retries the calls for which that is safe."""

import json
import pathlib

import grpc

SERVICE_CONFIG = pathlib.Path(__file__).resolve().parents[2] / "proto" / "grpc_service_config.json"


def connect(target: str, through_proxy: bool = False) -> grpc.Channel:
    """Connects to a target such as `dns:///refrain.example.org:7400` or `ipv4:10.0.0.1:7400,10.0.0.2:7400`."""
    config = json.loads(SERVICE_CONFIG.read_text())
    if through_proxy:
        # The health stream would stay on one node, and report that node's state for all of them.
        del config["healthCheckConfig"]
    options = {
        "grpc.service_config": json.dumps(config),
        # Pings detect a node that hangs or has lost power. The name of their timeout depends on the version of gRPC.
        "grpc.keepalive_time_ms": 2000,
        "grpc.keepalive_timeout_ms": 2000,
        "grpc.http2.ping_timeout_ms": 2000,
        "grpc.http2.max_pings_without_data": 0,
        # By default, a client can take two minutes to use a restarted node again.
        "grpc.max_reconnect_backoff_ms": 1000,
    }
    # For nodes with TLS, pass the same options to `grpc.secure_channel`.
    return grpc.insecure_channel(target, list(options.items()))
