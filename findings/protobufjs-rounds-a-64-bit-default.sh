#!/usr/bin/env bash
# A proto2 message has 64-bit fields with large defaults, and a sender leaves them unset.
# Guess:  protobufjs reads the defaults exactly, as it reads such values from the wire, because it returns a Long in both cases.
# Seen:   protobufjs 8.8.1 parses a default as a double. It returns a Long with a rounded value, and no error. protoc 35.1 keeps every digit.
# So:     programs in two languages can read different numbers from the same message. Keep defaults under 2^53.
# Needs:  npm and micromamba.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init --yes > /dev/null
npm install --silent --no-audit --no-fund protobufjs@8.8.1
micromamba create --quiet --yes --prefix "$PWD/protoc" --override-channels --channel conda-forge libprotobuf=7.35.1 > /dev/null
cat > hash.proto <<'PROTO'
syntax = "proto2";
message Hash { optional uint64 seed = 1 [default = 14695981039346656037]; }
PROTO
cat > seen.cjs <<'JS'
const Hash = require('protobufjs').loadSync('hash.proto').lookupType('Hash')
console.log(`protobufjs, sent:  ${Hash.decode(require('node:fs').readFileSync('sent.bin')).seed}`)
console.log(`protobufjs, unset: ${Hash.decode(Buffer.alloc(0)).seed}`)
JS
echo 'seed: 14695981039346656037' | protoc/bin/protoc --encode Hash hash.proto > sent.bin
protoc/bin/protoc -o set.bin hash.proto
{
  node seen.cjs
  protoc/bin/protoc --decode google.protobuf.FileDescriptorSet google/protobuf/descriptor.proto < set.bin | sed -n 's/ *default_value/protoc/p'
} | tee seen.txt
diff seen.txt - <<'END'
protobufjs, sent:  14695981039346656037
protobufjs, unset: 14695981039346655232
protoc: "14695981039346656037"
END
