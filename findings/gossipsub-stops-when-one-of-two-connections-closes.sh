#!/usr/bin/env bash
# Two js-libp2p nodes have two connections, as when a direct one replaces a relayed one. The older connection closes.
# Guess:  gossip goes on over the other connection.
# Seen:   with @libp2p/gossipsub 17.2.9 no message arrives any more, although the nodes stay connected.
# So:     run identify on the remaining connection whenever a connection closes.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init --yes > /dev/null
npm install --silent --no-audit --no-fund libp2p@3.6.2 @libp2p/tcp@11.0.30 @libp2p/noise@17.0.3 @libp2p/yamux@8.0.3 \
  @libp2p/identify@4.1.19 @libp2p/gossipsub@17.2.9 "node-linux-$(node -p process.arch)@24.21.0"
cat > seen.mjs <<'JS'
import { setTimeout as pause } from 'node:timers/promises'
import { gossipsub } from '@libp2p/gossipsub'
import { identify } from '@libp2p/identify'
import { noise } from '@libp2p/noise'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { createLibp2p } from 'libp2p'

const createNode = () =>
  createLibp2p({
    addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
    transports: [tcp()],
    connectionEncrypters: [noise()],
    streamMuxers: [yamux()],
    services: { identify: identify(), pubsub: gossipsub({ allowPublishToZeroTopicPeers: true }) }
  })
const [one, two] = [await createNode(), await createNode()]
for (const node of [one, two]) node.services.pubsub.subscribe('news')
async function report(when) {
  let arrived = false
  two.services.pubsub.addEventListener('message', () => (arrived = true))
  await pause(3000)
  await one.services.pubsub.publish('news', Buffer.from(when))
  await pause(3000)
  console.log(`${when}: connections ${one.getConnections().length}, arrived ${arrived}`)
}
const older = await one.dial(two.getMultiaddrs())
await pause(3000)
const newer = await one.dial(two.getMultiaddrs(), { force: true })
await report('before')
await older.close()
await report('after the close')
await one.services.identify.identify(newer)
await report('after identify')
process.exit()
JS
npx node seen.mjs | tee seen.txt
diff seen.txt - <<'END'
before: connections 2, arrived true
after the close: connections 1, arrived false
after identify: connections 1, arrived true
END
