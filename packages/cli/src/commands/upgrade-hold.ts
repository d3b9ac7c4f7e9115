import type { HoldTarget } from '@instar/node/control'
import { InvalidArgumentError } from 'commander'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import { addDryRunOption, addPeerOptions, type PeerOptions, type WriteOptions } from '../options/common.js'
import { parseVersion } from '../options/numbers.js'

/** Adds the commands `upgrade hold` and `upgrade resume`. With them, an operator stops the upgrades of one peer and allows them again. */
export function addUpgradeHold(upgrade: Command): void {
  addOne(upgrade, {
    name: 'hold',
    summary: 'prevent upgrades at this peer',
    description:
      'Prevents the local peer from upgrading until you run instar upgrade resume. You can hold one version or all versions. The hold applies even after the deadline of the upgrade, and survives restarts. The peer continues to run and to serve calls.',
    done: what => `${what} is held`
  })
  addOne(upgrade, {
    name: 'resume',
    summary: 'allow upgrades at this peer again',
    description:
      'Undoes instar upgrade hold, and retries a version that failed or was rolled back at the local peer. Without a version, the command also restarts a service that stays down after too many crashes. If two copies of a peer are running, choose the copy that should continue, and run the command there without a version. Only that copy then accepts calls that change the state.',
    done: what => `${what} is allowed`
  })
}

interface Words {
  readonly name: 'hold' | 'resume'
  readonly summary: string
  readonly description: string
  readonly done: (what: string) => string
}

function addOne(upgrade: Command, words: Words): void {
  const command = upgrade
    .command(words.name)
    .argument('[version]', 'a version, or all', parseTarget, 'all')
    .summary(words.summary)
    .description(words.description)
    .examples(`instar upgrade ${words.name}`, `instar upgrade ${words.name} 2 --data ./one`)
    .run(async (io, target: HoldTarget, options: PeerOptions & WriteOptions) => {
      const isDry = options.dryRun === true
      const warnings = await withPeer(options, io, async client => {
        const status = await client.status()
        if (!isDry) await client[words.name](target)
        return words.name === 'resume' ? status.warnings : undefined
      })
      const what = target === 'all' ? 'Every version' : `v${target}`
      io.result({ [words.name]: target, dryRun: isDry, warnings }, () => [
        isDry ? `Dry run: ${words.done(what)}.` : `${words.done(what)}.`,
        ...(warnings ?? []).map(each => `Warning: ${each}`)
      ])
    })
  addPeerOptions(addDryRunOption(command))
}

function parseTarget(text: string): HoldTarget {
  if (text === 'all') return 'all'
  try {
    return parseVersion(text)
  } catch {
    // Replace the error of `parseVersion`, because it does not mention that `all` is allowed here too.
    throw new InvalidArgumentError('Give a version (a positive whole number) or all.')
  }
}
