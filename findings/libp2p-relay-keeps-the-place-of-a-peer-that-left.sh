#!/usr/bin/env bash
# A js-libp2p relay with one place. Its holder stops in good order, and another node asks for the place.
# Guess:  the place is free, because a reservation is useless without its connection.
# Seen:   with @libp2p/circuit-relay-v2 4.2.13 the relay has no connection, keeps the reservation, and refuses the newcomer.
# So:     delete a reservation yourself when its connection closes.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init --yes > /dev/null
npm install --silent --no-audit --no-fund libp2p@3.6.2 @libp2p/tcp@11.0.30 @libp2p/noise@17.0.3 @libp2p/yamux@8.0.3 \
  @libp2p/identify@4.1.19 @libp2p/circuit-relay-v2@4.2.13 "node-linux-$(node -p process.arch)@24.21.0"
cat > seen.mjs <<'JS'
import { setTimeout as pause } from 'node:timers/promises'
import { circuitRelayServer, circuitRelayTransport } from '@libp2p/circuit-relay-v2'
import { identify } from '@libp2p/identify'
import { noise } from '@libp2p/noise'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { createLibp2p } from 'libp2p'

const createNode = (address, services) =>
  createLibp2p({
    addresses: { listen: [address] },
    transports: [tcp(), circuitRelayTransport()],
    connectionEncrypters: [noise()],
    streamMuxers: [yamux()],
    services: { identify: identify(), ...services }
  })
const relay = await createNode('/ip4/127.0.0.1/tcp/0', { relay: circuitRelayServer({ reservations: { maxReservations: 1 } }) })
const behindRelay = `${relay.getMultiaddrs()[0]}/p2p-circuit`
await (await createNode(behindRelay)).stop()
await pause(3000)
console.log(`connections: ${relay.getConnections().length}, reservations: ${relay.services.relay.reservations.size}`)
console.log(await createNode(behindRelay).then(() => 'accepted', error => /RESERVATION_\w+/.exec(error.message)?.[0]))
process.exit()
JS
npx node seen.mjs | tee seen.txt
diff seen.txt - <<'END'
connections: 0, reservations: 1
RESERVATION_REFUSED
END
