"""Scrubs a data frame with one row, and prints the number of allowed rows."""

import json
import sys

import pandas as pd
import refrain


def main(endpoint: str, namespace: str, purpose: str, person: str) -> None:
    row: dict[str, str] = dict(json.loads(person))
    with refrain.Client(endpoint, namespace=namespace) as client:
        try:
            scrubbed = client.scrub(pd.DataFrame([row]), purpose, {kind: kind for kind in row})
        except refrain.Error as error:
            sys.exit(str(error))
    if len(scrubbed.unreadable):
        sys.exit("the row is unreadable")
    print(len(scrubbed.allowed))


if __name__ == "__main__":
    main(*sys.argv[1:])
