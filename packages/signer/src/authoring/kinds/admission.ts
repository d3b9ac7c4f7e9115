import { isDeepStrictEqual } from 'node:util'
import { groupsPerPeerMax, InstarError, peerIdText, plural, scopeWords, tokenSchema, type Token } from '@instar/core'
import * as z from 'zod'
import { isRevocation, toExclusionJson, type AdmissionPage } from '../../metadata/admission-page.js'
import {
  excludedPath,
  exclusionSchema,
  fromLinkEntry,
  groupConfigurationSchema,
  groupPath,
  readAdmission,
  revokedPath,
  serialText,
  tokensPath,
  type AdmissionMetadata,
  type Exclusion,
  type GroupConfiguration
} from '../../metadata/admission.js'
import { canonicalBytes, canonicalHash, type JsonObject } from '../../metadata/canonical.js'
import { digest } from '../../metadata/target-entry.js'
import { listOf } from '../../text.js'
import {
  hasPagedRevocations,
  includesRemoval,
  joinPages,
  listedAdmission,
  listRemovals,
  missingPages,
  unpagedAdmission
} from '../../trust/admission-pages.js'
import { admissionOf, latestAdmission } from '../../trust/reading.js'
import type { TrustState } from '../../trust/state.js'
import { delegatedBody, withSupport } from '../bodies.js'
import { cannotPropose, missingBaseWarning, type BodyRules, type Frame } from '../register.js'
import { layOutAdmission, type AdmissionLayout } from './admission-layout.js'

/**
 * A change to the admission document, which defines which peers are admitted. Omitted fields keep their values, so an empty change only
 * renews the document.
 */
export type AdmissionChange = { readonly [Field in keyof Parsed]: Readonly<Parsed[Field]> }
type Parsed = z.infer<typeof changeSchema>

const serials = z.array(serialText)
const changeSchema = z.strictObject({
  /** Serial numbers of certificates and invitations to revoke. */
  revoke: serials.exactOptional(),
  /** Revoked serial numbers to remove from the list. */
  forget: serials.exactOptional(),
  /** Peers to exclude, either permanently or until they restart. A new exclusion replaces any earlier exclusion of the same peer. */
  exclude: z.array(exclusionSchema).exactOptional(),
  /** Ids of peers whose exclusion ends. */
  readmit: z.array(z.string()).exactOptional(),
  /** Hashes of missing pages to unlink. The removals that those pages contain no longer apply. */
  forgetPages: z.array(digest).exactOptional(),
  /** Tokens to add. Each replaces an earlier token with the same name. */
  tokens: z.array(tokenSchema).max(256).exactOptional(),
  /** Names of tokens to revoke. */
  revokeTokens: z.array(z.string()).max(2000).exactOptional(),
  /** The complete new configurations of groups. Build them with {@link nextGroup}. */
  groups: z.array(groupConfigurationSchema).max(256).exactOptional(),
  /** Ids of members that become support members. */
  mark: z.array(peerIdText).max(256).exactOptional(),
  /** Ids of members that stop being support members. */
  unmark: z.array(z.string()).max(256).exactOptional()
})

export const admissionKind: BodyRules<AdmissionChange> = {
  role: 'admission',
  next: (trusted, change, frame) => nextAdmission(trusted, change, frame).body,
  describe: describeAdmission,
  parse: value => changeSchema.parse(value),
  rebase: (change, trusted) =>
    change.groups === undefined ? change : { ...change, groups: change.groups.map(each => nextGroup(trusted, each)) }
}

/** Builds the next configuration of a group: its members, and how many members may be down at the same time. */
export function nextGroup(
  trusted: TrustState,
  { group, members, limit }: Pick<GroupConfiguration, 'group' | 'members' | 'limit'>
): GroupConfiguration {
  const before = admissionOf(trusted).groups.get(group)
  return {
    format: 1,
    group,
    configuration: (before?.configuration ?? 0) + 1,
    previous: before === undefined ? trusted.network : canonicalHash(before),
    members: [...new Set(members)].sort(),
    limit
  }
}

function nextAdmission(
  trusted: TrustState,
  change: AdmissionChange,
  { version, expires }: Omit<Frame, 'base'>
): AdmissionLayout {
  const { groups, support } = latestAdmission(trusted)
  const link = change.exclude?.find(fromLinkEntry)
  if (link !== undefined) throw cannotPropose(`${link.peer} is not the id of a peer`)
  const configurations = new Map(groups)
  for (const group of change.groups ?? []) {
    assertFollows(trusted, group)
    configurations.set(group.group, group)
  }
  assertFewGroups([...configurations.values()])
  const tokens = nextTokens(trusted, change)
  const values: readonly (readonly [string, JsonObject])[] = [
    ...(tokens.length === 0 ? [] : [[tokensPath, { format: 1, tokens }] as const]),
    ...[...configurations.values()].map(each => [groupPath(each.group), { ...each }] as const)
  ]
  // A revoked peer also stops being a support member. Otherwise `member revoke --undo` would silently restore its support rights.
  const revokedNow = (change.exclude ?? []).flatMap(({ peer, upToEpoch }) => (upToEpoch === undefined ? peer : []))
  const removed = new Set([...(change.unmark ?? []), ...revokedNow])
  const readers = [...support, ...(change.mark ?? [])].filter(peer => !removed.has(peer))
  return layOutAdmission(trusted, change, removals => {
    const serials = removals.filter(each => typeof each === 'string').sort()
    const peers = removals
      .filter(each => typeof each !== 'string')
      .sort((a, b) => (a.peer < b.peer ? -1 : 1))
      .map(toExclusionJson)
    const lists = [
      ...(serials.length === 0 ? [] : [[revokedPath, { format: 1, serials }] as const]),
      ...(peers.length === 0 ? [] : [[excludedPath, { format: 1, peers }] as const])
    ]
    return withSupport(delegatedBody('admission', version, [...lists, ...values], expires), readers)
  })
}

/** A proposed admission document: `document` is its content without the pages, and `rules` is its content merged with them. */
interface Proposed {
  readonly document: AdmissionMetadata
  readonly rules: AdmissionMetadata
  readonly newPages: readonly AdmissionPage[]
}

/**
 * Rebuilds the pages of a proposed admission document from the declared change. A proposal contains only the hash of its pages, so they
 * cannot hide an undeclared change.
 */
export function rebuildPages(trusted: TrustState, change: AdmissionChange, body: JsonObject): Proposed {
  const [document, held] = [readAdmission(body), trusted.paged?.listed ?? []]
  if (document.links === undefined || isDeepStrictEqual(document.links, unpagedAdmission(trusted).links))
    return { document, rules: joinPages(document, held).rules, newPages: [] }
  const next = nextAdmission(trusted, change, {
    version: body['version'] as number,
    expires: body['expires'] as string
  })
  const newPages = next.pages.filter(page => !held.some(each => each.hash === page.hash))
  return { document, rules: joinPages(readAdmission(next.body), next.pages).rules, newPages }
}

/** Describes the entries that do not fit into a proposed admission document, and are stored in its pages. */
export interface AdmissionOverflow {
  readonly hasNewPages: boolean
  readonly hasRevocations: boolean
  /** How many revocations move from the document to a page. That happens only if tokens, groups or support members need the space. */
  readonly displacedCount: number
  /** Whether the document or a page excludes a peer with this epoch. */
  excludes(peer: string, epoch: number): boolean
}

/**
 * Reports which entries of a proposed admission document are in pages, which releases before 0.5.0 cannot read. Returns undefined if the
 * document has no pages.
 */
export function findOverflow(
  trusted: TrustState,
  change: AdmissionChange,
  body: JsonObject
): AdmissionOverflow | undefined {
  const proposed = rebuildPages(trusted, change, body)
  return (
    proposed.document.links && {
      hasNewPages: proposed.newPages.length > 0,
      hasRevocations: hasPagedRevocations(proposed.document),
      displacedCount: countDisplaced(trusted, proposed),
      excludes: (peer, upToEpoch) => includesRemoval(proposed.rules, { peer, upToEpoch })
    }
  )
}

function countDisplaced(trusted: TrustState, { document, rules }: Proposed): number {
  return listRemovals(unpagedAdmission(trusted)).filter(
    each => isRevocation(each) && includesRemoval(rules, each) && !includesRemoval(document, each)
  ).length
}

/** Tokens may fill at most half of the admission document, so that space remains for revocations. */
const tokensBytesMax = 32 * 1024

function nextTokens(trusted: TrustState, change: AdmissionChange): readonly Token[] {
  const byName = new Map(latestAdmission(trusted).tokens)
  for (const name of change.revokeTokens ?? []) byName.delete(name)
  for (const token of change.tokens ?? []) byName.set(token.name, token)
  const tokens = [...byName.values()].sort((a, b) => (a.name < b.name ? -1 : 1))
  if (change.tokens !== undefined && canonicalBytes(tokens).byteLength > tokensBytesMax)
    throw cannotPropose(`the admission document has no space for ${tokens.length} tokens, so revoke some first`)
  return tokens
}

/**
 * Checks that a group's new configuration builds on its current one. Otherwise it would undo a change that its signers have not seen.
 */
function assertFollows(trusted: TrustState, group: GroupConfiguration): void {
  const next = nextGroup(trusted, group)
  if (group.configuration !== next.configuration || group.previous !== next.previous) {
    throw cannotPropose(
      `its configuration ${group.configuration} of group ${group.group} does not follow configuration ${next.configuration - 1}`
    )
  }
}

function assertFewGroups(groups: readonly GroupConfiguration[]): void {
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
  const proposed = rebuildPages(trusted, change, body)
  const [before, after] = [listedAdmission(trusted), proposed.rules]
  const isLapsed = trusted.admission === undefined
  const revoked = [...after.revoked].filter(each => !before.revoked.has(each))
  const forgotten = [...before.revoked].filter(each => !after.revoked.has(each))
  const lines = [
    ...revoked.map(each => `revokes: certificate ${each}`),
    ...forgotten.map(each => `forgets: revoked certificate ${each}; if it has not expired, it is valid again`),
    ...(isLapsed || revoked.length + forgotten.length > 0
      ? [`${plural(after.revoked.size, 'certificate')} will be revoked in total`]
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
    ...missingBaseWarning(trusted, 'admission', 'revocations and groups'),
    ...(lines.length === 0 ? ['renews the admission document: its content stays the same'] : lines),
    ...describePages(trusted, change, proposed)
  ]
}

function describePages(trusted: TrustState, { forgetPages = [] }: AdmissionChange, proposed: Proposed): string[] {
  const { document, rules, newPages } = proposed
  const paged = listRemovals(rules).filter(each => !includesRemoval(document, each))
  const [revocations, displaced] = [paged.filter(isRevocation).length, countDisplaced(trusted, proposed)]
  return [
    newPages.length > 0 &&
      `the document is full: ${plural(revocations, 'revocation')} and ${plural(paged.length - revocations, 'gone member')} are stored in further pages, which need Instar 0.5.0 at signers and members`,
    displaced > 0 && `WARNING: members with an Instar before 0.5.0 no longer see ${plural(displaced, 'revocation')}`,
    missingPages(trusted).some(hash => !forgetPages.includes(hash)) &&
      'WARNING: this peer lacks a page of the admission document. Its content stays in force, and is not shown here'
  ].filter(each => each !== false)
}

function describeExclusion({ peer, upToEpoch }: Exclusion): string {
  return upToEpoch === undefined
    ? `revokes: ${peer}; all peers ignore its announcements`
    : `gone: ${peer}; other peers do not wait for it until it restarts (after start ${upToEpoch})`
}

function describeToken(before: Token | undefined, token: Token, isLapsed: boolean): readonly string[] {
  if (!isLapsed && isDeepStrictEqual(before, token)) return []
  const secret = before === undefined ? 'new' : before.key === token.key ? 'same secret' : 'ANOTHER secret'
  return [
    `token ${token.name} (${secret}, key ${token.key.slice(0, 16)}): may call ${scopeWords(token)} until ${token.expires}`
  ]
}

function describeGroup(
  before: GroupConfiguration | undefined,
  group: GroupConfiguration,
  isLapsed: boolean
): readonly string[] {
  const size = `${plural(group.members.length, 'member')}, at most ${group.limit} down at once`
  if (before?.configuration === group.configuration) {
    return isLapsed ? [`group ${group.group}: configuration ${group.configuration}, as before: ${size}`] : []
  }
  const added = group.members.filter(each => before?.members.includes(each) !== true)
  const removed = (before?.members ?? []).filter(each => !group.members.includes(each))
  return [
    `group ${group.group}: configuration ${before?.configuration ?? 'none'} → ${group.configuration}, ${size}${before === undefined || before.limit === group.limit ? '' : listOf([`before ${before.limit}`])}`,
    ...removed.map(each => `  removes: ${each}`),
    ...added.map(each => `  adds: ${each}`)
  ]
}
