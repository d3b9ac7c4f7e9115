#!/usr/bin/env bash
# A peer verifies Ed25519 signatures by thousands of different keys, and passes each key to `crypto.verify` as a JWK.
# Guess:  a valid key and a valid signature raise no exception, so the depth of the caller's stack does not matter.
# Seen:   Node 24.21.0 throws and catches exceptions inside each such call, to find out the type of the key. Each of them captures a stack
#         trace. Node 22.22.2 throws none.
# So:     if many keys are used only once, verify with a library that takes raw keys.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init --yes > /dev/null
cat > seen.mjs <<'JS'
import { generateKeyPairSync, sign, verify } from 'node:crypto'
import { Session } from 'node:inspector'

const { publicKey, privateKey } = generateKeyPairSync('ed25519')
const message = Buffer.from('ready')
const [signature, key] = [sign(null, message, privateKey), publicKey.export({ format: 'jwk' })]
const session = new Session()
let exceptions = 0
session.connect()
session.on('Debugger.paused', () => exceptions++)
session.post('Debugger.enable')
session.post('Debugger.setPauseOnExceptions', { state: 'all' })
const isValid = verify(null, message, { format: 'jwk', key }, signature)
console.log(`${process.version}: valid ${isValid}, ${exceptions} exceptions`)
JS
for version in 22.22.2 24.21.0; do
  npm install --silent --no-audit --no-fund "node-linux-$(node --print process.arch)@$version"
  node_modules/.bin/node seen.mjs
done | tee seen.txt
diff seen.txt - <<'END'
v22.22.2: valid true, 0 exceptions
v24.21.0: valid true, 4 exceptions
END
