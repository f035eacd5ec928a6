"""An S3 server with the bucket `backups`. Prints its address and exits when its standard input closes."""

import sys

import boto3
from moto.server import ThreadedMotoServer

server = ThreadedMotoServer(ip_address="127.0.0.1", port=0, verbose=False)
server.start()
host, port = server.get_host_and_port()
address = f"http://{host}:{port}"
client = boto3.client(
    "s3",
    endpoint_url=address,
    region_name="us-east-1",
    aws_access_key_id="nobody",
    aws_secret_access_key="nothing",
)
client.create_bucket(Bucket="backups")
print(address, flush=True)
sys.stdin.read()
server.stop()
