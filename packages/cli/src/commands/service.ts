import { formatCount, formatDuration, InstarError } from '@instar/formats'
import type { QueuedCallSelector, QueuedCallSummary, TimerSelector } from '@instar/node/control'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import { CheckFailedError } from '../exit-code.js'
import type { CommandOutput, Io } from '../io.js'
import type { PeerCommandOptions } from '../options/global.js'
import { parseCount, parseVersion } from '../options/values.js'
import type { OutputLines } from '../output/lines.js'
import { resolvePeerId } from '../control/resolve-peer.js'
import { addDeadLettersCommand } from './dead-letters.js'

export function addServiceCommands(service: CliCommand): void {
  for (const add of [addTimers, addOutbox, addDeadLettersCommand]) add(service)
}

interface ListOptions extends PeerCommandOptions {
  readonly limit: number
  readonly remove?: true
}

function addTimers(service: CliCommand): void {
  service
    .command('timers')
    .argument('[name]', 'with --remove: the name of one timer')
    .summary('list or remove the timers that the service has set')
    .description(
      'Lists the commands that the object has scheduled with ctx.setTimer, earliest first. A timer with several attempts has a command that keeps failing. To see why, run instar log. Remove a timer if it always fails, or if the peer no longer serves its version. You cannot undo the removal.'
    )
    .option('--limit <count>', 'list at most this many timers', parseCount, 100)
    .option('--remove', 'remove timers without running them')
    .option('--at-version <version>', 'with --remove: all timers of this version', parseVersion)
    .notWith('--remove', ['--limit'])
    .examples('instar service timers', 'instar service timers --remove --at-version 2')
    .run(async (io, named: string | undefined, options: ListOptions & { readonly atVersion?: number }) => {
      if (options.remove === true) {
        const target = toTimerTarget(named, options.atVersion)
        const cleared = await withControlClient(options, io, client => client.clearTimers(target))
        io.result({ cleared }, () => `Removed ${formatCount(cleared, 'timer')}.`)
        if (cleared === 0) throw new CheckFailedError('No such timer is set: instar service timers lists them.')
        return
      }
      if ((named ?? options.atVersion) !== undefined)
        throw new InstarError(
          'BadInput',
          'A name or a version selects timers to remove: add --remove, or leave it out.'
        )
      const timers = await withControlClient(options, io, client => client.timers(options.limit))
      const rows = timers.map(({ name, method, version = 'any', next, everyMs, attempts }) =>
        [name, method, version, next, everyMs === undefined ? '' : formatDuration(everyMs), attempts].map(String)
      )
      io.result({ timers }, () =>
        rows.length === 0
          ? 'No timer is set.'
          : io.table(['NAME', 'COMMAND', 'VERSION', 'NEXT', 'EVERY', 'ATTEMPTS'], rows)
      )
    })
}

function toTimerTarget(name: string | undefined, version: number | undefined): TimerSelector {
  if (name !== undefined && version === undefined) return { name }
  if (name === undefined && version !== undefined) return { version }
  throw new InstarError('BadInput', 'Give either the name of a timer or --at-version.')
}

function addOutbox(service: CliCommand): void {
  service
    .command('outbox')
    .argument('[ids...]', 'with --remove: the ids of calls')
    .summary('list or remove the calls that wait to be sent to other peers')
    .description(
      'Lists the calls that the object has queued with ctx.after, oldest first. Each receiver gets its calls in this order, so a call that keeps failing holds up the later calls to its receiver. Remove a call if it keeps crashing its receiver, or if the receiver will never return. The command that queued the call is not undone. A removed call becomes a dead letter: see instar service dead-letters. If the peer is just sending the call, the removal waits up to 30 seconds for the result.'
    )
    .option('--to <peer>', 'only the calls to this receiver')
    .option('--limit <count>', 'list at most this many calls', parseCount, 100)
    .option('--remove', 'remove calls without sending them')
    .notWith('--remove', ['--limit', '--timeout'])
    .examples('instar service outbox', 'instar service outbox --remove 3f9a1c07b2e4')
    .run(async (io, ids: readonly string[], options: ListOptions & { readonly to?: string }) => {
      const to = options.to === undefined ? undefined : await resolveReceiver(options.to, options, io)
      if (options.remove !== true) {
        if (ids.length > 0)
          throw new InstarError('BadInput', 'Ids select calls to remove: add --remove, or leave them out.')
        const calls = await withControlClient(options, io, client => client.queuedCalls(options.limit, to))
        const none = to === undefined ? 'No call is queued.' : `No call to ${options.to} is queued.`
        io.result({ calls }, () => (calls.length === 0 ? none : formatQueuedCallTable(calls, io)))
        return
      }
      const target = toQueuedCallTarget(ids, to)
      const calls = await withControlClient(options, io, client => client.clearQueuedCalls(target), 'endless')
      io.result({ calls }, () =>
        calls.length === 0
          ? 'Removed nothing.'
          : [`Removed ${formatCount(calls.length, 'call')}:`, formatQueuedCallTable(calls, io)]
      )
      if (calls.length < Math.max(1, new Set(ids).size))
        throw new CheckFailedError(
          'A call that you named is not queued, and may have been delivered: see instar service outbox.'
        )
    })
}

function toQueuedCallTarget(ids: readonly string[], peer: string | undefined): QueuedCallSelector {
  if (ids.length > 0 && peer === undefined) return { ids: [...ids] }
  if (ids.length === 0 && peer !== undefined) return { peer }
  throw new InstarError('BadInput', 'Give either the ids of calls or --to. `instar service outbox` shows both.')
}

function formatQueuedCallTable(calls: readonly QueuedCallSummary[], output: CommandOutput): OutputLines {
  const rows = calls.map(({ id, peer, className, method, version, queued, attempts, lastError = '', mayHaveRun }) =>
    [
      id,
      output.names.formatNameAndId(peer),
      `${className}.${method}`,
      version,
      queued,
      attempts,
      lastError,
      mayHaveRun ? 'unknown' : 'no'
    ].map(String)
  )
  return output.table(['ID', 'TO', 'COMMAND', 'VERSION', 'QUEUED', 'ATTEMPTS', 'LAST ERROR', 'HAS RUN'], rows)
}

/**
 * Resolves the value of `--to` to a receiver of queued calls. The service can queue calls to any string, such as a mistyped id. So if
 * queued calls are addressed to exactly this text, it is returned unchanged. Otherwise it is looked up as a peer's name or id.
 */
function resolveReceiver(text: string, options: PeerCommandOptions, io: Io): Promise<string> {
  return withControlClient(options, io, async client =>
    (await client.queuedCalls(1, text)).length > 0 ? text : resolvePeerId(text, await client.wholeStatus())
  )
}
