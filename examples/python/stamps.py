"""Verifies stamps and checks them against a live watch. See `client::stamps` in the Rust client for the design.

Treat any exception raised by this module as a denial.
"""

import threading
import time

import grpc
import jwt
import stubs
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

TYPE = "refrain-stamp+jws"
MAX_LIFETIME = 15 * 60  # maximum stamp lifetime, in seconds
MAX_CLOCK_SKEW = 60  # how far in the future `iat` may be, in seconds
HEARTBEAT = 1.0  # seconds
MAX_STALENESS = 3 * HEARTBEAT  # maximum time since the last confirmation from the cluster
MAX_TRACKED = 1 << 18  # maximum number of changed subject tokens to track

types = stubs.types_pb2
SUBJECTS = {types.EVENT_KIND_OPT_OUT, types.EVENT_KIND_OPT_IN, types.EVENT_KIND_PREFERENCES, types.EVENT_KIND_REGION}
HARMLESS = {
    types.EVENT_KIND_NAMESPACE,
    types.EVENT_KIND_CHANGE_PROPOSED,
    types.EVENT_KIND_CHANGE_WITHDRAWN,
    types.EVENT_KIND_OVERRIDE_BEGAN,
    types.EVENT_KIND_OVERRIDE_REVOKED,
    types.EVENT_KIND_OVERRIDE_ENDED,
    types.EVENT_KIND_STAMP_KEY,
    types.EVENT_KIND_JOURNAL_KEY,
    types.EVENT_KIND_MEMBERSHIP,
    types.EVENT_KIND_VIOLATION,
    types.EVENT_KIND_ANOMALY,
    types.EVENT_KIND_ANOMALY_SETTINGS,
    types.EVENT_KIND_EVIDENCE_ERASED,
    types.EVENT_KIND_EVENTS_REMOVED,
}


class Denied(Exception):
    """Raised when processing is not allowed. The message gives the reason."""


class Keys:
    """The public keys of a cluster."""

    def __init__(self, response):
        self.cluster = response.cluster_id
        self.by_id = {key.kid: Ed25519PublicKey.from_public_bytes(key.public_key) for key in response.keys}

    def read(self, stamp, namespace, purpose, token):
        """Verifies a stamp and returns its claims.

        This proves only that processing was allowed at the stamp's revision. Use `LiveStamps.check` to confirm that it
        is still allowed.
        """
        try:
            header = jwt.get_unverified_header(stamp)
            if header.get("typ") != TYPE or set(header) != {"alg", "typ", "kid"}:
                raise Denied("the JWS header is not a stamp header")
            key = self.by_id.get(header["kid"])
            if key is None:
                raise Denied("the stamp was signed by an unknown key")
            claims = jwt.decode(
                stamp,
                key,
                algorithms=["EdDSA"],
                issuer=self.cluster,
                options={"require": ["iss", "sub", "iat", "exp"], "verify_iat": False, "verify_aud": False},
            )
        except jwt.InvalidTokenError as error:
            raise Denied(f"invalid stamp: {error}") from None
        if claims["exp"] - claims["iat"] > MAX_LIFETIME or claims["iat"] > time.time() + MAX_CLOCK_SKEW:
            raise Denied("the stamp's lifetime is too long or starts in the future")
        if claims["ns"] != namespace or purpose not in claims["purposes"]:
            raise Denied("the stamp is for a different namespace or purpose")
        if token not in claims["tokens"]:
            raise Denied("the stamp is for a different subject")
        if claims["decision"] != "ALLOW":
            raise Denied(f"the stamp's decision is DENY, as of revision {claims['rev']}")
        return claims


class LiveStamps:
    """Accepts a stamp only while a watch confirms that nothing relevant has changed since its revision."""

    def __init__(self, channel, schema_version=0):
        self.stamps = stubs.stamp_pb2_grpc.StampServiceStub(channel)
        self.watches = stubs.watch_pb2_grpc.WatchServiceStub(channel)
        self.registry = stubs.registry_pb2_grpc.RegistryServiceStub(channel)
        self.schema_version = schema_version
        self.condition = threading.Condition()
        self._reset("the watch has not started")
        threading.Thread(target=self._run, daemon=True).start()

    def check(self, stamp, namespace, purpose, token):
        """Returns the stamp's claims if processing is still allowed, and raises `Denied` otherwise."""
        with self.condition:
            if self.error_message:
                raise Denied(f"the watch is not running: {self.error_message}")
            claims = self.keys.read(stamp, namespace, purpose, token)
            for since in (self.last_item_at, self.confirmed_at):
                if since is None or _age(since) > MAX_STALENESS:
                    raise Denied("no recent confirmation from the cluster")
            if not self.start_revision <= claims["rev"] <= self.seen:
                raise Denied("the stamp's revision is outside the range covered by the watch")
            for subject_token in claims["tokens"]:
                if self.changed.get(subject_token, 0) > claims["rev"]:
                    raise Denied("the person's preferences changed after the stamp was issued")
            if purpose not in self.floors or self.schema_version < self._floor(purpose):
                raise Denied("the purpose is unknown or requires a newer schema version")
            return claims

    def until(self, revision, timeout):
        """Waits until the watch is live and has reached `revision`. Returns `False` on timeout."""
        with self.condition:
            return self.condition.wait_for(lambda: self._is_live() and self.seen >= revision, timeout)

    def _is_live(self):
        return self.last_item_at is not None and self.confirmed_at is not None

    def _floor(self, purpose):
        parts = purpose.split(".")
        ancestors = (".".join(parts[:count]) for count in range(1, len(parts) + 1))
        return max([self.floor, *(self.floors.get(name, 0) for name in ancestors)])

    def _reset(self, error_message):
        self.error_message = error_message
        self.start_revision = self.seen = 0
        self.last_item_at = self.confirmed_at = None
        self.pending = []
        self.changed = {}

    def _run(self):
        while True:
            try:
                self._follow()
            except (grpc.RpcError, Denied) as error:
                with self.condition:
                    self._reset(error.details() if isinstance(error, grpc.RpcError) else str(error))
            time.sleep(0.1)

    def _follow(self):
        response = self.stamps.ListKeys(stubs.stamp_pb2.ListStampKeysRequest(), timeout=MAX_STALENESS)
        registry = self.registry.ListPurposes(stubs.registry_pb2.ListPurposesRequest(), timeout=MAX_STALENESS)
        with self.condition:
            self._reset("")
            self.keys = Keys(response)
            # Start the watch at the later of the two revisions.
            self.start_revision = self.seen = max(response.revision, registry.revision)
            self.floor = registry.schema_floor
            self.floors = {purpose.name: purpose.schema_floor for purpose in registry.purposes}
            request = stubs.watch_pb2.WatchRequest(
                from_revision=self.start_revision + 1,
                heartbeat_interval_ms=int(HEARTBEAT * 1000),
                schema_version=self.schema_version,
            )
        feed = self.watches.Watch(request)
        stopped = threading.Event()
        self.poll_now = threading.Event()
        threading.Thread(target=self._poll_revision, args=(feed, stopped, self.poll_now), daemon=True).start()
        try:
            for item in feed:
                with self.condition:
                    self._observe(item)
                    self._catch_up()
        finally:
            stopped.set()
            self.poll_now.set()
            feed.cancel()
        raise Denied("the watch ended")

    def _observe(self, item):
        kind = item.WhichOneof("item")
        if kind == "event":
            event = item.event
            if event.revision != self.seen + 1:
                raise Denied("the watch has a gap")
            # After a global change or an unknown event, restart the watch and reload the schema floors.
            if event.kind not in HARMLESS and not (event.kind in SUBJECTS and event.tokens):
                raise Denied("a change may affect all subjects")
            self.seen = event.revision
            if event.kind == types.EVENT_KIND_STAMP_KEY:
                self.poll_now.set()
            self.changed.update((token.token, event.revision) for token in event.tokens)
            if len(self.changed) > MAX_TRACKED:
                raise Denied("too many changed subject tokens to track")
        elif kind != "heartbeat" or item.heartbeat.revision != self.seen:
            raise Denied("the watch returned an unexpected item")
        self.last_item_at = _now()

    def _poll_revision(self, feed, stopped, poll_now):
        """Polls the cluster's revision, because a partitioned node keeps sending heartbeats.

        Cancels a watch that stalls or lags behind the cluster, so that a new one is opened.
        """
        latest_revision = 0
        started_at = _now()
        while not stopped.is_set():
            poll_now.clear()
            sent_at = _now()
            try:
                response = self.stamps.ListKeys(stubs.stamp_pb2.ListStampKeysRequest(), timeout=MAX_STALENESS)
            except grpc.RpcError:
                response = None
            with self.condition:
                if stopped.is_set():
                    return
                if response is not None:
                    if response.revision < latest_revision:
                        feed.cancel()
                        return
                    latest_revision = response.revision
                    self.keys = Keys(response)
                    self.pending = [*self.pending[-15:], (sent_at, response.revision)]
                    self._catch_up()
                if any(_age(since or started_at) > MAX_STALENESS for since in (self.last_item_at, self.confirmed_at)):
                    feed.cancel()
                    return
            poll_now.wait(HEARTBEAT)

    def _catch_up(self):
        while self.pending and self.pending[0][1] <= self.seen:
            self.confirmed_at = self.pending.pop(0)[0]
        self.condition.notify_all()


def _now():
    return time.monotonic(), time.time()


def _age(since):
    return max(time.monotonic() - since[0], time.time() - since[1])
