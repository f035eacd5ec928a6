"""Copies the allowed rows of Parquet files. Usage: filter_spark.py ENDPOINTS SOURCE TARGET PURPOSE TYPE=COLUMN..."""

import os
import sys
from collections.abc import Iterable, Iterator

import pandas
import refrain
from pyspark.sql import SparkSession


def main(endpoints: str, source: str, target: str, purpose: str, *columns: str) -> None:
    types = {name: kind for kind, name in (column.split("=", 1) for column in columns)}
    namespace = os.environ.get("REFRAIN_NAMESPACE", "default")

    def scrub(batches: Iterable[pandas.DataFrame]) -> Iterator[pandas.DataFrame]:
        # One client per partition. Do not catch its errors: an outage must fail the job.
        with refrain.Client(endpoints, namespace=namespace, service="training", deadline=30) as client:
            for batch in batches:
                yield client.scrub(batch, purpose, types).allowed

    spark = SparkSession.builder.getOrCreate()
    rows = spark.read.parquet(source)
    # Only the identifiers pass through pandas, which could change the values of other columns.
    people = rows.select(*types).distinct().repartition(spark.sparkContext.defaultParallelism)
    if any(kind != "string" for _, kind in people.dtypes):
        sys.exit("identifier columns must be strings, because numbers can lose digits")
    allowed = people.mapInPandas(scrub, people.schema)
    same = [rows[name].eqNullSafe(allowed[name]) for name in types]
    rows.join(allowed, same, "left_semi").write.parquet(target)
    print(f"kept {spark.read.parquet(target).count()} of {rows.count()} rows")


if __name__ == "__main__":
    if len(sys.argv) < 6:
        sys.exit(__doc__)
    main(*sys.argv[1:])
