import { readFile } from 'node:fs/promises'
import { resolve, join } from 'node:path'
import {
  appendVersion,
  InstarError,
  instarVersion,
  parseDescriptorOrOutline,
  type Descriptor,
  type VersionLog,
  errorCodeOf,
  messageOf
} from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import { assertNotForked } from '@instar/planner'
import type { TrustState, Proposal } from '@instar/signer/internal'
import type { ControlClient } from '../control/control-client.js'
import { writeAtomically } from '../files.js'
import type { Io } from '../io.js'

/** The trust documents of the local peer. The command verifies them itself and does not rely on the peer (R19). */
export interface VerifiedTrust {
  readonly network: string
  readonly trusted: { readonly state: TrustState; readonly freshUntilMs: number }
  readonly upgrades: readonly VerifiedUpgrade[]
  readonly log: VersionLog
  readonly lines: readonly string[]
}

interface VerifiedUpgrade {
  readonly version: number
  readonly descriptor: Descriptor
  readonly bytes: Uint8Array
  readonly forked: boolean
}

/**
 * Fetches and verifies a peer's trust documents. The result may list no versions, because a key rotation can invalidate the document that
 * lists them (`targets`).
 */
export async function fetchTrustState(client: ControlClient): Promise<TrustState> {
  const { restoreTrustState } = await import('@instar/signer/internal')
  const { network } = await client.status()
  const { documents, descriptors } = await client.trustDocuments()
  return restoreTrustState(network, [...documents, ...descriptors])
}

/**
 * Returns the status with the complete list of excluded peers, because a peer truncates a long list. The complete list comes from the trust
 * documents. So it may include members that were declared gone and have since returned.
 */
export async function withCompleteExclusionList(status: PeerStatus, client: ControlClient): Promise<PeerStatus> {
  if (status.admission.excludedCounts === undefined) return status
  const { excluded } = (await import('@instar/signer/internal')).effectiveAdmissionRules(await fetchTrustState(client))
  return { ...status, admission: { ...status.admission, excluded: [...excluded.values()] } }
}

/** Fetches and verifies the trust documents and all versions of a peer. @throws InstarError NotTrusted if the peer has no trusted version yet */
export async function fetchVerifiedTrust(client: ControlClient, nowMs: number): Promise<VerifiedTrust> {
  const trust = await fetchTrustAllowingNoVersions(client, nowMs)
  if (trust.upgrades.length > 0) return trust
  throw new InstarError(
    'NotTrusted',
    'The peer has no complete version yet: try again when it has synced. If a key rotation has made the targets document invalid, have it signed again first (instar network renew --role targets).'
  )
}

/** Like {@link fetchVerifiedTrust}, but succeeds even if the peer trusts no version. Used by commands that show or repair trust documents. */
export async function fetchTrustAllowingNoVersions(client: ControlClient, nowMs: number): Promise<VerifiedTrust> {
  return toVerifiedTrust(await fetchTrustState(client), nowMs)
}

/** Parses the versions in verified trust documents. @throws InstarError NotTrusted if a descriptor cannot be read */
export async function toVerifiedTrust(state: TrustState, nowMs: number): Promise<VerifiedTrust> {
  const { explainTrust, trustFreshUntilMs, listTrustedUpgrades } = await import('@instar/signer/internal')
  const upgrades = listTrustedUpgrades(state).map(({ version, descriptorBytes, forked }) => {
    const descriptor = parseDescriptorOrOutline(descriptorBytes)
    if (descriptor.verdict !== 'accept')
      throw new InstarError('NotTrusted', `The descriptor of version ${version} cannot be read: ${descriptor.detail}.`)
    return { version, descriptor: descriptor.value, bytes: descriptorBytes, forked }
  })
  const log = upgrades.map(each => each.descriptor).reduce<VersionLog>(appendVersion, [])
  const trusted = { state, freshUntilMs: trustFreshUntilMs(state) }
  return { network: state.network, log, trusted, upgrades, lines: explainTrust(state, nowMs) }
}

/**
 * Checks that this CLI can build the next version.
 * @throws InstarError ProposalConflict if the version history is forked, or OtherRelease if an existing version needs a newer Instar
 */
export function assertCanBuildNextVersion(log: VersionLog, status: PeerStatus): void {
  assertNotForked(status)
  const unread = log.find(each => each.descriptor.outlineOf !== undefined)?.descriptor
  if (unread === undefined) return
  throw new InstarError(
    'OtherRelease',
    `Version ${unread.version} needs Instar ${unread.runtime}, and this command belongs to Instar ${instarVersion}: install the newer Instar here. To stop a version, instar halt still works.`
  )
}

/**
 * Predicts the peer's trust documents after the given proposals are published, so that an author can prepare the next proposal early.
 *
 * @param after files of the signed proposals, in the order of publication
 */
export async function predictTrustAfterProposals(
  client: ControlClient,
  after: readonly string[],
  io: Io
): Promise<TrustState> {
  const { buildPublishableDocuments } = await import('@instar/signer/internal')
  const trusted = await fetchTrustState(client)
  const proposals = await Promise.all(after.map(file => readProposal(resolve(io.cwd, file))))
  const { state } = await buildPublishableDocuments(proposals, trusted, undefined, io.now())
  return state
}

/** Reads a proposal from a file. @throws InstarError `BadInput` if the file cannot be read or is not a proposal */
export async function readProposal(path: string): Promise<Proposal> {
  const { parseProposal } = await import('@instar/signer/internal')
  const bytes = await readFile(path).catch((cause: unknown) => {
    const isFolder = errorCodeOf(cause) === 'EISDIR'
    const message = isFolder
      ? `${path} is a folder: give the proposal file in it, ${join(path, 'proposal.json')}.`
      : `The proposal ${path} cannot be read: ${messageOf(cause)}.`
    throw new InstarError('BadInput', message, { cause })
  })
  return parseProposal(bytes)
}

export async function writeProposal(path: string, proposal: Proposal): Promise<void> {
  const { encodeProposal } = await import('@instar/signer/internal')
  await writeAtomically(path, encodeProposal(proposal))
}
