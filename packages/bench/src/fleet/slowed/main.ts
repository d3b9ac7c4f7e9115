// Measures one fleet for `measureSlowedFleet`.

import { messageOf } from '@instar/core'
import { measureFleet, type FleetInit } from '../fleet.js'
import type { FleetNews } from '../slow-clocks.js'

const fleet = JSON.parse(process.argv[2] ?? '') as Omit<FleetInit, 'signal' | 'progress'>
const stop = new AbortController()
for (const event of ['message', 'disconnect', 'SIGINT']) process.on(event, () => stop.abort(new Error('stopped')))

const send = (news: FleetNews): Promise<unknown> => new Promise(resolve => process.send?.(news, resolve))
await measureFleet({ ...fleet, signal: stop.signal, progress: progress => void send({ progress }) }).then(
  sample => send({ sample }),
  (thrown: unknown) => send({ failure: messageOf(thrown) })
)
process.exit(0)
