"""Tests a running node's gRPC API from a third-party client that has only the node's address.

    python tests/interop/grpcio_client.py 127.0.0.1:7400

Needs grpcio, grpcio-reflection and protobuf. It uses no generated stubs and builds its messages from the descriptors
that the node serves by reflection. Prints each step, and exits with 0 if all of them pass and with 1 otherwise.
"""

import hashlib
import os
import sys
import threading
import time
import uuid

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from grpc_reflection.v1alpha import reflection_pb2

SERVICES = ["Decision", "Preference", "Watch", "Registry", "Cluster"]
# In seconds. The deadlines detect hangs and are not performance requirements.
DEADLINE = 60
STREAM_DEADLINE = 600  # for a stream of requests, which can have thousands

ALLOW, DENY = "DECISION_ALLOW", "DECISION_DENY"


class Reflected:
    """Message types and services discovered through server reflection."""

    def __init__(self, channel):
        self.channel = channel
        self.pool = descriptor_pool.DescriptorPool()
        self.known = set()
        # Version 1 of the protocol has the same messages as v1alpha under another name.
        for version in ("v1", "v1alpha"):
            path = f"/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo"
            self.call = channel.stream_stream(
                path,
                request_serializer=reflection_pb2.ServerReflectionRequest.SerializeToString,
                response_deserializer=reflection_pb2.ServerReflectionResponse.FromString,
            )
            try:
                self.services = self._list()
                self.version = version
                return
            except grpc.RpcError as error:
                if error.code() != grpc.StatusCode.UNIMPLEMENTED:
                    raise
        raise AssertionError("the node serves no reflection; start it with --reflection")

    def _query(self, **request):
        request = reflection_pb2.ServerReflectionRequest(**request)
        response = next(self.call(iter([request]), timeout=DEADLINE))
        assert not response.HasField("error_response"), response.error_response.error_message
        return response

    def _list(self):
        listed = self._query(list_services="*").list_services_response
        return sorted(service.name for service in listed.service)

    def _register(self, files):
        for raw in files:
            file = descriptor_pb2.FileDescriptorProto.FromString(raw)
            if file.name in self.known:
                continue
            self.known.add(file.name)
            for needed in file.dependency:
                if needed not in self.known:
                    response = self._query(file_by_filename=needed)
                    self._register(response.file_descriptor_response.file_descriptor_proto)
            self.pool.Add(file)

    def service(self, name):
        response = self._query(file_containing_symbol=name)
        self._register(response.file_descriptor_response.file_descriptor_proto)
        return Service(self, self.pool.FindServiceByName(name))

    def message(self, name):
        return message_factory.GetMessageClass(self.pool.FindMessageTypeByName(name))


class Service:
    """A service stub with one method per RPC. Each method accepts the request fields as keyword arguments."""

    def __init__(self, reflected, descriptor):
        for method in descriptor.methods:
            request = message_factory.GetMessageClass(method.input_type)
            response = message_factory.GetMessageClass(method.output_type)
            proto = descriptor_pb2.MethodDescriptorProto()
            method.CopyToProto(proto)
            shape = ("stream" if proto.client_streaming else "unary") + (
                "_stream" if proto.server_streaming else "_unary"
            )
            call = getattr(reflected.channel, shape)(
                f"/{descriptor.full_name}/{method.name}",
                request_serializer=request.SerializeToString,
                response_deserializer=response.FromString,
            )
            setattr(self, method.name, self._method(call, request, proto.client_streaming))

    @staticmethod
    def _method(call, request, streams):
        def many(items):
            return call((request(**fields) for fields in items), timeout=STREAM_DEADLINE)

        def one(**fields):
            return call(request(**fields), timeout=DEADLINE)

        return many if streams else one


def name_of(message, field):
    """Returns the name of an enum field's value."""
    enum = message.DESCRIPTOR.fields_by_name[field].enum_type
    return enum.values_by_number[getattr(message, field)].name


def uuid7():
    """Returns a UUIDv7 (RFC 9562, section 5.7). The standard library supports it only from Python 3.14."""
    raw = bytearray(int(time.time() * 1000).to_bytes(6, "big") + os.urandom(10))
    raw[6] = 0x70 | raw[6] & 0x0F
    raw[8] = 0x80 | raw[8] & 0x3F
    return str(uuid.UUID(bytes=bytes(raw)))


def expect_error(code, call, **fields):
    """Asserts that a call fails with `code`, and returns the error message and binary details."""
    try:
        call(**fields)
    except grpc.RpcError as error:
        assert error.code() == code, f"expected {code}, got {error.code()}: {error.details()}"
        trailers = dict(error.trailing_metadata())
        return error.details(), trailers.get("grpc-status-details-bin", b"")
    raise AssertionError(f"expected {code}, but the call succeeded")


def serving(channel, service):
    """Calls grpc.health.v1. The request and response have one field each, so they are encoded inline."""
    name = service.encode()
    check = channel.unary_unary("/grpc.health.v1.Health/Check")
    response = check(b"\x0a" + bytes([len(name)]) + name if name else b"", timeout=DEADLINE)
    return response == b"\x08\x01"


def step(text):
    print(f"  {text}", flush=True)


def main(address):
    channel = grpc.insecure_channel(address)
    try:
        grpc.channel_ready_future(channel).result(timeout=DEADLINE)
    except grpc.FutureTimeoutError as error:
        raise AssertionError(f"no connection to {address} within {DEADLINE} s") from error

    reflected = Reflected(channel)
    services = {name: reflected.service(f"refrain.v1.{name}Service") for name in SERVICES}
    assert all(f"refrain.v1.{name}Service" in reflected.services for name in SERVICES)
    step(f"reflection {reflected.version} describes {len(reflected.services)} services")

    for service in ("", "live", "refrain.v1.DecisionService"):
        assert serving(channel, service), f"health of {service!r} is not SERVING"
    step("health: serving")

    decisions, preferences = services["Decision"], services["Preference"]
    Identifier = reflected.message("refrain.v1.Identifier")
    email = f"ada-{uuid.uuid4().hex}@example.com"
    ada = Identifier(type="email", value=email)
    hashed = Identifier(type="email", sha256=hashlib.sha256(email.encode()).digest())
    other = Identifier(type="email", value=f"nobody-{uuid.uuid4().hex}@example.com")
    purpose = "marketing.email"

    before = decisions.Check(identifiers=[ada], purpose=purpose, service="live-test")
    assert name_of(before, "decision") == ALLOW, before
    assert name_of(before, "reason") == "REASON_DEFAULT_ALLOW", before
    assert before.decision_id and before.revision >= 1 and not before.event_id, before
    step(f"Check before: {ALLOW} at revision {before.revision}")

    # Open the watch first, so that it must deliver the events that follow.
    feed = services["Watch"].Watch(from_revision=before.revision + 1, heartbeat_interval_ms=100)

    request = dict(request_id=uuid7(), identifiers=[ada], purposes=[purpose])
    done = preferences.SetOptOut(**request)
    assert done.changed and done.revision > before.revision, done
    assert done.request_id == request["request_id"] and done.received_at.seconds > 0, done
    again = preferences.SetOptOut(**request)
    assert (again.event_id, again.revision) == (done.event_id, done.revision), again
    repeat = preferences.SetOptOut(identifiers=[ada], purposes=[purpose])
    assert not repeat.changed and repeat.event_id == done.event_id and repeat.request_id, repeat
    step(f"SetOptOut: event {done.event_id} at revision {done.revision}; the retry and the repeat added none")

    for item in feed:
        kind = item.WhichOneof("item")
        if kind == "heartbeat":
            assert item.heartbeat.revision < done.revision, "the feed skipped the event"
            continue
        assert kind == "event", item
        if item.event.revision == done.revision:
            break
        assert item.event.revision < done.revision, "the feed skipped the event"
    assert item.event.id == done.event_id and list(item.event.purposes) == [purpose], item
    assert email not in str(item), "an event contains a raw identifier"
    feed.cancel()
    step(f"Watch: received event {item.event.id}")

    for identifier in (ada, hashed):
        after = decisions.Check(identifiers=[identifier], purpose=purpose, min_revision=done.revision)
        assert name_of(after, "decision") == DENY and name_of(after, "reason") == "REASON_OPTED_OUT", after
        assert after.event_id == done.event_id and after.revision >= done.revision, after
    step(f"Check after, by value and by hash: {DENY}")

    batch = decisions.BatchCheck(
        items=[
            dict(identifiers=[ada], purpose=purpose),
            dict(identifiers=[other], purpose=purpose),
            dict(identifiers=[ada], purpose="no.such_purpose"),
            dict(identifiers=[ada, other], purpose=purpose),
            dict(identifiers=[ada], purpose="service.security"),
        ]
    )
    ok = [name_of(item.ok, "decision") if item.HasField("ok") else item.error.reason for item in batch.results]
    assert ok == [DENY, ALLOW, "PURPOSE_UNKNOWN", DENY, ALLOW], ok
    assert {item.ok.revision for item in batch.results if item.HasField("ok")} == {batch.revision}, batch
    step(f"BatchCheck: {', '.join(ok)}")

    count = 200
    requests = (
        dict(correlation_id=str(n), check=dict(identifiers=[ada if n % 2 else other], purpose=purpose))
        for n in range(count)
    )
    responses = {
        response.correlation_id: name_of(response.ok, "decision") for response in decisions.CheckStream(requests)
    }
    assert responses == {str(n): DENY if n % 2 else ALLOW for n in range(count)}, responses
    step(f"CheckStream: {count} responses, each with its request's correlation ID")

    count, all_sent = 20_000, threading.Event()

    def pipelined():
        for n in range(count):
            yield dict(correlation_id=str(n), check=dict(identifiers=[other], purpose=purpose))
        all_sent.set()

    stream = decisions.CheckStream(pipelined())
    assert all_sent.wait(STREAM_DEADLINE), "the node stopped accepting requests before any response was read"
    concurrent = decisions.Check(identifiers=[other], purpose=purpose)
    assert name_of(concurrent, "decision") == ALLOW, concurrent
    completed = {response.correlation_id for response in stream if name_of(response.ok, "decision") == ALLOW}
    assert len(completed) == count, f"{len(completed)} of {count} requests got a response"
    step(f"CheckStream: {count} requests sent before reading any response; all completed")

    history = preferences.ListEvents(identifiers=[ada])
    assert [event.id for event in history.events] == [done.event_id], history
    current = preferences.GetPreferences(identifiers=[ada])
    assert [record.purpose for record in current.preferences] == [purpose], current
    step("ListEvents and GetPreferences: one event, one record")

    back = preferences.SetOptIn(
        identifiers=[ada], purposes=[purpose], evidence=dict(statement="ticked the box in the live test")
    )
    assert back.changed and back.revision > done.revision, back
    allowed = decisions.Check(identifiers=[ada], purpose=purpose)
    assert name_of(allowed, "decision") == ALLOW and name_of(allowed, "reason") == "REASON_OPTED_IN", allowed
    step("SetOptIn with evidence: allowed again")

    imported = preferences.ImportOptOuts(
        [
            dict(header=dict(import_id=uuid7())),
            dict(rows=dict(first_row=0, rows=[dict(identifiers=[hashed], purposes=["*"]), dict(identifiers=[ada])])),
        ]
    )
    assert (imported.rows, imported.changed, imported.refused) == (2, 1, 1), imported
    denied = decisions.Check(identifiers=[ada], purpose=purpose)
    assert name_of(denied, "decision") == DENY, denied
    step(f"ImportOptOuts: one row accepted, one rejected ({imported.refusals[0].reason})")

    for code, call, fields, reason in [
        (
            grpc.StatusCode.NOT_FOUND,
            decisions.Check,
            dict(identifiers=[ada], purpose="no.such_purpose"),
            "PURPOSE_UNKNOWN",
        ),
        (
            grpc.StatusCode.NOT_FOUND,
            decisions.Check,
            dict(identifiers=[ada], purpose=purpose, namespace="nowhere"),
            "NAMESPACE_UNKNOWN",
        ),
        (grpc.StatusCode.INVALID_ARGUMENT, decisions.Check, dict(purpose=purpose), "IDENTIFIERS_REQUIRED"),
        (
            grpc.StatusCode.INVALID_ARGUMENT,
            preferences.SetOptIn,
            dict(identifiers=[ada], purposes=[purpose]),
            "EVIDENCE_REQUIRED",
        ),
        (
            grpc.StatusCode.FAILED_PRECONDITION,
            preferences.SetOptOut,
            dict(identifiers=[ada], purposes=["service.security"]),
            "PURPOSE_ESSENTIAL",
        ),
        (
            grpc.StatusCode.FAILED_PRECONDITION,
            decisions.Check,
            dict(identifiers=[ada], purpose=purpose, min_revision=1 << 60),
            "REVISION_AHEAD",
        ),
    ]:
        details, info = expect_error(code, call, **fields)
        assert reason.encode() in info, f"{code}: no {reason} in ErrorInfo"
        assert email not in details, "an error contains a raw identifier"
    step("bad requests: each rejected with the expected reason")

    status = services["Cluster"].Status()
    assert status.cluster_id and status.leader_id and not status.alarms, status
    assert all(member.reachable and member.health.ready for member in status.members), status
    step(f"Status: {len(status.members)} member(s), leader {status.leader_id}")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        print(__doc__, file=sys.stderr)
        sys.exit(64)
    print(f"testing {sys.argv[1]} with grpcio {grpc.__version__}")
    try:
        main(sys.argv[1])
    except (AssertionError, grpc.RpcError) as error:
        print(f"FAILED: {type(error).__name__}: {error}", file=sys.stderr)
        raise SystemExit(1) from error
    print("all checks passed")
