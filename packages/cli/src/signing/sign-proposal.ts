import { existsSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import {
  appendVersion,
  type Descriptor,
  descriptorHash,
  formatCount,
  InstarError,
  omitUndefined
} from '@instar/formats'
import { assertReleaseNotBlocked } from '@instar/planner'
import type {
  DiscardedProposal,
  Keystore,
  LedgerEntry,
  Proposal,
  Signer,
  SigningLedger,
  TrustState
} from '@instar/signer/internal'
import { describeUpgradeCheckResults } from '../authoring/check-record.js'
import { computeProgramFileChangesFromProposal, formatProgramFileChanges } from '../authoring/file-changes.js'
import { formatProposalRisks } from '../authoring/release-plan.js'
import { formatSchedulingFunctionCode } from '../authoring/schedule-code.js'
import { listBundlesToUpload, verifyBundleWithExpectedId } from '../authoring/upload-bundles.js'
import { withControlClient } from '../control/connect.js'
import { SignaturesNeededError } from '../exit-code.js'
import type { Io } from '../io.js'
import {
  confirm,
  confirmIfIrreversible,
  type ConfirmOptions,
  confirmSigning,
  type IrreversibleUpgradeOptions
} from '../options/confirm.js'
import type { DryRunOptions, PeerCommandOptions } from '../options/global.js'
import type { SigningOptions } from '../options/proposal.js'
import { findSignersByKeyId, openKeystore } from '../trust/keystore.js'
import { fetchTrustAllowingNoVersions, readProposal, writeProposal } from '../trust/fetch-trust.js'
import { describeMissedStartTimes, fetchNewestTrustState } from './publish-proposals.js'

export interface SignProposalOptions extends DryRunOptions, SigningOptions, IrreversibleUpgradeOptions {
  readonly rebase?: true
  readonly after?: readonly string[]
  /** The revision number of the trust document in the rebased proposal. Valid only together with `rebase`. */
  readonly number?: number
}

/** Shows a proposal, asks for confirmation, and adds the signatures of all suitable keys in the keystore to the file. */
export async function signProposalFile(file: string, options: SignProposalOptions, io: Io): Promise<void> {
  const { describeProposal, hasEnoughSignatures, rebaseProposal } = await import('@instar/signer/internal')
  const path = resolve(io.cwd, file)
  const read = await readProposal(path)
  const keystore = await openKeystore(options, io)
  // Fetch the newest documents first, because a newer document at another peer would make this proposal outdated.
  const trusted = await fetchNewestTrustState(options, io)
  const { number } = options
  const init = { trusted, nowMs: io.now(), ...omitUndefined({ number }) }
  const proposal = options.rebase === true ? rebaseProposal(read, init) : read
  const signers = await findAvailableSigners(proposal, trusted, keystore)
  if (signers.length === 0)
    throw new InstarError(
      'KeyNotAuthorized',
      `${options.keys} contains no key that may sign this proposal (${proposal.kind}).`
    )
  if (proposal.kind === 'upgrade') await assertUpgradeInstallable(proposal.change.descriptor, path, options, io)
  const words = [...describeProposal(proposal, trusted), ...(await formatSchedulingFunctionCode(proposal, path))]
  const files = await computeProgramFileChangesFromProposal(proposal, path, options, io)
  io.line([words, formatProgramFileChanges(files, io), formatProposalRisks(proposal, io)])
  io.line()
  const checks =
    proposal.kind === 'upgrade'
      ? await describeUpgradeCheckResults(proposal.change.descriptor, dirname(path), io.cwd)
      : []
  for (const missed of describeMissedStartTimes(proposal, io.now())) io.line(io.style('yellow', `Warning: ${missed}.`))
  for (const { text, isWarning } of checks) io.line(isWarning ? io.style('yellow', `Warning: ${text}`) : text)
  if (proposal.kind === 'upgrade')
    io.line([`To compare its code with the source that you reviewed: instar proposal show ${file} <modules...>`, ''])
  if (options.dryRun === true) {
    io.result(
      { dryRun: true, words, files, checks },
      () => `Would sign the proposal with ${formatCount(signers.length, 'key')} of ${options.keys}.`
    )
    return
  }
  const isConfirmed =
    proposal.kind === 'upgrade' && (await confirmIfIrreversible(proposal.change.descriptor, options, io, 'sign'))
  if (!isConfirmed) await confirmSigning(options, io)
  const signed = await signProposalWithKeystore(proposal, trusted, keystore, io)
  await writeProposal(path, signed)
  const publish = ['instar proposal publish', ...(options.after ?? []), file, '--keys', options.keys].join(' ')
  const complete = hasEnoughSignatures(signed, trusted)
  const record = { kind: signed.kind, signatures: signed.signatures.length, complete, checks }
  io.result(signed.kind === 'upgrade' ? { version: signed.change.descriptor.version, ...record } : record, () =>
    complete
      ? ['Signed. The proposal has enough signatures. To publish it:', `  ${publish}`]
      : `Signed. Send ${file} to the next signer.`
  )
  await assertFullySigned(signed, trusted)
}

/** Throws if a proposal does not have enough signatures to be published yet. @throws SignaturesNeededError */
export async function assertFullySigned(proposal: Proposal, trusted: TrustState): Promise<void> {
  if ((await import('@instar/signer/internal')).hasEnoughSignatures(proposal, trusted)) return
  throw new SignaturesNeededError(
    `The change is not in force yet, because it needs ${await describeMissingSignatures(proposal, trusted)}.`
  )
}

/**
 * Checks that no known problem, such as a halt, keeps peers from installing the upgrade. Also verifies the bundles in the proposal's
 * folder. A missing bundle folder is not an error, because a signer may receive only the proposal file.
 */
async function assertUpgradeInstallable(
  descriptor: Descriptor,
  path: string,
  options: SignProposalOptions,
  io: Io
): Promise<void> {
  const [{ log }, status] = await withControlClient(options, io, client =>
    Promise.all([fetchTrustAllowingNoVersions(client, io.now()), client.wholeStatus()])
  )
  // Check for blockers only if the descriptor directly follows the newest version. The signing step refuses any other descriptor anyway.
  if (descriptor.version === log.length + 1 && descriptor.previous === log.at(-1)?.chainId)
    assertReleaseNotBlocked(appendVersion(log, descriptor), status)
  const folder = join(dirname(path), 'bundles')
  if (!existsSync(folder)) return
  for (const id of listBundlesToUpload(descriptor, log, folder)) await verifyBundleWithExpectedId(id, join(folder, id))
}

/** Describes how many signatures a proposal still needs, and which keys can give them. */
export async function describeMissingSignatures(proposal: Proposal, trusted: TrustState): Promise<string> {
  const { listProposalQuorums } = await import('@instar/signer/internal')
  return listProposalQuorums(proposal, trusted)
    .filter(({ signed, threshold }) => signed.length < threshold)
    .map(({ keyIds, signed, threshold }) => {
      const others = keyIds.filter(id => !signed.some(each => each.keyId === id)).map(id => id.slice(0, 8))
      return `${formatCount(threshold - signed.length, 'more signature')} from the holders of the keys ${others.join(', ')}`
    })
    .join(', and ')
}

/** Returns the signers of a keystore that may sign this proposal. */
export async function findAvailableSigners(
  proposal: Proposal,
  trusted: TrustState,
  keystore: Keystore
): Promise<readonly Signer[]> {
  const { listAuthorizedKeyIds } = await import('@instar/signer/internal')
  return findSignersByKeyId(listAuthorizedKeyIds(proposal, trusted), keystore)
}

/**
 * Signs a proposal with all suitable keys. Each signature is first recorded in the keystore's ledger, so that a key never signs two documents
 * with the same number.
 */
export async function signProposalWithKeystore(
  proposal: Proposal,
  trusted: TrustState,
  keystore: Keystore,
  io: Io
): Promise<Proposal> {
  const { openSigningLedger, signProposal } = await import('@instar/signer/internal')
  const ledger = openSigningLedger(join(keystore.directory, 'ledger'))
  let signed = proposal
  for (const signer of await findAvailableSigners(proposal, trusted, keystore))
    signed = await signProposal(signed, { trusted, signer, ledger, nowMs: io.now() })
  return signed.kind === 'upgrade' ? attachDiscardedProposals(signed, ledger) : signed
}

/** Records in the proposal which earlier proposals for this version were discarded, to inform the next signers. */
async function attachDiscardedProposals(
  proposal: Extract<Proposal, { kind: 'upgrade' }>,
  ledger: SigningLedger
): Promise<Proposal> {
  const entries = (await ledger.listSignedUpgrades(proposal.network, proposal.change.descriptor.version)).discarded
  if (entries.length === 0) return proposal
  const own = listDiscardedProposals(entries, proposal)
  const others = (proposal.discarded ?? []).filter(({ hash }) => !own.some(each => each.hash === hash))
  return { ...proposal, discarded: [...others, ...own] }
}

export interface DiscardOptions extends PeerCommandOptions, ConfirmOptions {
  readonly keys: string
}

type UpgradeProposal = Extract<Proposal, { kind: 'upgrade' }>

/**
 * Discards an unpublished upgrade that this keystore has signed, so that its keys can sign another upgrade for the same version.
 *
 * @param file the signed proposal, or the proposal that replaces it
 * @throws InstarError BadInput if the version is published, or if the keys have not signed any upgrade for it
 */
export async function discardProposal(file: string, options: DiscardOptions, io: Io): Promise<void> {
  const { openSigningLedger, signatureThresholdOf } = await import('@instar/signer/internal')
  const read = await readProposal(resolve(io.cwd, file))
  if (read.kind !== 'upgrade')
    throw new InstarError(
      'BadInput',
      `${file} proposes no upgrade (${read.kind}). Its document can have another number: sign it with --rebase --number.`
    )
  const { version } = read.change.descriptor
  const trusted = await fetchNewestTrustState(options, io)
  await assertUnpublished(read, trusted)
  const ledger = openSigningLedger(join(resolve(io.cwd, options.keys), 'ledger'))
  const { signed } = await ledger.listSignedUpgrades(read.network, version)
  if (signed.length === 0)
    throw new InstarError(
      'BadInput',
      `The keys in the folder ${options.keys} have signed nothing for version ${version}.`
    )
  const given = listDiscardedProposals(signed, read)
  io.line([
    ...given.flatMap(each => describeDiscardedProposal(each, read, signatureThresholdOf(trusted, 'targets'))),
    `You cannot take a signature back. Anyone who has a copy with enough signatures can still publish it. If another version ${version} is published too, the version is forked: no peer upgrades to it until the root keys decide. So ask the other signers to discard it as well, and delete all copies.`
  ])
  const record = { version, discarded: given }
  if (!(await confirm('Discard it?', options, io, 'Nothing was discarded.'))) {
    io.result({ dryRun: true, ...record }, () => `Dry run: the signatures for version ${version} were not discarded.`)
    return
  }
  const signersOf = (hash: string): readonly string[] => given.find(each => each.hash === hash)?.keyIds ?? []
  await ledger.discard(read.network, version, io.now(), signersOf)
  io.result(record, () => `The keys in the folder ${options.keys} can sign another version ${version} now.`)
}

async function assertUnpublished({ change: { descriptor } }: UpgradeProposal, trusted: TrustState): Promise<void> {
  const { buildNextDescriptorHeader } = await import('@instar/signer/internal')
  const { version } = descriptor
  if (version >= buildNextDescriptorHeader(trusted).version) return
  throw new InstarError(
    'BadInput',
    `Version ${version} is published, so it cannot be discarded. To stop it: instar halt ${version}. To replace it, build an upgrade with --supersedes ${version}.`
  )
}

function describeDiscardedProposal(
  { hash, keyIds }: DiscardedProposal,
  read: UpgradeProposal,
  threshold: number
): readonly string[] {
  const { version, title } = read.change.descriptor
  const name = descriptorHash(read.change.descriptor) === hash ? ` "${title}"` : ''
  const signers = keyIds.map(each => each.slice(0, 8)).join(', ')
  return [
    `version ${version}${name} (descriptor ${hash.slice(0, 8)})`,
    `  known signatures: ${keyIds.length} of the ${threshold} that it needs (${signers})`
  ]
}

/** Lists the discarded proposals and who signed them, according to the keystore's ledger and the proposal file. */
function listDiscardedProposals(entries: readonly LedgerEntry[], read: UpgradeProposal): readonly DiscardedProposal[] {
  const keysOf = new Map<string, Set<string>>()
  const add = (hash: string, keyIds: readonly string[]): void =>
    void keysOf.set(hash, new Set([...(keysOf.get(hash) ?? []), ...keyIds]))
  for (const { hash, keyId, others = [] } of entries) add(hash, [...others, keyId])
  for (const { hash, keyIds } of read.discarded ?? []) if (keysOf.has(hash)) add(hash, keyIds)
  const own = descriptorHash(read.change.descriptor)
  const signers = read.signatures.map(each => each.keyId)
  if (keysOf.has(own)) add(own, signers)
  return [...keysOf].map(([hash, keyIds]) => ({ hash, keyIds: [...keyIds].sort() }))
}
