import { dirname, resolve } from 'node:path'
import { InstarError } from '@instar/formats'
import type { UpgradePlan } from '@instar/planner'
import type { UpgradeChange } from '@instar/signer/internal'
import { describeFailedChecks } from '../authoring/check-record.js'
import { computeProgramFileChangesFromProposal, formatProgramFileChanges } from '../authoring/file-changes.js'
import { formatUpgradePlan, planUpgrade } from '../authoring/plan-upgrade.js'
import { formatProposalRisks } from '../authoring/release-plan.js'
import { formatSchedulingFunctionCode, readSchedulingFunctions } from '../authoring/schedule-code.js'
import { verifyVersionAgainstSources } from '../authoring/verify-bundles.js'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import type { Io } from '../io.js'
import { addDryRunOption, type PeerCommandOptions } from '../options/global.js'
import { addKeystoreOptions } from '../options/keystore.js'
import {
  addAfterProposalOption,
  addDocumentNumberOption,
  addSigningOptions,
  addWaitOption
} from '../options/proposal.js'
import {
  deliverCertificates,
  isCertificateFileOrFolder,
  readCertificateFiles,
  signCertificateFiles
} from '../signing/certificates.js'
import { publishProposals, type PublishProposalOptions, type SignedProposalFile } from '../signing/publish-proposals.js'
import { addTicketOption, runWithLocalOrVisitorPeer, type TicketOptions } from '../signing/visitor-peer.js'
import {
  discardProposal,
  type DiscardOptions,
  signProposalFile,
  type SignProposalOptions
} from '../signing/sign-proposal.js'
import { fetchTrustAllowingNoVersions, predictTrustAfterProposals, readProposal } from '../trust/fetch-trust.js'

export function addProposalCommands(proposal: CliCommand): void {
  for (const add of [addProposalShow, addProposalSign, addProposalDiscard, addProposalPublish]) add(proposal)
}

function addProposalShow(proposal: CliCommand): void {
  const command = proposal
    .command('show')
    .argument('<proposal>', 'a proposal or certificates; with sources, also the number of a published version')
    .argument(
      '[sources...]',
      "the modules of its classes, then its scheduling functions; for a program, your own build's folder for each platform"
    )
    .summary('show what a proposal changes, or compare its code with the source')
    .description(
      'Shows what a proposal changes, who has signed it, and which signatures are missing. The command compares the proposal with the documents that your own peer trusts, so a forged file cannot hide a change. For an upgrade, it also shows the plan: what each peer would do, what would delay it, and what a rollback loses.\n\nWith sources, the command instead builds them again and compares the result with the proposed code. If they differ, it exits with 1. It never runs the code, and needs no peer for a proposal file.'
    )
    .examples(
      'instar proposal show upgrade/proposal.json',
      'instar proposal show upgrade/proposal.json ./color-set.ts ./europe-first.ts',
      'instar proposal show 3 ./gitea-1.25.5'
    )
    .run((io, file: string, sources: readonly string[], options: ShowOptions) => {
      if (sources.length === 0 && !/^v?\d+$/.test(file)) return showProposal(file, options, io)
      command.refuseOptions(['--after'], 'on a comparison with sources')
      return verifyVersionAgainstSources(file, sources, options, io)
    })
  addAfterProposalOption(command)
}

function addProposalSign(proposal: CliCommand): void {
  const command = proposal
    .command('sign')
    .argument('<proposal>', 'the file of the proposal, or certificates from instar member admit --out')
    .summary('review a proposal and sign it')
    .description(
      'Shows what a proposal changes, asks for confirmation, and adds the signatures of your keys. For an upgrade, the command also says whether the code was checked. Before signing, the command rebuilds the proposed document from the trust documents of your own peer, and checks that the result matches the proposal. The keystore remembers each document that you sign, and refuses to sign a different document with the same number. The command exits with 5 while the proposal needs more signatures.'
    )
    .keysOption('the keystore with your key')
    .option('--irreversible', 'do not ask before signing an upgrade that cannot be rolled back')
    .option('--rebase', 'update an outdated proposal to the newest trust documents; all signers must sign again')
    .onlyWith('--rebase', ['--number'])
    .examples(
      'instar proposal sign upgrade/proposal.json --keys ./keys',
      'instar proposal sign targets.json --after rotation.json --keys ./keys'
    )
    .run(async (io, file: string, options: SignProposalOptions) => {
      if (!(await isCertificateFileOrFolder(file, io))) return signProposalFile(file, options, io)
      command.refuseOptions(['--rebase'], 'on certificates')
      return signCertificateFiles(file, options, io)
    })
  addDryRunOption(addDocumentNumberOption(addAfterProposalOption(addSigningOptions(command))))
}

function addProposalDiscard(proposal: CliCommand): void {
  const command = proposal
    .command('discard')
    .argument('<proposal>', 'the file of the old proposal or of its replacement; the command frees its version number')
    .summary('discard a signed upgrade that is not published')
    .description(
      'Use this if you find a fault after you have signed an upgrade. Your keystore then lets you sign another upgrade with the same version number. The command says whose signatures are already on the old proposal. Signatures cannot be taken back: if the old proposal has enough signatures, anyone who has the file can still publish it. If both upgrades are published, the version is forked, and no peer upgrades to it until the holders of the root keys choose one.'
    )
    .keysOption('the keystore with your key')
    .yesOption()
    .examples('instar proposal discard upgrade/proposal.json --keys ./keys')
    .run(async (io, file: string, options: DiscardOptions) => discardProposal(file, options, io))
  addDryRunOption(command)
}

function addProposalPublish(proposal: CliCommand): void {
  const command = proposal
    .command('publish')
    .argument(
      '<proposals...>',
      'proposal files with enough signatures, in the order in which they must be applied; or certificates, which the local peer delivers'
    )
    .summary('publish signed proposals')
    .description(
      'Publishes proposals that have enough signatures. You can publish through any peer, without a key. For an upgrade, the command uploads the code and then shows how many peers have received the new version. You can publish several proposals together, such as a key rotation and the documents signed with the new keys. Publishing also needs a new snapshot and timestamp. The command signs these two documents with the keys in --keys, or waits until a peer with online keys has signed them. It is safe to run the command again.'
    )
    .keysOption('a keystore with the snapshot key and the timestamp key, if you have them')
    .option('--irreversible', 'do not ask before publishing an upgrade that cannot be rolled back')
    .examples(
      'instar proposal publish upgrade/proposal.json --keys ./keys',
      'instar proposal publish halt.json',
      'instar proposal publish rotation.json targets.json --wait 1m'
    )
    .run(async (io, files: readonly string[], given: PublishProposalOptions & TicketOptions) => {
      if (given.ticket !== undefined && given.wait === 0)
        throw new InstarError(
          'BadInput',
          'With --ticket, the command must wait until a member has the change: leave out --wait 0s.'
        )
      const ready: SignedProposalFile[] = []
      const certificates: string[] = []
      for (const file of files) {
        const path = resolve(io.cwd, file)
        if (await isCertificateFileOrFolder(file, io)) certificates.push(file)
        else ready.push({ path, proposal: await readProposal(path) })
      }
      const publish = async (options: PublishProposalOptions): Promise<void> => {
        if (ready.length > 0) await publishProposals(ready, options, io)
        if (options.wait === 0 && options.dryRun !== true && ready.some(each => each.proposal.kind === 'upgrade'))
          io.line('Note: no other member may have the code yet. Keep this peer running.')
        // Deliver the certificates after the proposals, because one of the proposals may add the key that has signed the certificates.
        for (const path of certificates) await deliverCertificates(path, options, io)
      }
      await (given.ticket === undefined ? publish(given) : runWithLocalOrVisitorPeer(given, io, publish))
    })
    .option('--late', 'publish an upgrade even if the time of its schedule at: or bigFlip: has passed')
    .timeout('1m')
  addDryRunOption(
    addKeystoreOptions(
      addWaitOption(addTicketOption(command), 'until the change is complete and has reached other peers')
    )
  )
}

type ShowOptions = PeerCommandOptions & { readonly after?: readonly string[] }

async function showProposal(file: string, options: ShowOptions, io: Io): Promise<void> {
  const { describeProposal, hasEnoughSignatures } = await import('@instar/signer/internal')
  const path = resolve(io.cwd, file)
  const read = (await isCertificateFileOrFolder(file, io)) ? undefined : await readProposal(path)
  const trusted = await withControlClient(options, io, client =>
    predictTrustAfterProposals(client, options.after ?? [], io)
  )
  if (read === undefined) {
    const words = (await readCertificateFiles(file, trusted.network, io)).map(each => each.words)
    io.result({ kind: 'certificate', words }, () => words)
    return
  }
  const words = [...describeProposal(read, trusted), ...(await formatSchedulingFunctionCode(read, path))]
  const plan = read.kind === 'upgrade' ? await maybePlanUpgrade(read.change, path, options, io) : undefined
  const files = await computeProgramFileChangesFromProposal(read, path, options, io)
  const hints = read.kind === 'upgrade' ? await describeFailedChecks(read.change.descriptor, dirname(path), io.cwd) : []
  io.result({ kind: read.kind, words, files, complete: hasEnoughSignatures(read, trusted), plan, hints }, () => [
    words,
    formatProgramFileChanges(files, io),
    formatProposalRisks(read, io, plan),
    plan === undefined ? [] : ['', formatUpgradePlan(plan, io)],
    hints.map(hint => io.style('yellow', `Warning: ${hint}`))
  ])
}

/**
 * Returns the plan of a proposed upgrade. If the proposal is outdated, prints a warning and returns undefined instead of throwing, because
 * signers must still be able to read the proposal.
 */
async function maybePlanUpgrade(
  change: UpgradeChange,
  path: string,
  options: PeerCommandOptions,
  io: Io
): Promise<UpgradePlan | undefined> {
  const [{ upgrades, trusted }, status] = await withControlClient(options, io, client =>
    Promise.all([fetchTrustAllowingNoVersions(client, io.now()), client.wholeStatus()])
  )
  const known = upgrades.map(each => each.descriptor)
  const codeOf = await readSchedulingFunctions(change.descriptor, path)
  try {
    return await planUpgrade(change, { known, trusted: trusted.state, status, nowMs: io.now(), codeOf })
  } catch (thrown) {
    if (!(thrown instanceof InstarError) || thrown.code !== 'ProposalOutdated') throw thrown
    io.err(`Warning: ${thrown.message}`)
    return undefined
  }
}
