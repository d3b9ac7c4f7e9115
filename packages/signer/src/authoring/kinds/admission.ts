import { isDeepStrictEqual } from 'node:util'
import {
  describeTokenScope,
  formatCount,
  groupsPerPeerMax,
  InstarError,
  peerIdSchema,
  tokenSchema,
  type Token
} from '@instar/formats'
import * as z from 'zod'
import { isRevocation, toExclusionJson, type AdmissionPage } from '../../metadata/admission-page.js'
import {
  excludedPeersTargetPath,
  exclusionSchema,
  exclusionToPageLink,
  groupConfigurationSchema,
  groupTargetPath,
  readAdmissionMetadata,
  revokedSerialsTargetPath,
  serialNumberSchema,
  tokensTargetPath,
  type AdmissionMetadata,
  type GroupConfiguration,
  type PeerExclusion
} from '../../metadata/admission.js'
import { encodeCanonicalJson, hashCanonicalJson, type JsonObject } from '../../metadata/canonical-json.js'
import { sha256HexSchema } from '../../metadata/target-entry.js'
import { formatParenthesizedList } from '../../text.js'
import {
  admissionRulesWithoutPages,
  admissionRulesWithReceivedPages,
  includesRemoval,
  listAdmissionRemovals,
  mergeAdmissionPages,
  missingAdmissionPages
} from '../../trust/admission-pages.js'
import { effectiveAdmissionRules, latestAdmissionRules } from '../../trust/trust-queries.js'
import type { TrustState } from '../../trust/state.js'
import { buildDelegatedRoleBody, withSupportMembers } from '../document-bodies.js'
import {
  describeMissingBaseDocument,
  invalidProposalChangeError,
  type NextDocumentHeader,
  type ProposalRules
} from '../proposal-rules.js'
import { paginateAdmissionDocument, type AdmissionLayout } from './admission-layout.js'

/**
 * A change to the admission document, which defines which peers are admitted. Omitted fields keep their values, so an empty change only
 * renews the document.
 */
export type AdmissionChange = {
  readonly [Field in keyof ParsedAdmissionChange]: Readonly<ParsedAdmissionChange[Field]>
}
type ParsedAdmissionChange = z.infer<typeof changeSchema>

const serials = z.array(serialNumberSchema)
const changeSchema = z.strictObject({
  /** Serial numbers of certificates and invitations to revoke. */
  revoke: serials.exactOptional(),
  /** Serial numbers to remove from the revocation list. */
  forget: serials.exactOptional(),
  /** Peers to exclude, either permanently or until they restart. A new exclusion replaces any earlier exclusion of the same peer. */
  exclude: z.array(exclusionSchema).exactOptional(),
  /** Ids of peers whose exclusion ends. */
  readmit: z.array(z.string()).exactOptional(),
  /**
   * Hashes of overflow pages that are missing, and to which the admission document should no longer link. The revocations and exclusions on
   * those pages then no longer apply.
   */
  forgetPages: z.array(sha256HexSchema).exactOptional(),
  /** Tokens to add. Each replaces an earlier token with the same name. */
  tokens: z.array(tokenSchema).max(256).exactOptional(),
  /** Names of tokens to revoke. */
  revokeTokens: z.array(z.string()).max(2000).exactOptional(),
  /** The complete new configurations of groups. Build them with {@link buildNextGroupConfiguration}. */
  groups: z.array(groupConfigurationSchema).max(256).exactOptional(),
  /** Ids of members that become support members. */
  mark: z.array(peerIdSchema).max(256).exactOptional(),
  /** Ids of members that stop being support members. */
  unmark: z.array(z.string()).max(256).exactOptional()
})

export const admissionProposalRules: ProposalRules<AdmissionChange> = {
  role: 'admission',
  next: (trusted, change, frame) => buildNextAdmission(trusted, change, frame).body,
  describe: describeAdmission,
  parse: value => changeSchema.parse(value),
  rebase: (change, trusted) =>
    change.groups === undefined
      ? change
      : { ...change, groups: change.groups.map(each => buildNextGroupConfiguration(trusted, each)) }
}

/** Builds the next configuration of a group: its members, and how many members may be down at the same time. */
export function buildNextGroupConfiguration(
  trusted: TrustState,
  { group, members, limit }: Pick<GroupConfiguration, 'group' | 'members' | 'limit'>
): GroupConfiguration {
  const before = effectiveAdmissionRules(trusted).groups.get(group)
  return {
    format: 1,
    group,
    configuration: (before?.configuration ?? 0) + 1,
    previous: before === undefined ? trusted.network : hashCanonicalJson(before),
    members: [...new Set(members)].sort(),
    limit
  }
}

function buildNextAdmission(
  trusted: TrustState,
  change: AdmissionChange,
  { version, expires }: Omit<NextDocumentHeader, 'base'>
): AdmissionLayout {
  const { groups, support } = latestAdmissionRules(trusted)
  const link = change.exclude?.find(exclusionToPageLink)
  if (link !== undefined) throw invalidProposalChangeError(`${link.peer} is not the id of a peer`)
  const configurations = new Map(groups)
  for (const group of change.groups ?? []) {
    assertFollowsCurrentGroup(trusted, group)
    configurations.set(group.group, group)
  }
  assertGroupsPerPeerLimit([...configurations.values()])
  const tokens = applyTokenChanges(trusted, change)
  const values: readonly (readonly [string, JsonObject])[] = [
    ...(tokens.length === 0 ? [] : [[tokensTargetPath, { format: 1, tokens }] as const]),
    ...[...configurations.values()].map(each => [groupTargetPath(each.group), { ...each }] as const)
  ]
  // A revoked peer also stops being a support member. Otherwise `member revoke --undo` would silently restore its support rights.
  const revokedNow = (change.exclude ?? []).flatMap(({ peer, upToEpoch }) => (upToEpoch === undefined ? peer : []))
  const removed = new Set([...(change.unmark ?? []), ...revokedNow])
  const readers = [...support, ...(change.mark ?? [])].filter(peer => !removed.has(peer))
  return paginateAdmissionDocument(trusted, change, removals => {
    const serials = removals.filter(each => typeof each === 'string').sort()
    const peers = removals
      .filter(each => typeof each !== 'string')
      .sort((a, b) => (a.peer < b.peer ? -1 : 1))
      .map(toExclusionJson)
    const lists = [
      ...(serials.length === 0 ? [] : [[revokedSerialsTargetPath, { format: 1, serials }] as const]),
      ...(peers.length === 0 ? [] : [[excludedPeersTargetPath, { format: 1, peers }] as const])
    ]
    return withSupportMembers(buildDelegatedRoleBody('admission', version, [...lists, ...values], expires), readers)
  })
}

/** A proposed admission document. `document` is the content without the overflow pages. `rules` is the content merged with the overflow pages. */
interface ProposedAdmission {
  readonly document: AdmissionMetadata
  readonly rules: AdmissionMetadata
  readonly newPages: readonly AdmissionPage[]
}

/**
 * Rebuilds the overflow pages of a proposed admission document from the change that the proposal declares. A proposal contains only the
 * hash of its pages, not their content. So the pages cannot hide an undeclared change.
 */
export function rebuildAdmissionPages(
  trusted: TrustState,
  change: AdmissionChange,
  body: JsonObject
): ProposedAdmission {
  const [document, held] = [readAdmissionMetadata(body), trusted.paged?.listed ?? []]
  if (document.links === undefined || isDeepStrictEqual(document.links, admissionRulesWithoutPages(trusted).links))
    return { document, rules: mergeAdmissionPages(document, held).rules, newPages: [] }
  const next = buildNextAdmission(trusted, change, {
    version: body['version'] as number,
    expires: body['expires'] as string
  })
  const newPages = next.pages.filter(page => !held.some(each => each.hash === page.hash))
  return { document, rules: mergeAdmissionPages(readAdmissionMetadata(next.body), next.pages).rules, newPages }
}

/** Tokens may fill at most half of the admission document, so that space remains for revocations. */
const tokensBytesMax = 32 * 1024

function applyTokenChanges(trusted: TrustState, change: AdmissionChange): readonly Token[] {
  const byName = new Map(latestAdmissionRules(trusted).tokens)
  for (const name of change.revokeTokens ?? []) byName.delete(name)
  for (const token of change.tokens ?? []) byName.set(token.name, token)
  const tokens = [...byName.values()].sort((a, b) => (a.name < b.name ? -1 : 1))
  if (change.tokens !== undefined && encodeCanonicalJson(tokens).byteLength > tokensBytesMax)
    throw invalidProposalChangeError(
      `the admission document has no space for ${tokens.length} tokens, so revoke some first`
    )
  return tokens
}

/**
 * Checks that a group's new configuration builds on its current one. Otherwise the new configuration would undo a change that its signers
 * have not seen.
 */
function assertFollowsCurrentGroup(trusted: TrustState, group: GroupConfiguration): void {
  const next = buildNextGroupConfiguration(trusted, group)
  if (group.configuration !== next.configuration || group.previous !== next.previous) {
    throw invalidProposalChangeError(
      `its configuration ${group.configuration} of group ${group.group} does not follow configuration ${next.configuration - 1}`
    )
  }
}

function assertGroupsPerPeerLimit(groups: readonly GroupConfiguration[]): void {
  const counts = new Map<string, number>()
  for (const peer of groups.flatMap(each => each.members)) counts.set(peer, (counts.get(peer) ?? 0) + 1)
  for (const [peer, count] of counts)
    if (count > groupsPerPeerMax)
      throw new InstarError(
        'BadInput',
        `${peer} would be in more than ${groupsPerPeerMax} groups: remove it from another group first.`
      )
}

/**
 * Describes the changes in a proposed admission document. If the admission keys have been replaced, describes the whole document, because
 * the new key holders have not approved the existing content.
 */
function describeAdmission(trusted: TrustState, change: AdmissionChange, body: JsonObject): readonly string[] {
  const proposed = rebuildAdmissionPages(trusted, change, body)
  const [before, after] = [admissionRulesWithReceivedPages(trusted), proposed.rules]
  const isLapsed = trusted.admission === undefined
  const revoked = [...after.revoked].filter(each => !before.revoked.has(each))
  const forgotten = [...before.revoked].filter(each => !after.revoked.has(each))
  const lines = [
    ...revoked.map(each => `revokes: certificate ${each}`),
    ...forgotten.map(each => `forgets: revoked certificate ${each}; if it has not expired, it is valid again`),
    ...(isLapsed || revoked.length + forgotten.length > 0
      ? [`${formatCount(after.revoked.size, 'certificate')} will be revoked in total`]
      : []),
    ...[...after.excluded.values()].flatMap(each =>
      !isLapsed && isDeepStrictEqual(each, before.excluded.get(each.peer)) ? [] : [describeExclusion(each)]
    ),
    ...[...before.excluded.keys()].filter(each => !after.excluded.has(each)).map(peer => `no longer excludes: ${peer}`),
    ...[...after.tokens.values()].flatMap(each => describeToken(before.tokens.get(each.name), each, isLapsed)),
    ...[...before.tokens.keys()].filter(name => !after.tokens.has(name)).map(name => `revokes: token ${name}`),
    ...[...after.groups.values()].flatMap(each => describeGroup(before.groups.get(each.group), each, isLapsed)),
    ...[...after.support]
      .filter(peer => isLapsed || !before.support.has(peer))
      .map(
        peer => `adds the support member: ${peer}; it may read the names of members, and the output that they share`
      ),
    ...[...before.support].filter(peer => !after.support.has(peer)).map(peer => `removes the support member: ${peer}`),
    ...(change.forgetPages ?? []).map(
      hash => `forgets: missing page ${hash}; the peers that only it excludes are members again`
    )
  ]
  return [
    ...describeMissingBaseDocument(trusted, 'admission', 'revocations and groups'),
    ...(lines.length === 0 ? ['renews the admission document: its content stays the same'] : lines),
    ...describePages(trusted, change, proposed)
  ]
}

function describePages(
  trusted: TrustState,
  { forgetPages = [] }: AdmissionChange,
  { document, rules, newPages }: ProposedAdmission
): string[] {
  const paged = listAdmissionRemovals(rules).filter(each => !includesRemoval(document, each))
  const revocations = paged.filter(isRevocation).length
  return [
    newPages.length > 0 &&
      `the document is full: ${formatCount(revocations, 'revocation')} and ${formatCount(paged.length - revocations, 'gone member')} are stored in further pages`,
    missingAdmissionPages(trusted).some(hash => !forgetPages.includes(hash)) &&
      'WARNING: this peer lacks a page of the admission document. Its content stays in force, and is not shown here'
  ].filter(each => each !== false)
}

function describeExclusion({ peer, upToEpoch }: PeerExclusion): string {
  return upToEpoch === undefined
    ? `revokes: ${peer}; all peers ignore its announcements`
    : `gone: ${peer}; other peers do not wait for it until it restarts (after start ${upToEpoch})`
}

function describeToken(before: Token | undefined, token: Token, isLapsed: boolean): readonly string[] {
  if (!isLapsed && isDeepStrictEqual(before, token)) return []
  const secret = before === undefined ? 'new' : before.key === token.key ? 'same secret' : 'ANOTHER secret'
  return [
    `token ${token.name} (${secret}, key ${token.key.slice(0, 16)}): may call ${describeTokenScope(token)} until ${token.expires}`
  ]
}

function describeGroup(
  before: GroupConfiguration | undefined,
  group: GroupConfiguration,
  isLapsed: boolean
): readonly string[] {
  const size = `${formatCount(group.members.length, 'member')}, at most ${group.limit} down at once`
  if (before?.configuration === group.configuration) {
    return isLapsed ? [`group ${group.group}: configuration ${group.configuration}, as before: ${size}`] : []
  }
  const added = group.members.filter(each => before?.members.includes(each) !== true)
  const removed = (before?.members ?? []).filter(each => !group.members.includes(each))
  return [
    `group ${group.group}: configuration ${before?.configuration ?? 'none'} → ${group.configuration}, ${size}${before === undefined || before.limit === group.limit ? '' : formatParenthesizedList([`before ${before.limit}`])}`,
    ...removed.map(each => `  removes: ${each}`),
    ...added.map(each => `  adds: ${each}`)
  ]
}
