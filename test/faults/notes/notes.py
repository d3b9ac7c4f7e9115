"""Both releases of the notes example in Python. Usage: python3 notes.py 1|2 <database> <port>|up|down"""

import json
import sqlite3
import sys
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

release, file, action = sys.argv[1:]
field = "done" if release == "1" else "status"
migrations = {
    "up": """ALTER TABLE notes ADD COLUMN status TEXT NOT NULL DEFAULT 'open';
        UPDATE notes SET status = 'done' WHERE done; ALTER TABLE notes DROP COLUMN done""",
    "down": """ALTER TABLE notes ADD COLUMN done INTEGER NOT NULL DEFAULT 0;
        UPDATE notes SET done = 1 WHERE status = 'done'; ALTER TABLE notes DROP COLUMN status""",
}


def query(sql, *values):
    with closing(sqlite3.connect(file, timeout=30)) as db, db:
        rows = db.execute(sql, values).fetchall()
    return [{"id": id, "text": text, field: bool(value) if release == "1" else value} for id, text, value in rows]


class Notes(BaseHTTPRequestHandler):
    def do_GET(self):
        self.answer(200, query(f"SELECT id, text, {field} FROM notes ORDER BY id"))

    def do_POST(self):
        self.answer(201, query("INSERT INTO notes (text) VALUES (?) RETURNING *", self.body()["text"])[0])

    def do_PUT(self):
        notes = query(f"UPDATE notes SET {field} = ? WHERE id = ? RETURNING *", self.body(), self.path.split("/")[2])
        self.answer(*((200, notes[0]) if notes else (404, {"error": "no such note"})))

    def body(self):
        return json.loads(self.rfile.read(int(self.headers["Content-Length"])))

    def answer(self, status, value):
        body = json.dumps(value).encode()
        self.send_response_only(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if action in migrations:
    with closing(sqlite3.connect(file)) as db:
        db.executescript(migrations[action])
else:
    ThreadingHTTPServer(("127.0.0.1", int(action)), Notes).serve_forever()
