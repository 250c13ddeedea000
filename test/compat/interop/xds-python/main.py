"""An xDS client of grpcio. See xds/clients.ts for its input and output."""
import functools
import os
import sys

import grpc


@functools.cache
def method(target):
    return grpc.insecure_channel(target).unary_unary("/interop.Backend/Name")


def report(call_id, call):
    text = call.result()[2:].decode() if call.code() == grpc.StatusCode.OK else call.details().replace("\n", " ")
    os.write(1, f"{call_id} {call.code().value[0]} {text}\n".encode())


for line in sys.stdin:
    call_id, target = line.split()
    method(target).future(b"", timeout=10).add_done_callback(functools.partial(report, call_id))
