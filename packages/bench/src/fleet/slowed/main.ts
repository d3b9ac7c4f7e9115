// Measures one fleet for `measureFleetWithSlowClocks`.

import { messageOf } from '@instar/formats'
import { measureFleet, type FleetBenchmarkInit } from '../fleet.js'
import type { FleetProcessMessage } from '../slow-clocks.js'

const fleet = JSON.parse(process.argv[2] ?? '') as Omit<FleetBenchmarkInit, 'signal' | 'progress'>
const stop = new AbortController()
for (const event of ['message', 'disconnect', 'SIGINT']) process.on(event, () => stop.abort(new Error('stopped')))

const send = (news: FleetProcessMessage): Promise<unknown> => new Promise(resolve => process.send?.(news, resolve))
await measureFleet({ ...fleet, signal: stop.signal, progress: progress => void send({ progress }) }).then(
  sample => send({ sample }),
  (thrown: unknown) => send({ failure: messageOf(thrown) })
)
process.exit(0)
