import { defined, toIsoTime } from '@instar/core'
import type { RestoreOffer } from '@instar/node'
import type { Command } from '../command.js'
import { addDryRunOption, addJsonOption, dataHelp, type JsonOptions, type WriteOptions } from '../options/common.js'
import { dataDirectoryOf } from '../options/data-directory.js'
import { Refused } from '../refused.js'

interface Options extends JsonOptions, WriteOptions {
  readonly data?: string
  readonly yes?: true
}

export function addPeerRestore(peer: Command): void {
  const command = peer
    .command('restore')
    .summary('restore the state that a peer had before an upgrade')
    .description(
      'Use this as a last resort if an upgrade has damaged the state of a stopped peer. The peer keeps its old state for a while after an upgrade (see the policy rule "old-states"). This command restores that old state. All changes made since the upgrade are LOST. The command shows the time of the old state and asks for confirmation. The command also keeps the current state, so that you can undo the restore. The peer then runs the old version and does not upgrade until you run instar upgrade resume.'
    )
    .argument('[version]', 'the version to restore (if omitted, the command only lists the available states)')
    .option('--data <dir>', dataHelp)
    .option('--yes', 'do not ask for confirmation')
    .addHelpText('after', '\nExample:\n  $ instar peer stop --data ./one\n  $ instar peer restore 1 --data ./one')
    .run(async (io, text: string | undefined, options: Options) => {
      const dataDirectory = dataDirectoryOf(options, io)
      const version = text === undefined ? undefined : Number(text)
      if (version !== undefined && (!Number.isSafeInteger(version) || version < 1))
        throw new Refused(`${text} is not a version.`)
      const { restorePeer } = await import('@instar/node')
      const confirm = async (offer: RestoreOffer): Promise<boolean> => {
        const question = `${lossOf(offer)} Restore the state of version ${offer.version}? [y/N] `
        return options.yes === true || /^y(es)?$/i.test((await io.ask(question)).trim())
      }
      const isOnlyLook = version === undefined || options.dryRun === true
      const { offer, done } = await restorePeer({
        dataDirectory,
        version,
        now: io.now,
        ...defined({ confirm: isOnlyLook ? undefined : confirm })
      })
      if (isOnlyLook) {
        io.result({ ...offer, restored: false }, () => [
          `${offer.peer} runs version ${offer.running}. Available states:`,
          ...offer.states.map(each => `  version ${each.version}, from ${toIsoTime(each.sinceMs)}`),
          `To restore version ${offer.version}: instar peer restore ${offer.version}. ${lossOf(offer)}`
        ])
        return
      }
      if (!done) throw new Refused('Nothing was changed.')
      io.result(
        { ...offer, restored: true },
        () =>
          `Restored the state of version ${offer.version} from ${toIsoTime(offer.sinceMs)} at ${offer.peer}. The peer will run version ${offer.version} and will not upgrade until you run instar upgrade resume. To undo the restore: instar peer restore ${offer.running}.`
      )
    })
  addJsonOption(addDryRunOption(command))
}

function lossOf({ running, version, sinceMs }: RestoreOffer): string {
  const back = running > version ? ` The peer goes from version ${running} back to ${version}.` : ''
  return `All calls that this peer has answered since ${toIsoTime(sinceMs)} will be LOST.${back} Calls that it has sent to other peers are not undone, and may be sent again. Peers that have retired version ${version} will refuse its calls.`
}
