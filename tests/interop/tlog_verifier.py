"""Verifies a cluster's journal against its checkpoints with aics-tlog, an independent transparency log verifier.

Usage: tlog_verifier.py KEYS OLDER RECEIPT TOKEN_FILE URL...

KEYS: verifier keys, one per line, with `#` comments. OLDER: a saved checkpoint. RECEIPT: a receipt in JSON.
TOKEN_FILE: the access token of a principal that can read tiles. URL...: the URL of each node.
"""

import base64
import json
import sys
from pathlib import Path

from aics_tlog import (
    HttpTileReader,
    VerifiedTileReader,
    audit_tiles,
    consistency_proof_from_tiles,
    inclusion_proof_from_tiles,
    leaf_hash,
    parse_checkpoint,
    parse_note,
    parse_vkey,
    verify_checkpoint,
    verify_consistency,
    verify_inclusion,
)

KEYS, OLDER, RECEIPT, TOKEN_FILE = (Path(path) for path in sys.argv[1:5])
NODES = sys.argv[5:]


def verified(text, keys):
    """Returns `(checkpoint, None)` if any of the keys signed the checkpoint, and `(None, errors)` otherwise."""
    note = parse_note(text)
    results = [verify_checkpoint(note, key) for key in keys]
    good = [result for result in results if result.ok]
    return (parse_checkpoint(note.text), None) if good else (None, [result.error for result in results])


def is_rejected(text, keys):
    try:
        return verified(text, keys)[0] is None
    except ValueError:
        return True


def altered(text):
    """Yields copies of the text, each with one character changed."""
    for position in range(len(text)):
        other = "A" if text[position] != "A" else "B"
        yield text[:position] + other + text[position + 1 :]


keys = [parse_vkey(line) for line in KEYS.read_text().splitlines() if line and not line.startswith("#")]
token = TOKEN_FILE.read_text().strip()
older, errors = verified(OLDER.read_text(), keys)
assert older, errors
receipt = json.loads(RECEIPT.read_text())["refrain:proof"]

for url in NODES:
    reader = HttpTileReader(url, proxies={})
    # aics-tlog supports only public logs, but Refrain's tiles require authentication.
    reader._opener.addheaders.append(("Authorization", f"Bearer {token}"))
    text = reader.read_checkpoint().decode()
    newer, errors = verified(text, keys)
    assert newer, (url, errors)
    assert newer.origin == older.origin and newer.size > older.size, (older, newer)
    assert all(is_rejected(tampered, keys) for tampered in altered(text)), f"{url}: a tampered checkpoint was accepted"

    # Audit every tile and event against the root hash.
    report = audit_tiles(reader, newer.size, newer.root)
    assert report.size == newer.size and report.bundles == -(-newer.size // 256), report

    # The older log must be a prefix of the current one.
    proof = consistency_proof_from_tiles(reader, older.size, newer.size)
    grown = (older.size, newer.size, older.root, newer.root)
    assert verify_consistency(*grown, proof), f"{url}: not an extension"
    assert not verify_consistency(*grown, [bytes(32), *proof[1:]]), "an invalid proof was accepted"

    # Verify an inclusion proof that the verifier builds from the tiles.
    index, tiles = newer.size // 2, VerifiedTileReader(reader, newer.size, newer.root)
    leaf = leaf_hash(tiles.entry(index))
    proof = inclusion_proof_from_tiles(tiles, index, newer.size)
    assert verify_inclusion(leaf, index, newer.size, proof, newer.root), f"{url}: not included"
    assert not verify_inclusion(leaf, index - 1, newer.size, proof, newer.root), "an invalid proof was accepted"
    print(f"{url}: {newer.size} events, {report.tiles} tiles, {report.bundles} bundles, extends {older.size}")

# Verify the inclusion proof that the cluster embedded in the receipt.
signed, errors = verified(receipt["checkpoint"], keys)
assert signed, errors
leaf = base64.b64decode(receipt["leaf"])
proof = [base64.b64decode(part) for part in receipt["inclusion"]]
index = next(
    (
        position
        for position in range(signed.size)
        if verify_inclusion(leaf_hash(leaf), position, signed.size, proof, signed.root)
    ),
    None,
)
assert index is not None, "the receipt's event is not in the log"
print(f"the receipt's event is number {index} of {signed.size}")
