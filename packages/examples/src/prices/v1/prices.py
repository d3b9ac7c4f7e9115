# GET /price gives this node's price in dollars. GET /survey asks all nodes for theirs.
import json
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import urlopen

PORT, MEMBERS = int(sys.argv[1]), sys.argv[2]
PRICE = 7


def ask(member):
    try:
        with urlopen(f"http://{member['endpoints']['port']}/price") as answer:
            return f"{json.load(answer):g} dollars"
    except OSError as error:
        return str(error)


def survey():
    with open(MEMBERS) as file:
        return {member["name"]: ask(member) for member in json.load(file)}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path not in ("/price", "/survey"):
            return self.send_error(404)
        body = json.dumps(PRICE if self.path == "/price" else survey(), sort_keys=True)
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(f"{body}\n".encode())

    def log_message(self, *_):
        pass


ThreadingHTTPServer(("127.0.0.1", PORT), Handler).serve_forever()
