import { durationWords, InstarError } from '@instar/core'
import type { TimerTarget } from '@instar/node/control'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import { addPeerOptions, type PeerOptions } from '../options/common.js'
import { parseCount, parseVersion } from '../options/numbers.js'

export function addTimerList(timer: Command): void {
  const command = timer
    .command('list')
    .summary('list the next timers of the object')
    .description(
      'Lists the commands that the object has scheduled with ctx.setTimer, earliest first. A timer with several attempts has a command that keeps failing. To see why, run instar log.'
    )
    .option('--limit <count>', 'list at most this many timers', parseCount, 100)
    .examples('instar timer list --data ./one')
    .run(async (io, options: PeerOptions & { readonly limit: number }) => {
      const timers = await withPeer(options, io, client => client.timers(options.limit))
      const rows = timers.map(({ name, method, version = 'any', next, everyMs, attempts }) =>
        [name, method, version, next, everyMs === undefined ? '' : durationWords(everyMs), attempts].map(String)
      )
      io.result({ timers }, () =>
        rows.length === 0
          ? 'No timer is set.'
          : io.table(['NAME', 'COMMAND', 'VERSION', 'NEXT', 'EVERY', 'ATTEMPTS'], rows)
      )
    })
  addPeerOptions(command)
}

export function addTimerClear(timer: Command): void {
  const command = timer
    .command('clear')
    .argument('[name]', 'the name of one timer')
    .summary('remove timers without running them')
    .description(
      'Removes one timer, or all timers of a version. The commands of removed timers never run. You cannot undo the removal. Use this if a timer always fails, or if the peer no longer serves the version that set the timer.'
    )
    .option('--at-version <version>', 'remove all timers of this version, as shown by instar timer list', parseVersion)
    .examples('instar timer clear --at-version 2 --data ./one')
    .run(async (io, name: string | undefined, options: PeerOptions & { readonly atVersion?: number }) => {
      const target = targetOf(name, options.atVersion)
      const cleared = await withPeer(options, io, client => client.clearTimers(target))
      io.result({ cleared }, () => `Removed ${cleared} ${cleared === 1 ? 'timer' : 'timers'}.`)
    })
  addPeerOptions(command)
}

function targetOf(name: string | undefined, version: number | undefined): TimerTarget {
  if (name !== undefined && version === undefined) return { name }
  if (name === undefined && version !== undefined) return { version }
  throw new InstarError('BadInput', 'Give either the name of a timer or --at-version.')
}
