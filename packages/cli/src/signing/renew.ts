import { InstarError, omitUndefined, toIsoTime } from '@instar/core'
import type { Keystore, Proposal, ProposalInit, TrustState } from '@instar/signer'
import { withControlClient } from '../control/connect.js'
import { SignaturesNeeded } from '../exit-code.js'
import type { Io } from '../io.js'
import { confirmSigning } from '../options/confirm.js'
import {
  findOnlineKeys,
  findSignersByKeyId,
  loadAdmissionKeys,
  requireOnlineKeys,
  withOpenedKeystore
} from '../trust/keystore.js'
import { withTokenLifetime } from '../trust/new-token.js'
import { fetchTrustState } from '../trust/fetch-trust.js'
import {
  formatAdmitteesTable,
  isDueForRenewal,
  issueCertificatesToPeers,
  selectMembersByCertificate,
  type Admittee
} from './certificates.js'
import { fetchNewestTrustState, submitDocuments } from './publish-proposals.js'
import { signAndPublish, type SignAndPublishOptions } from './sign-and-publish.js'

/** The roles whose trust documents people sign by hand, unlike the snapshot and timestamp. They are renewed in this order. */
export const renewableRoles = ['root', 'targets', 'halt', 'admission'] as const
export type RenewableRole = (typeof renewableRoles)[number]

/**
 * Renews the timestamp, and all documents, tokens and memberships that would otherwise need renewal within a year. It signs those that the
 * keystore has keys for, and lists the others.
 * @throws InstarError KeyNotAuthorized if the keystore can renew nothing, SignaturesNeeded if other keys must still sign a renewal
 */
export async function renewAllExpiring(given: SignAndPublishOptions, io: Io): Promise<void> {
  const options = await withOpenedKeystore(given, io)
  const { keystore } = options
  const trusted = await fetchNewestTrustState(options, io)
  const status = await withControlClient(options, io, client => client.wholeStatus())
  const members = selectMembersByCertificate(status, each => isDueForRenewal(each.expires, io.now()))
  const roles = renewableRoles.filter(role => needsRenewal(role, trusted, io.now()))
  const hasOnlineKeys = (await findOnlineKeys(keystore, trusted)) !== undefined
  // The timestamp comes first, because it needs no confirmation. A script without --yes still renews it.
  if (roles.length + members.length === 0 || hasOnlineKeys) await renewTimestamp(trusted, options, io)
  const left: string[] = []
  if (members.length > 0 && !(await renewMembers(members, options, io))) left.push('the memberships')
  for (const role of roles) {
    if ((await countAuthorizedKeys(role, trusted, keystore)) === 0) {
      io.line(`The ${role} document needs renewal too: a holder of its keys must run this command.`)
      left.push(`the ${role} document`)
      continue
    }
    const out = options.out.replace(/(\.json)?$/, `-${role}.json`)
    const wait = role === roles.at(-1) ? options.wait : 0
    await signAndPublish(init => proposeRenewal(init, role), { ...options, out, wait }, io).catch((thrown: unknown) => {
      if (!(thrown instanceof SignaturesNeeded)) throw thrown
      left.push(`the ${role} document`)
    })
  }
  // A scheduled job with only the online keys can renew only the timestamp. It succeeds until the status reports another item as due.
  // Otherwise it would fail for a whole year.
  const isOnlineJob = keystore.keys.every(({ role }) => role === 'snapshot' || role === 'timestamp') && hasOnlineKeys
  if (isOnlineJob && !status.expiries.some(({ kind, isDue }) => isDue && kind !== 'timestamp')) return
  if (left.length > 0 && options.dryRun !== true)
    throw new SignaturesNeeded(`The holders of other keys must still sign the renewal of ${left.join(', ')}.`)
}

function needsRenewal(role: RenewableRole, trusted: TrustState, nowMs: number): boolean {
  const held = role === 'root' ? trusted.roots.at(-1) : trusted[role]
  // A document that a key rotation has invalidated may contain a thief's changes. Only `--role` renews it.
  if (held === undefined) return false
  return (
    isDueForRenewal(toIsoTime(held.expiresMs), nowMs) ||
    (role === 'admission' && listRenewedTokens(trusted, nowMs).length > 0)
  )
}

/** Returns the tokens that are due for renewal, with a later expiry. Omits short-lived and expired tokens, because their expiry may be intended. */
function listRenewedTokens({ admission }: TrustState, nowMs: number) {
  return [...(admission?.model.tokens.values() ?? [])]
    .filter(
      ({ expires, lifeMs }) => lifeMs === undefined && nowMs < Date.parse(expires) && isDueForRenewal(expires, nowMs)
    )
    .map(token => withTokenLifetime(token, nowMs))
}

/** Proposes the same document with a later expiry. @param upTo the last version that the targets document keeps */
export async function proposeRenewal(init: ProposalInit, role: RenewableRole, upTo?: number): Promise<Proposal> {
  const { createProposal } = await import('@instar/signer')
  if (upTo !== undefined && role !== 'targets')
    throw new InstarError('BadInput', '--to leaves out versions, so it works only with --role targets.')
  switch (role) {
    case 'root':
      return createProposal('root', { roles: {}, decisions: [] }, init)
    case 'targets':
      return createProposal('targets', { roles: {}, ...omitUndefined({ upTo }) }, init)
    case 'halt':
      return createProposal('halt', { orders: [] }, init)
    case 'admission':
      return createProposal('admission', { tokens: listRenewedTokens(init.trusted, init.nowMs) }, init)
  }
}

/** Lists members, asks for confirmation, and sends them new certificates. Returns false if the open keystore lacks the keys. */
export async function renewMembers(
  admittees: readonly Admittee[],
  options: SignAndPublishOptions,
  io: Io
): Promise<boolean> {
  const { signatureThresholdOf } = await import('@instar/signer')
  const { keystore } = options
  const trusted = await withControlClient(options, io, fetchTrustState)
  io.line(formatAdmitteesTable(admittees, io))
  if (
    keystore === undefined ||
    (await countAuthorizedKeys('admission', trusted, keystore)) < signatureThresholdOf(trusted, 'admission')
  ) {
    io.line('The holders of the admission keys must renew these: instar member admit --all --keys <dir>')
    return false
  }
  if (!(await confirmSigning(options, io))) return true
  const keys = await loadAdmissionKeys(options, trusted, io)
  await issueCertificatesToPeers({ admittees, keys, network: trusted.network }, options, io)
  return true
}

async function countAuthorizedKeys(role: RenewableRole, trusted: TrustState, keystore: Keystore): Promise<number> {
  return findSignersByKeyId((await import('@instar/signer')).authorizedKeyIds(trusted, role), keystore).length
}

async function renewTimestamp(
  trusted: TrustState,
  options: SignAndPublishOptions & { readonly keystore: Keystore },
  io: Io
): Promise<void> {
  const { trustFreshUntilMs, refreshTimestamp } = await import('@instar/signer')
  const { documents } = await refreshTimestamp(trusted, await requireOnlineKeys(options.keystore, trusted), io.now())
  if (options.dryRun === true) {
    io.result({ dryRun: true }, () => `Would sign ${documents.length} documents.`)
    return
  }
  await withControlClient(options, io, async client => {
    await submitDocuments(client, { documents }, io)
    const untilMs = trustFreshUntilMs(await fetchTrustState(client))
    const freshUntil = toIsoTime(untilMs)
    if (untilMs > io.now()) io.result({ freshUntil }, () => `The trust documents are fresh until ${freshUntil}.`)
  })
}
