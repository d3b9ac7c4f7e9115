// Exits with 0 if this member of NATS has all messages that the leaders of its streams had a moment ago. Put it beside `nats-server`.

import process from 'node:process'
import { setTimeout as delay } from 'node:timers/promises'
import { URL } from 'node:url'

const { AbortSignal, fetch } = globalThis
const { NATS_NAME: self, NATS_ROUTES: routes } = process.env

async function streamsAt(host) {
  const answer = await fetch(`http://${host}:${process.argv[2]}/jsz?streams=1`, { signal: AbortSignal.timeout(2000) })
  const { account_details: accounts = [] } = await answer.json()
  return accounts.flatMap(({ id, stream_detail: streams = [] }) =>
    streams.map(({ name, state, cluster }) => ({ name: `${id}/${name}`, last: state.last_seq, ...cluster }))
  )
}

// A member that is down has nothing to compare with.
const everywhere = await Promise.all(routes.split(',').map(route => streamsAt(new URL(route).hostname).catch(() => [])))
// Under writes, even a healthy member is always a few messages behind.
await delay(200)
const own = await streamsAt('127.0.0.1')
for (const { name, last, replicas = [] } of everywhere.flat()) {
  const here = own.find(each => each.name === name)
  if (here === undefined ? replicas.some(each => each.name === self) : !here.leader || here.last < last) {
    process.stderr.write(
      `stream ${name} has ${here?.last ?? 0} of ${last} messages, and its leader is ${here?.leader}\n`
    )
    process.exitCode = 1
  }
}
