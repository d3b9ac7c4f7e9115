import { InstarError } from '@instar/core'
import type { Garbage, GarbageReport } from '@instar/node/control'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import { addDryRunOption, addPeerOptions, type PeerOptions, type WriteOptions } from '../options/common.js'
import type { Lines } from '../output/lines.js'
import { toSizeWords } from '../output/size-words.js'

interface Options extends PeerOptions, WriteOptions {}

export function addGc(program: Command): void {
  const command = program
    .command('gc')
    .description(
      'Frees disk space immediately, and lists what is kept and why. A running peer also cleans up by itself every ten minutes, but that automatic cleanup deletes only data that has been unused for a day. The command deletes three things: code that no upgrade or rollback needs, old states that exceed the limits of the policy rule "old-states", and files left by killed processes. The command keeps files from the last hour, because they may belong to an upgrade that is being published. To delete more old states, first lower the limits with instar policy set old-states.'
    )
    .examples('instar gc --dry-run --data ./one', 'instar gc --json | jq "[.removed[].bytes] | add"')
    .run(async (io, options: Options) => {
      const dryRun = options.dryRun === true
      // The command has no timeout, because deleting can take long on a slow disk. Ctrl-C ends the command, but the peer continues to
      // delete.
      const report = await withPeer(options, io, client => client.collectGarbage({ dryRun }), 'endless')
      io.result(report, () => garbageText(report))
      const { length } = report.failed
      if (length > 0)
        throw new InstarError(
          'DataDirectoryDamaged',
          `${length === 1 ? 'One unused item' : `${length} unused items`} could not be deleted. The peer retries at its next cleanup.`
        )
    })
  addPeerOptions(addDryRunOption(command))
}

function garbageText({ dryRun, removed, later, kept, failed }: GarbageReport): Lines {
  const total = toSizeWords(removed.reduce((sum, each) => sum + each.bytes, 0))
  const isNothing = removed.length === 0 && failed.length === 0
  return [
    ...(isNothing ? ['There is nothing to delete.'] : []),
    ...part(dryRun ? `Would delete ${total}:` : `Deleted ${total}:`, removed),
    ...part('Could not be deleted:', failed),
    ...part('Unused, but too new to delete:', later, each => `; can be deleted from ${each.from}`),
    ...part('Kept:', kept)
  ]
}

function part<Of extends Garbage>(title: string, all: readonly Of[], end: (each: Of) => string = () => ''): string[] {
  if (all.length === 0) return []
  return [title, ...all.map(each => `  ${nameOf(each)}, ${toSizeWords(each.bytes)}: ${each.because}${end(each)}`)]
}

function nameOf({ kind, name }: Garbage): string {
  if (kind === 'bundle' && /^[0-9a-f]{64}$/.test(name)) return `bundle ${name.slice(0, 12)}…`
  return kind === 'state' && name.startsWith('version') ? `state of ${name}` : name
}
