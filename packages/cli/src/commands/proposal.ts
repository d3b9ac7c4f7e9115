import { resolve } from 'node:path'
import { discardProposal, type DiscardOptions } from '../authoring/discard-proposal.js'
import { readProposal } from '../authoring/proposal-file.js'
import { publishProposals, type PublishOptions } from '../authoring/publish-proposals.js'
import { scheduleCodeOf } from '../authoring/schedule-code.js'
import { signProposalFile, type SignProposalOptions } from '../authoring/sign-proposal.js'
import { readTrustAfter } from '../authoring/trust-after.js'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import { addDryRunOption, addPeerOptions, type PeerOptions } from '../options/common.js'
import { addKeystoreOptions } from '../options/keystore.js'
import { addAfterOption, addNumberOption, addWaitOption, addYesOption } from '../options/proposal.js'

export function addProposalShow(proposal: Command): void {
  const command = proposal
    .command('show')
    .argument('<proposal>', 'the file of the proposal')
    .summary('show what a proposal changes, and who has signed it')
    .description(
      'Shows what a proposal changes, who has signed it, and which signatures are missing. Use this command to review a proposal before you sign. The command compares the proposal with the documents that your own peer trusts, so a forged file cannot hide a change.'
    )
    .examples('instar proposal show rotation.json')
    .run(async (io, file: string, options: PeerOptions & { readonly after?: readonly string[] }) => {
      const { describeProposal, isComplete } = await import('@instar/signer')
      const path = resolve(io.cwd, file)
      const read = await readProposal(path)
      const trusted = await withPeer(options, io, client => readTrustAfter(client, options.after ?? [], io))
      const words = [...describeProposal(read, trusted), ...(await scheduleCodeOf(read, path))]
      io.result({ kind: read.kind, words, complete: isComplete(read, trusted) }, () => words)
    })
  addPeerOptions(addAfterOption(command))
}

export function addProposalSign(proposal: Command): void {
  const command = proposal
    .command('sign')
    .argument('<proposal>', 'the file of the proposal')
    .summary('review a proposal and sign it')
    .description(
      'Shows what a proposal changes, asks for confirmation, and adds the signatures of your keys. For an upgrade, the command also says whether the code was checked. Before signing, the command rebuilds the proposed document from the trust documents of your own peer, and checks that the result matches the proposal. The keystore remembers each document that you sign, and refuses to sign a different document with the same number.'
    )
    .requiredOption('--keys <dir>', 'the keystore with your key')
    .option('--irreversible', 'do not ask before signing an upgrade that cannot be rolled back')
    .option('--rebase', 'update an outdated proposal to the newest trust documents; all signers must sign again')
    .examples(
      'instar proposal sign upgrade/proposal.json --keys ./keys',
      'instar proposal sign targets.json --after rotation.json --keys ./keys'
    )
    .run(async (io, file: string, options: SignProposalOptions) => signProposalFile(file, options, io))
  addPeerOptions(addDryRunOption(addNumberOption(addAfterOption(addYesOption(command)))))
}

export function addProposalDiscard(proposal: Command): void {
  const command = proposal
    .command('discard')
    .argument('<proposal>', 'the file of the old proposal or of its replacement; the command frees its version number')
    .summary('discard a signed upgrade that is not published')
    .description(
      'Use this if you find a fault after you have signed an upgrade. Your keystore then lets you sign another upgrade with the same version number. The command says whose signatures are already on the old proposal. Signatures cannot be taken back: if the old proposal has enough signatures, anyone who has the file can still publish it. If both upgrades are published, the version is forked, and no peer upgrades to it until the holders of the root keys choose one.'
    )
    .requiredOption('--keys <dir>', 'the keystore with your key')
    .option('-y, --yes', 'do not ask for confirmation')
    .examples('instar proposal discard upgrade/proposal.json --keys ./keys')
    .run(async (io, file: string, options: DiscardOptions) => discardProposal(file, options, io))
  addPeerOptions(addDryRunOption(command))
}

export function addProposalPublish(proposal: Command): void {
  const command = proposal
    .command('publish')
    .argument('<proposals...>', 'proposal files with enough signatures, in the order in which they must be applied')
    .summary('publish signed proposals')
    .description(
      'Publishes proposals that have enough signatures. You can publish through any peer, without a key. For an upgrade, the command uploads the code and then shows how the peers learn of the new version. You can publish several proposals together, such as a key rotation and the documents signed with the new keys. Publishing also needs a new snapshot and timestamp. The command signs these two documents with the keys in --keys, or waits until a peer with online keys has signed them. It is safe to run the command again.'
    )
    .option('--keys <dir>', 'a keystore with the snapshot key and the timestamp key, if you have them')
    .option('--irreversible', 'do not ask before publishing an upgrade that cannot be rolled back')
    .option('--bundles <dir>', 'for an upgrade: the folder with its code (default: bundles/ beside the proposal)')
    .examples(
      'instar proposal publish upgrade/proposal.json --keys ./keys',
      'instar proposal publish halt.json',
      'instar proposal publish rotation.json targets.json --wait 1m'
    )
    .run(async (io, files: readonly string[], options: PublishOptions) => {
      const paths = files.map(file => resolve(io.cwd, file))
      const ready = await Promise.all(paths.map(async path => ({ path, proposal: await readProposal(path) })))
      await publishProposals(ready, options, io)
    })
  addPeerOptions(
    addDryRunOption(
      addKeystoreOptions(addWaitOption(command, 'until the change is complete and has reached other peers'))
    ),
    '1m'
  )
}
