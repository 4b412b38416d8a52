"""A gRPC client of xds:///SERVICE. Usage: mesh_grpc_client.py SERVICE METHOD.

It calls the method with an empty message again and again, and prints each change of the result.
"""

import sys
import time

import grpc
import grpc.experimental

credentials = grpc.xds_channel_credentials(grpc.experimental.insecure_channel_credentials())
call = grpc.secure_channel(f"xds:///{sys.argv[1]}", credentials).unary_unary(sys.argv[2])
last = None
while True:
    try:
        call(b"", timeout=60)
        result = "result: OK"
    except grpc.RpcError as error:
        result = f"result: {error.code().name} {error.details()}"
    if result != last:
        print(result, flush=True)
    last = result
    time.sleep(0.1)
