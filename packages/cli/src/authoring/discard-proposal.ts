import { join, resolve } from 'node:path'
import { descriptorHash, InstarError } from '@instar/core'
import type { DiscardedProposal, LedgerEntry, Proposal, TrustState } from '@instar/signer'
import type { Io } from '../io.js'
import type { PeerOptions, WriteOptions } from '../options/common.js'
import { Refused } from '../refused.js'
import { readProposal } from './proposal-file.js'
import { readNewestTrust } from './publish-proposals.js'

export interface DiscardOptions extends PeerOptions, WriteOptions {
  readonly keys: string
  readonly yes?: true
}

type UpgradeProposal = Extract<Proposal, { kind: 'upgrade' }>

/**
 * Discards an unpublished upgrade that this keystore has signed, so that its keys can sign another upgrade for the same version.
 *
 * @param file the signed proposal, or the proposal that replaces it
 * @throws InstarError BadInput if the version is published, or if the keys have not signed any upgrade for it
 */
export async function discardProposal(file: string, options: DiscardOptions, io: Io): Promise<void> {
  const { openLedger, thresholdOf } = await import('@instar/signer')
  const read = await readProposal(resolve(io.cwd, file))
  if (read.kind !== 'upgrade')
    throw new InstarError(
      'BadInput',
      `${file} proposes no upgrade (${read.kind}). Its document can have another number: sign it with --rebase --number.`
    )
  const { version } = read.change.descriptor
  const trusted = await readNewestTrust(options, io)
  await assertUnpublished(read, trusted)
  const ledger = openLedger(join(resolve(io.cwd, options.keys), 'ledger'))
  const { signed } = await ledger.signedFor(read.network, version)
  if (signed.length === 0)
    throw new InstarError(
      'BadInput',
      `The keys in the folder ${options.keys} have signed nothing for version ${version}.`
    )
  const given = discardedOf(signed, read)
  io.line([
    ...given.flatMap(each => describe(each, read, thresholdOf(trusted, 'targets'))),
    `You cannot take a signature back. Anyone who has a copy with enough signatures can still publish it. If another version ${version} is published too, the version is forked: no peer upgrades to it until the root keys decide. So ask the other signers to discard it as well, and delete all copies.`
  ])
  const record = { version, discarded: given }
  if (options.dryRun === true) {
    io.result({ dryRun: true, ...record }, () => `Dry run: the signatures for version ${version} were not discarded.`)
    return
  }
  if (options.yes !== true && !/^\s*y(es)?\s*$/i.test(await io.ask('Discard it? [y/N] ')))
    throw new Refused('Nothing was discarded.')
  const signersOf = (hash: string): readonly string[] => given.find(each => each.hash === hash)?.keyIds ?? []
  await ledger.discard(read.network, version, io.now(), signersOf)
  io.result(record, () => `The keys in the folder ${options.keys} can sign another version ${version} now.`)
}

async function assertUnpublished({ change: { descriptor } }: UpgradeProposal, trusted: TrustState): Promise<void> {
  const { nextVersionFields } = await import('@instar/signer')
  const { version } = descriptor
  if (version >= nextVersionFields(trusted).version) return
  throw new InstarError(
    'BadInput',
    `Version ${version} is published, so it cannot be discarded. To stop it: instar halt ${version}. To replace it, build an upgrade with --supersedes ${version}.`
  )
}

function describe({ hash, keyIds }: DiscardedProposal, read: UpgradeProposal, threshold: number): readonly string[] {
  const { version, title } = read.change.descriptor
  const name = descriptorHash(read.change.descriptor) === hash ? ` "${title}"` : ''
  const signers = keyIds.map(each => each.slice(0, 8)).join(', ')
  return [
    `version ${version}${name} (descriptor ${hash.slice(0, 8)})`,
    `  known signatures: ${keyIds.length} of the ${threshold} that it needs (${signers})`
  ]
}

/** Lists the discarded proposals and who signed them, according to the keystore's ledger and the proposal file. */
export function discardedOf(entries: readonly LedgerEntry[], read: UpgradeProposal): readonly DiscardedProposal[] {
  const keysOf = new Map<string, Set<string>>()
  const add = (hash: string, keyIds: readonly string[]): void =>
    void keysOf.set(hash, new Set([...(keysOf.get(hash) ?? []), ...keyIds]))
  for (const { hash, keyId, others = [] } of entries) add(hash, [...others, keyId])
  for (const { hash, keyIds } of read.discarded ?? []) if (keysOf.has(hash)) add(hash, keyIds)
  const own = descriptorHash(read.change.descriptor)
  if (keysOf.has(own))
    add(
      own,
      read.signatures.map(each => each.keyId)
    )
  return [...keysOf].map(([hash, keyIds]) => ({ hash, keyIds: [...keyIds].sort() }))
}
