#!/usr/bin/env bash
# An old Avro reader meets a new writer whose enum or union has one more choice. The writer does not use that choice yet.
# Guess:  the reader decodes every record that holds an old choice, and fails only on a record with the new one.
# Seen:   avsc 5.7.9 refuses the writer's schema in `createResolver`, so it reads no record at all.
#         Python's fastavro 1.12.1 reads the same bytes with the same two schemas.
# So:     "extend the schema first, use the new value later" is no safe roll-out if old readers use avsc. They must upgrade first.
# Needs:  npm and micromamba.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init --yes > /dev/null
npm install --silent --no-audit --no-fund avsc@5.7.9
micromamba create --quiet --yes --prefix "$PWD/python" --channel conda-forge fastavro=1.12.1 > /dev/null
cat > cases.json <<'JSON'
[
  {
    "name": "enum",
    "writer": { "type": "enum", "name": "State", "symbols": ["OPEN", "PAID", "REFUNDED"] },
    "reader": { "type": "enum", "name": "State", "symbols": ["OPEN", "PAID"] },
    "bytes": [2]
  },
  { "name": "union", "writer": ["null", "string", "int"], "reader": ["null", "string"], "bytes": [2, 4, 111, 107] }
]
JSON
cat > seen.cjs <<'JS'
const { Type } = require('avsc')

for (const { name, writer, reader, bytes } of require('./cases.json')) {
  const [from, to] = [writer, reader].map(schema => Type.forSchema(schema))
  // The writer's own type decodes the bytes, so they are valid.
  from.fromBuffer(Buffer.from(bytes))
  try {
    to.createResolver(from)
    console.log(`avsc ${name}: accepts the schema`)
  } catch (error) {
    console.log(`avsc ${name}: ${error.message}`)
  }
}
JS
cat > seen.py <<'PY'
import io, json
from fastavro import schemaless_reader

for case in json.load(open('cases.json')):
    value = schemaless_reader(io.BytesIO(bytes(case['bytes'])), case['writer'], case['reader'])
    print(f"fastavro {case['name']}: reads {value}")
PY
{ node --no-warnings seen.cjs; python/bin/python seen.py; } | tee seen.txt
diff seen.txt - <<'END'
avsc enum: cannot read "State" as "State"
avsc union: cannot read "int" as ["null","string"]
fastavro enum: reads PAID
fastavro union: reads ok
END
