import type { Command } from '../command.js'
import { addDryRunOption, addJsonOption, dataHelp, type JsonOptions, type WriteOptions } from '../options/common.js'
import { dataDirectoryOf } from '../options/data-directory.js'
import { Refused } from '../refused.js'

interface Options extends JsonOptions, WriteOptions {
  readonly data?: string
  readonly yes?: true
}

export function addPeerReset(peer: Command): void {
  const command = peer
    .command('reset')
    .summary('reset a stopped peer to its initial state')
    .description(
      'Use this if a peer has the status "diverged": the peer has committed an upgrade that the network has rejected. Also use it if the state and the journal of a peer contradict each other. At its next start, the peer joins the network like a new one, and its service starts from the initial state. The command deletes nothing: it moves the old state and journal to another folder in the data directory. The peer keeps its identity, trust documents, bundles and audit log. It forgets holds and the rules from "instar policy set". If a rule must apply when the peer joins again, put that rule into config.json.'
    )
    .option('--data <dir>', dataHelp)
    .option('--yes', 'do not ask for confirmation')
    .addHelpText('after', '\nExample:\n  $ instar peer stop --data ./one\n  $ instar peer reset --data ./one')
    .run(async (io, options: Options) => {
      const dataDirectory = dataDirectoryOf(options, io)
      if (options.dryRun === true) {
        io.result(
          { dryRun: true, dataDirectory },
          () => `Would move the state and the journal in ${dataDirectory} to another folder.`
        )
        return
      }
      const question = `The object of this peer will start again with its initial state. Reset the peer in ${dataDirectory}? [y/N] `
      if (options.yes !== true && !/^y(es)?$/i.test((await io.ask(question)).trim()))
        throw new Refused('Nothing was changed.')
      const { resetPeer } = await import('@instar/node')
      const { peer, aside, moved, joinsAsNewcomer } = await resetPeer({ dataDirectory, now: io.now })
      const next = joinsAsNewcomer
        ? 'At its next start, the peer connects to another one and joins the network again'
        : 'The peer knows no other peer. Unless you start it with --bootstrap, it begins at version 1'
      io.result({ peer, aside, moved, joinsAsNewcomer }, () =>
        moved.length === 0
          ? `There was neither a state nor a journal. ${next}.`
          : `Moved the ${moved.join(' and the ')} of ${peer} to ${aside}. ${next}.`
      )
    })
  addJsonOption(addDryRunOption(command))
}
