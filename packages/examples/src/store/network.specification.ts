import { isDeepStrictEqual } from 'node:util'
import { defineNetwork, type ClientCall, type NetworkHistory, type RestingNode } from '@instar/check'
import causalGateway from './causal-gateway.ts'
import { causalStore, gateway, store, type VersionVector } from './contracts.ts'
import firstGateway from './gateway.ts'
import { Ring } from './ring.ts'

const keys = ['lunch', 'lunch', 'lunch', 'tea', 'dinner']

/**
 * The guarantees of the store as a whole, which `instar upgrade check` tests. Each write has a unique value, so a result shows which writes
 * it comes from.
 */
export const network = defineNetwork({
  nodes: ['ada', 'ben', 'cleo', 'dan'],
  others: { gate: [firstGateway, causalGateway] },
  clockSkewMs: 500,
  actions: {
    put: ({ at, pick, action }) => at(pick([store, gateway])).put(pick(keys), `dish ${action}`),
    get: ({ at, pick }) => at(pick([store, gateway])).get(pick(keys)),
    read: ({ at, pick }) => at(causalStore).read(pick(keys)),
    write: ({ at, pick, action, name }) => at(causalStore).write(pick(keys), `dish ${action}`, name, {}),
    edit: async ({ at, pick, action, name }) => {
      const key = pick(keys)
      const { seen } = await at(causalStore).read(key)
      await at(causalStore).write(key, `dish ${action}`, name, seen)
    }
  },
  answers: (call, history) => {
    if (call.outcome === 'ok') return flawOfRead(call, history) ?? true
    return (
      call.disturbed.has(call.node) || call.disturbed.size > 1 || 'a call failed, although a majority was available'
    )
  },
  atRest: async (nodes, history) => {
    for (const key of new Set(keys)) {
      const violation = await validateCopies(key, nodes, history)
      if (violation !== undefined) return violation
    }
    return true
  }
})

interface Write extends ClientCall {
  readonly value: string
  /** A write of version 1 has no writer. */
  readonly writer?: string
  readonly seen?: VersionVector
  /** The values that the writer had read, and that this write therefore replaces. */
  readonly replaces?: readonly string[] | undefined
}

function collectWrites(key: unknown, { calls }: NetworkHistory): Write[] {
  const reads = calls(causalStore, 'read')
  const puts = [...calls(store, 'put'), ...calls(gateway, 'put')].map(call => ({ ...call, value: call.args[1] }))
  const writes = calls(causalStore, 'write').map(call => {
    const [, value, writer, seen] = call.args
    return { ...call, value, writer, seen, replaces: reads.find(read => read.action === call.action)?.result?.values }
  })
  return [...puts, ...writes].filter(({ args, outcome }) => args[0] === key && outcome !== 'refused')
}

/**
 * Checks that a read returns the latest confirmed write or a later one. In version 2, it must also return each write that no other has
 * replaced. Returns the violation, if any.
 */
function flawOfRead(read: ClientCall, history: NetworkHistory): string | undefined {
  if (read.method !== 'get' && read.method !== 'read') return undefined
  const result = read.result as { values: string[] } | string | null
  const values = typeof result === 'string' ? [result] : (result?.values ?? [])
  const writes = collectWrites(read.args[0], history)
  const returned = values.flatMap(value => writes.filter(write => write.value === value))
  if (new Set(returned).size < values.length) return 'a value was never written, or is returned twice'

  const isLater = (a: Write, b: Write) =>
    a.startMs > b.startMs + history.clockSkewMs || a.replaces?.includes(b.value) === true
  const confirmed = writes.filter(({ outcome, endMs }) => outcome === 'ok' && endMs < read.startMs)
  const missed = confirmed.find(write => returned[0] === undefined || isLater(write, returned[0]))
  if (missed !== undefined) return `the read misses "${missed.value}", which was confirmed before it began`
  if (read.method === 'get') return undefined

  // Version 1 keeps only the latest value of a key when it writes or repairs. So check conflicts only for writes that began after the last
  // write or repair of version 1.
  const oldMs = Math.max(
    history.lastRanMs(store),
    ...writes.filter(each => each.writer === undefined).map(each => each.startMs)
  )
  for (const write of confirmed.filter(({ startMs }) => startMs > oldMs + history.clockSkewMs)) {
    const mayReplace = (other: Write) =>
      other !== write &&
      !isLater(write, other) &&
      (other.writer === write.writer || (other.seen?.[write.writer ?? ''] ?? 0) >= write.startMs)
    if (writes.some(mayReplace)) continue
    if (!returned.includes(write)) return `"${write.value}" is lost, although no writer had seen it`
    const stale = returned.find(
      each => write.replaces?.includes(each.value) === true || (each.writer === write.writer && isLater(write, each))
    )
    if (stale !== undefined) return `"${stale.value}" is still there, although "${write.value}" has replaced it`
  }
  return undefined
}

/** Checks the final state of a key: its three owners must have the same copy, and no other store may have one. Returns the violation, if any. */
async function validateCopies(
  key: string,
  nodes: readonly RestingNode[],
  history: NetworkHistory
): Promise<string | undefined> {
  const ring = new Ring(nodes.map(({ name }) => name))
  const isCausal = history.lastRanMs(store) < history.lastRanMs(causalStore)
  const copies: Record<string, unknown> = {}
  for (const { name, at } of nodes) {
    const entry = await at(store).fetch(ring.id, key)
    if (entry !== null) copies[name] = isCausal ? await at(causalStore).siblings(ring.id, key) : entry
  }
  const [first] = Object.values(copies)
  const owners = ring.ownersOf(key)
  if (
    first !== undefined &&
    (owners.length !== 3 || !isDeepStrictEqual(copies, Object.fromEntries(owners.map(name => [name, first]))))
  )
    return `three owners (${owners.join(', ')}) should have the same copy of "${key}", but the copies are ${JSON.stringify(copies)}`
  // Read the key once more. The `answers` check above validates this read, and so detects a write that all stores have lost.
  await (isCausal ? nodes[0]?.at(causalStore).read(key) : nodes[0]?.at(store).get(key))
  return undefined
}
