"""Both releases of a node that knows a price, and asks the other members for theirs. It knows nothing of their versions."""

import importlib, itertools, json, signal, sys, tempfile, threading
from concurrent.futures import ThreadPoolExecutor

import grpc
from grpc_tools import protoc

release, port, members_file = sys.argv[1:]
# Release 2 renames the service, and counts in cents.
service, per_dollar = ("shop.Prices", 1) if release == "v1" else ("shop.Quotes", 100)

with tempfile.TemporaryDirectory() as generated:
    protoc.main(["protoc", "-I.", f"--python_out={generated}", "node.proto", f"{release}.proto"])
    sys.path.append(generated)
    node, shop = importlib.import_module("node_pb2"), importlib.import_module(f"{release}_pb2")

channels = {}


def get(article, context):
    if article.name != "tea":
        context.abort(grpc.StatusCode.NOT_FOUND, f"there is no {article.name}")
    return shop.Price(amount=7 * per_dollar)


def compare(_, context):
    comparison = node.Comparison()
    with open(members_file) as file:
        addresses = [each["endpoints"]["port"] for each in json.load(file) if not each["isSelf"]]
    for address in addresses:
        if address not in channels:
            channels[address] = grpc.insecure_channel(address)
        ask = channels[address].unary_unary(f"/{service}/Get", shop.Article.SerializeToString, shop.Price.FromString)
        try:
            comparison.dollars.append(ask(shop.Article(name="tea"), timeout=60).amount / per_dollar)
        except grpc.RpcError as error:
            comparison.failures.append(f"{error.code().name}: {error.details()}")
    return comparison


def count(_, context):
    ended = threading.Event()
    context.add_callback(ended.set)
    for number in itertools.count():
        yield node.Tick(number=number)
        if ended.wait(0.2):
            return


def serialize(message):
    return message.SerializeToString()


unary, stream = grpc.unary_unary_rpc_method_handler, grpc.unary_stream_rpc_method_handler
services = {
    service: {"Get": unary(get, shop.Article.FromString, serialize)},
    "shop.Node": {"Compare": unary(compare, None, serialize), "Count": stream(count, None, serialize)},
    # These two bytes are the answer SERVING. The package grpcio-health-checking has the whole service.
    "grpc.health.v1.Health": {"Check": unary(lambda *_: b"\x08\x01")},
}
handlers = [grpc.method_handlers_generic_handler(name, methods) for name, methods in services.items()]
server = grpc.server(ThreadPoolExecutor(32), handlers)
server.add_insecure_port(f"127.0.0.1:{port}")
server.start()
signal.signal(signal.SIGTERM, lambda *_: server.stop(1))
server.wait_for_termination()
