import { epochMax, peerIdSchema, tokenSchema, type Token } from '@instar/formats'
import * as z from 'zod'
import { jsonField, type JsonObject } from './canonical-json.js'
import { parseTargetValue, readEmbeddedTargetValues, sha256HexSchema } from './target-entry.js'

const groupName = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/

/** The schema for the serial number of a certificate or an invitation. */
export const serialNumberSchema = z.string().regex(/^[0-9a-f]{32}$/)
const revokedValueSchema = z.strictObject({
  format: z.literal(1),
  serials: z.array(serialNumberSchema).refine(isAscending, 'not in ascending order')
})
export const exclusionSchema = z.strictObject({
  peer: peerIdSchema,
  /** The peer stays excluded until its epoch exceeds this value. If the value is absent, the exclusion is permanent. */
  upToEpoch: z.int().min(1).max(epochMax).optional()
})
const excludedValueSchema = z.strictObject({
  format: z.literal(1),
  peers: z.array(exclusionSchema).refine(each => isAscending(each.map(({ peer }) => peer)), 'not in ascending order')
})
const tokensValueSchema = z.strictObject({
  format: z.literal(1),
  tokens: z
    .array(tokenSchema)
    .refine(each => isAscending(each.map(({ name }) => name)), 'not in ascending order')
    .refine(each => new Set(each.map(({ key }) => key)).size === each.length, 'two tokens have the same key')
})
export const groupConfigurationSchema = z
  .strictObject({
    format: z.literal(1),
    group: z.string().regex(groupName),
    configuration: z.int().min(1),
    /** The sha-256 of the group's previous configuration, in canonical form. The first configuration uses the network id instead. */
    previous: sha256HexSchema,
    members: z.array(peerIdSchema).min(1).refine(isAscending, 'not in ascending order'),
    /** How many members may be down at the same time. */
    limit: z.int().min(1)
  })
  .refine(({ limit, members }) => limit <= members.length, 'its limit is above the number of its members')

const supportSchema = z.array(peerIdSchema).refine(isAscending).default([])

/**
 * The schemas of all values in an admission document. Never add a field, because older releases would reject the document and so miss its
 * revocations (§16).
 */
export const admissionSchemas = {
  revoked: revokedValueSchema,
  excluded: excludedValueSchema,
  tokens: tokensValueSchema,
  group: groupConfigurationSchema
}

/** The signed and numbered list of a group's members (§3). */
export type GroupConfiguration = Readonly<z.infer<typeof groupConfigurationSchema>>
/**
 * An excluded peer. Other peers ignore its announcements.
 * - Without `upToEpoch`, the peer is revoked.
 * - With `upToEpoch`, the peer is declared gone: other peers stop waiting for it until it restarts.
 */
export type PeerExclusion = Readonly<z.infer<typeof exclusionSchema>>

/** The content of an admission document: the revocations, the tokens of clients, the members of each group, and the support members. */
export interface AdmissionMetadata {
  /** Serial numbers of revoked certificates and invitations. */
  readonly revoked: ReadonlySet<string>
  readonly excluded: ReadonlyMap<string, PeerExclusion>
  /** The tokens of clients, by name. */
  readonly tokens: ReadonlyMap<string, Token>
  readonly groups: ReadonlyMap<string, GroupConfiguration>
  /**
   * The ids of the support members. Support members may read the output that other members share. In a private network, they may also read
   * the members' names.
   */
  readonly support: ReadonlySet<string>
  /**
   * Links to the document's overflow pages. Present only if some revocations, or some entries that declare members gone, did not fit into
   * the document.
   */
  readonly links?: readonly PageLink[]
}

/** The empty admission rules, which apply while a peer has no admission document. */
export const emptyAdmissionMetadata: AdmissionMetadata = Object.freeze({
  revoked: new Set<string>(),
  excluded: new Map<string, never>(),
  tokens: new Map<string, never>(),
  groups: new Map<string, never>(),
  support: new Set<string>()
})

/** An admission document's link to its overflow pages: the hash of the first page, and whether any page contains a revocation. */
interface PageLink {
  readonly hash: string
  readonly hasRevocations: boolean
}

const pageLinkPattern = /^([GR])([z1-9a-f]{64})seePages$/

/**
 * Encodes the link to the overflow pages as an entry that declares a member gone. The entry has a fake peer id, which contains the first
 * page's hash and belongs to no key.
 *
 * Signed documents have the link in this form, and Instar 0.5.0 looks for it nowhere else. A command from before 0.5.0 copies such an entry
 * into the next document, so it does not lose the revocations in the pages (§16).
 *
 * Each digit 0 of the hash is written as z, because peer ids use base 58, which has no 0.
 */
export function encodePageLinkAsExclusion({ hash, hasRevocations }: PageLink): PeerExclusion {
  return { peer: `${hasRevocations ? 'R' : 'G'}${hash.replaceAll('0', 'z')}seePages`, upToEpoch: 1 }
}

/**
 * Decodes the link to the overflow pages, which {@link encodePageLinkAsExclusion} has disguised as the exclusion of a fake peer. Returns
 * undefined for the exclusion of a real peer.
 */
export function exclusionToPageLink({ peer }: PeerExclusion): PageLink | undefined {
  const [, kind, hash] = pageLinkPattern.exec(peer) ?? []
  return hash === undefined ? undefined : { hash: hash.replaceAll('z', '0'), hasRevocations: kind === 'R' }
}

export const revokedSerialsTargetPath = 'admission/revoked'
export const excludedPeersTargetPath = 'admission/excluded'
export const tokensTargetPath = 'admission/tokens'
const groupPrefix = 'admission/group-'

export function groupTargetPath(group: string): string {
  return `${groupPrefix}${group}`
}

/** Reads the content of an admission document. @throws TypeError if the body is not an admission document */
export function readAdmissionMetadata(signed: JsonObject): AdmissionMetadata {
  const values = readEmbeddedTargetValues(signed)
  const revoked = values.get(revokedSerialsTargetPath)
  const tokens = values.get(tokensTargetPath)
  const excluded = values.get(excludedPeersTargetPath)
  const entries =
    excluded === undefined ? [] : parseTargetValue(excludedValueSchema, excludedPeersTargetPath, excluded).peers
  const links = entries.flatMap(each => exclusionToPageLink(each) ?? [])
  return {
    revoked: new Set(
      revoked === undefined ? [] : parseTargetValue(revokedValueSchema, revokedSerialsTargetPath, revoked).serials
    ),
    excluded: new Map(entries.filter(each => exclusionToPageLink(each) === undefined).map(each => [each.peer, each])),
    tokens: new Map(
      tokens &&
        parseTargetValue(tokensValueSchema, tokensTargetPath, tokens).tokens.map(each => [each.name, each] as const)
    ),
    groups: readGroups(values),
    support: readSupport(signed),
    ...(links.length > 0 && { links })
  }
}

/**
 * Reads the ids of the support members. The ids are stored in the field `signed.instar` and not as a TUF target entry, because older
 * releases would reject an unknown entry (§16).
 */
function readSupport(signed: JsonObject): ReadonlySet<string> {
  const parsed = supportSchema.safeParse(jsonField(jsonField(signed, 'instar'), 'marked'))
  if (!parsed.success) throw new TypeError('its list of support members is malformed')
  return new Set(parsed.data)
}

function readGroups(values: ReadonlyMap<string, JsonObject>): ReadonlyMap<string, GroupConfiguration> {
  const groups = new Map<string, GroupConfiguration>()
  for (const [path, value] of values) {
    if (path === revokedSerialsTargetPath || path === excludedPeersTargetPath || path === tokensTargetPath) continue
    if (!path.startsWith(groupPrefix)) throw new TypeError(`target ${path} does not belong in an admission document`)
    const configuration = parseTargetValue(groupConfigurationSchema, path, value)
    if (groupTargetPath(configuration.group) !== path)
      throw new TypeError(`target ${path} is for group ${configuration.group}`)
    groups.set(configuration.group, configuration)
  }
  return groups
}

/** Checks that the list is in strictly ascending order. This rules out duplicates, so equal sets are always written identically. */
function isAscending(list: readonly string[]): boolean {
  return list.every((each, i) => i === 0 || (list[i - 1] as string) < each)
}
