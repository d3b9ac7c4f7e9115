import { InstarError, omitUndefined, toIsoTime } from '@instar/formats'
import type { Keystore, Proposal, ProposalInit, TrustState } from '@instar/signer/internal'
import { withControlClient } from '../control/connect.js'
import { SignaturesNeededError } from '../exit-code.js'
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
  formatCertificateRecipientsTable,
  isDueForRenewal,
  issueCertificatesToPeers,
  selectMembersByCertificate,
  type CertificateRecipient
} from './certificates.js'
import { fetchNewestTrustState, submitDocuments } from './publish-proposals.js'
import { signAndPublish, type SignAndPublishOptions } from './sign-and-publish.js'

/** The roles whose trust documents people sign by hand, unlike the snapshot and timestamp. They are renewed in this order. */
export const renewableRoles = ['root', 'targets', 'halt', 'admission'] as const
export type RenewableRole = (typeof renewableRoles)[number]

/**
 * Renews the timestamp, and all documents, tokens and memberships that would otherwise need renewal within a year. It signs each renewal
 * for which the keystore has the keys, and prints the renewals that need other keys.
 * @throws InstarError KeyNotAuthorized if the keystore can renew nothing, SignaturesNeededError if other keys must still sign a renewal
 */
export async function renewAllExpiring(given: SignAndPublishOptions, io: Io): Promise<void> {
  const options = await withOpenedKeystore(given, io)
  const { keystore } = options
  const trusted = await fetchNewestTrustState(options, io)
  const status = await withControlClient(options, io, client => client.wholeStatus())
  const members = selectMembersByCertificate(status, each => isDueForRenewal(each.expires, io.now()))
  const roles = renewableRoles.filter(role => needsRenewal(role, trusted, io.now()))
  const hasOnlineKeys = (await findOnlineKeys(keystore, trusted)) !== undefined
  // Renew the timestamp first, because that needs no confirmation. So even a script that runs without --yes renews the timestamp.
  if (roles.length + members.length === 0 || hasOnlineKeys) await renewTimestamp(trusted, options, io)
  const left: string[] = []
  if (members.length > 0 && !(await renewMemberCertificates(members, options, io))) left.push('the memberships')
  for (const role of roles) {
    if ((await countAuthorizedKeys(role, trusted, keystore)) === 0) {
      io.line(`The ${role} document needs renewal too: a holder of its keys must run this command.`)
      left.push(`the ${role} document`)
      continue
    }
    const out = options.out.replace(/(\.json)?$/, `-${role}.json`)
    const wait = role === roles.at(-1) ? options.wait : 0
    await signAndPublish(init => proposeRenewal(init, role), { ...options, out, wait }, io).catch((thrown: unknown) => {
      if (!(thrown instanceof SignaturesNeededError)) throw thrown
      left.push(`the ${role} document`)
    })
  }
  // A scheduled job that has only the online keys can renew only the timestamp. This command also tries to renew other documents from about
  // a year before their expiry, so the job would fail for that whole year. Let it succeed until the peer's status reports such a document
  // as due.
  const isOnlineJob = keystore.keys.every(({ role }) => role === 'snapshot' || role === 'timestamp') && hasOnlineKeys
  if (isOnlineJob && !status.expiries.some(({ kind, isDue }) => isDue && kind !== 'timestamp')) return
  if (left.length > 0 && options.dryRun !== true)
    throw new SignaturesNeededError(`The holders of other keys must still sign the renewal of ${left.join(', ')}.`)
}

function needsRenewal(role: RenewableRole, trusted: TrustState, nowMs: number): boolean {
  const held = role === 'root' ? trusted.roots.at(-1) : trusted[role]
  // The document is absent if a key rotation has invalidated it. It may then contain changes that were signed with a stolen key, so it is
  // renewed only on request, with `--role`.
  if (held === undefined) return false
  return (
    isDueForRenewal(toIsoTime(held.expiresMs), nowMs) ||
    (role === 'admission' && listRenewedTokens(trusted, nowMs).length > 0)
  )
}

/**
 * Returns the tokens that are due for renewal, and extends the expiry of each. Omits short-lived and expired tokens, because they may be
 * meant to expire.
 */
function listRenewedTokens({ admission }: TrustState, nowMs: number) {
  return [...(admission?.model.tokens.values() ?? [])]
    .filter(
      ({ expires, lifeMs }) => lifeMs === undefined && nowMs < Date.parse(expires) && isDueForRenewal(expires, nowMs)
    )
    .map(token => withTokenLifetime(token, nowMs))
}

/**
 * Creates a proposal that extends the expiry of a role's trust document.
 * @param upTo only for the role `targets`: the last version that the document keeps. Later versions are left out
 */
export async function proposeRenewal(init: ProposalInit, role: RenewableRole, upTo?: number): Promise<Proposal> {
  const { createProposal } = await import('@instar/signer/internal')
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

/** Prints the members, asks for confirmation, and sends them new certificates. Returns false if no keystore with enough admission keys is open. */
export async function renewMemberCertificates(
  admittees: readonly CertificateRecipient[],
  options: SignAndPublishOptions,
  io: Io
): Promise<boolean> {
  const { signatureThresholdOf } = await import('@instar/signer/internal')
  const { keystore } = options
  const trusted = await withControlClient(options, io, fetchTrustState)
  io.line(formatCertificateRecipientsTable(admittees, io))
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
  return findSignersByKeyId((await import('@instar/signer/internal')).authorizedKeyIds(trusted, role), keystore).length
}

async function renewTimestamp(
  trusted: TrustState,
  options: SignAndPublishOptions & { readonly keystore: Keystore },
  io: Io
): Promise<void> {
  const { trustFreshUntilMs, refreshTimestamp } = await import('@instar/signer/internal')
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
