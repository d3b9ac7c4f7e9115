import { InstarError } from '@instar/core'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import { addDryRunOption, addPeerOptions, type PeerOptions, type WriteOptions } from '../options/common.js'
import { parseVersion } from '../options/numbers.js'
import type { Io } from '../io.js'
import { Refused } from '../refused.js'

type Options = PeerOptions & WriteOptions & { readonly yes?: true }

export function addUpgradeBack(upgrade: Command): void {
  const command = upgrade
    .command('back')
    .argument('<version>', 'the version that is on trial', parseVersion)
    .summary('end a trial and roll back to the previous version')
    .description(
      'Use this if a new version misbehaves during its trial at the local peer. The peer then runs the previous version again. A rollback can lose changes that were made during the trial, and it deletes data that only the new version can store. If so, the command says what is affected and asks first. The peer does not retry the version until you run instar upgrade resume. To take back a committed version, the authors run instar revert.'
    )
    .option('-y, --yes', 'do not ask before a rollback that loses writes')
    .addHelpText('after', '\nExamples:\n  $ instar upgrade back 2 --data ./one')
    .run(async (io, version: number, options: Options) => {
      await confirmLoss(version, options, io)
      const isDry = options.dryRun === true
      await withPeer(options, io, async client => (isDry ? client.status() : client.rollBack(version)))
      io.result(
        { back: version, dryRun: isDry },
        () => `This peer ${isDry ? 'would go' : 'goes'} back from v${version}.`
      )
    })
  addPeerOptions(addDryRunOption(command))
}

/** Shows what the rollback would lose at this peer, and asks. @throws Refused if the user declines, InstarError BadInput without a terminal */
async function confirmLoss(version: number, options: Options, io: Io): Promise<void> {
  const { versions } = await withPeer(options, io, client => client.why())
  const trial = versions.find(each => each.version === version && each.phase === 'trial')
  if (trial?.backLosesWrites !== true) return
  const words = `The rollback from version ${version} does not keep all writes (${trial.back})`
  if (options.yes === true || options.dryRun === true) {
    io.line(`${words}.`)
    return
  }
  if (!io.canAsk)
    throw new InstarError('BadInput', `${words}, and there is no terminal to ask for confirmation: add --yes.`)
  if (!/^\s*y(es)?\s*$/i.test(await io.ask(`${words}. Roll back? [y/N] `)))
    throw new Refused('Nothing was rolled back.')
}
