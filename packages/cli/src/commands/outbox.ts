import { InstarError } from '@instar/core'
import type { QueuedCallTarget, ShownQueuedCall } from '@instar/node/control'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import type { Output } from '../io.js'
import { addPeerOptions, type PeerOptions } from '../options/common.js'
import { parseCount } from '../options/numbers.js'
import type { Lines } from '../output/lines.js'

type OutboxOptions = PeerOptions & { readonly to?: string }

export function addOutboxList(outbox: Command): void {
  const command = outbox
    .command('list')
    .summary('list the calls that wait to be sent to other peers')
    .description(
      'Lists the calls that the object has queued with ctx.after, oldest first. Each receiver gets its calls in this order, so a call that keeps failing holds up the later calls to its receiver.'
    )
    .option('--to <peer>', 'list only the calls to this receiver')
    .option('--limit <count>', 'list at most this many calls', parseCount, 100)
    .examples('instar outbox list --data ./one')
    .run(async (io, options: OutboxOptions & { readonly limit: number }) => {
      const calls = await withPeer(options, io, client => client.queuedCalls(options.limit, options.to))
      const none = options.to === undefined ? 'No call is queued.' : `No call to ${options.to} is queued.`
      io.result({ calls }, () => (calls.length === 0 ? none : tableOf(calls, io)))
    })
  addPeerOptions(command)
}

export function addOutboxClear(outbox: Command): void {
  const command = outbox
    .command('clear')
    .argument('[ids...]', 'the ids of calls, as shown by instar outbox list')
    .summary('remove queued calls without sending them')
    .description(
      'Removes the given calls, or all calls to one receiver. The commands that queued the calls are not undone, and you cannot undo the removal. Use this if a call keeps crashing its receiver, or if the receiver will never return. If the peer is just sending a call, the removal waits up to 30 seconds for the result.'
    )
    .option('--to <peer>', 'remove all calls to this receiver')
    .examples('instar outbox clear 3f9a1c07b2e4 --data ./one')
    .run(async (io, ids: readonly string[], options: OutboxOptions) => {
      const target = targetOf(ids, options.to)
      const calls = await withPeer(options, io, client => client.clearQueuedCalls(target), 'endless')
      io.result({ calls }, () =>
        calls.length === 0
          ? 'Removed nothing: no such call is queued. The call may have been delivered meanwhile.'
          : [`Removed ${calls.length} ${calls.length === 1 ? 'call' : 'calls'}:`, tableOf(calls, io)]
      )
    })
  addPeerOptions(command)
}

function targetOf(ids: readonly string[], peer: string | undefined): QueuedCallTarget {
  if (ids.length > 0 && peer === undefined) return { ids: [...ids] }
  if (ids.length === 0 && peer !== undefined) return { peer }
  throw new InstarError('BadInput', 'Give either the ids of calls or --to. `instar outbox list` shows both.')
}

function tableOf(calls: readonly ShownQueuedCall[], output: Output): Lines {
  const rows = calls.map(({ id, peer, className, method, version, queued, attempts, lastError = '', mayHaveRun }) =>
    [id, peer, `${className}.${method}`, version, queued, attempts, lastError, mayHaveRun ? 'unknown' : 'no'].map(
      String
    )
  )
  return output.table(['ID', 'TO', 'COMMAND', 'VERSION', 'QUEUED', 'ATTEMPTS', 'LAST ERROR', 'HAS RUN'], rows)
}
