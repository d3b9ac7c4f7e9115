import { hasService } from '@instar/core'
import { formatShortPeerIds, InstarError, omitUndefined, reportsFailure, shortenPeerId } from '@instar/formats'
import type { PeerStatus, WhyReport } from '@instar/node/control'
import type {
  AdmissionChange,
  AdmissionMetadata,
  GroupConfiguration,
  PeerExclusion,
  TrustState
} from '@instar/signer/internal'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import type { CommandOutput, Io } from '../io.js'
import { collectOptionValues, parseCount, parseVersion } from '../options/values.js'
import { resolvePeerIdsForSigning } from '../control/resolve-peer.js'
import { selectMembersByCertificate } from '../signing/certificates.js'
import { addAdmissionOptions, publishAdmissionChange, type SignAndPublishOptions } from '../signing/sign-and-publish.js'
import { renewMemberCertificates } from '../signing/renew.js'
import { maybeOpenKeystore } from '../trust/keystore.js'
import { withCompleteExclusionList } from '../trust/fetch-trust.js'

export function addMemberCommands(member: CliCommand): void {
  for (const add of [addRevoke, addGone, addGroup]) add(member)
}

interface RevokeOptions extends SignAndPublishOptions {
  readonly undo?: true
  readonly support?: true
  readonly failed?: number
  readonly blocking?: number
}

function addRevoke(member: CliCommand): void {
  const command = member
    .command('revoke')
    .argument('[peers...]', 'names or ids of peers, or serial numbers of certificates or invitations')
    .summary('revoke peers, certificates or invitations')
    .description(
      'Use this if a peer misbehaves or its key was stolen. The revoked peer then has no influence on upgrades, even if it has a valid certificate. It can still connect, but other peers refuse its calls. You can also revoke a certificate or an invitation by its serial number. Revoking an invitation revokes all certificates that came from it. Revoking a peer also revokes the invitation that it joined with, unless other peers used the same invitation. If they did, the invitation stays valid, and the command lists those peers. The command signs and publishes the next admission document.'
    )
    .option(
      '--failed <version>',
      'also revoke all other admitted peers that report a failure of this version',
      parseVersion
    )
    .option(
      '--blocking <version>',
      'also revoke the peers that this peer waits for before it upgrades to this version; some schedules name only a sample of them',
      parseVersion
    )
    .option(
      '--undo',
      'undo instar member revoke or instar member gone for these peers, or drop a missing page of the admission document, given by its hash'
    )
    .option('--support', 'make these support members ordinary members again')
    .notWith('--support', ['--undo', '--failed', '--blocking'])
    .examples(
      'instar member revoke berlin …LGsjwLE2 --keys ./keys',
      'instar member revoke 3f0c9a5be1d24c78a6b0d1e2f3a4b5c6 --keys ./keys --yes',
      'instar member revoke --failed 7 --keys ./keys',
      'instar member revoke --undo …vnc6iDEp --keys ./keys'
    )
    .run(async (io, given: readonly string[], options: RevokeOptions) => {
      const { failed, blocking } = options
      if (given.length === 0 && failed === undefined && blocking === undefined)
        throw new InstarError(
          'BadInput',
          'Name the peers or serials to revoke, or give a version with --failed or --blocking.'
        )
      if (options.undo === true && given.length > 0 && given.every(each => pageHashPattern.test(each))) {
        await publishAdmissionChange(trusted => buildPageRemoval(given, trusted, io), options, io)
        return
      }
      const { effectiveAdmissionRules, latestAdmissionRules } = await import('@instar/signer/internal')
      const { status, names } = await withControlClient(options, io, async client => {
        const status = await withCompleteExclusionList(await client.wholeStatus(), client)
        const names = [...given]
        if (failed !== undefined) names.push(...listFailedPeers(failed, status))
        if (blocking !== undefined)
          names.push(...listBlockingPeers(blocking, await client.why(undefined, knownPeersMax), status))
        return { status, names }
      })
      const named = await resolveRevocationTargets(names, status, io)
      if (options.support === true) {
        await publishAdmissionChange(trusted => buildSupportRemoval(named, latestAdmissionRules(trusted)), options, io)
        return
      }
      if (options.undo === true) {
        await publishAdmissionChange(
          trusted => buildRevocationUndo(named, effectiveAdmissionRules(trusted)),
          options,
          io
        )
        if (named.peers.length > 0)
          io.line('An invitation stays revoked. To readmit a peer that joined with it, run instar member admit.')
        return
      }
      const change = buildRevocation(named, status, io)
      const signing = await readmitWitnessedMembers(named, status, options, io)
      // The revocation list keeps the serial numbers of certificates even after these have expired. Otherwise a revoked peer would look
      // like a member whose certificate has merely expired, and a renewal would admit it again.
      await publishAdmissionChange(() => change, signing, io)
    })
  addAdmissionOptions(command, 'revocation.json')
}

/**
 * Signs new certificates for the members whose witness is being revoked. Without new certificates, these members would lose their
 * membership when the invitation expires.
 *
 * Returns the options for signing the revocation. They contain the keystore if this function has opened it.
 */
async function readmitWitnessedMembers(
  { peers, serials }: RevocationTargets,
  status: PeerStatus,
  options: RevokeOptions,
  io: Io
): Promise<RevokeOptions> {
  const named = new Set([...peers, ...serials])
  const members = selectMembersByCertificate(
    status,
    ({ witness = '', invitation = '', serial }) => named.has(witness) && !named.has(invitation) && !named.has(serial)
  ).filter(({ peer }) => !named.has(peer))
  if (members.length === 0) return options
  io.line(
    'These members joined through a peer that you revoke, so they need new certificates. Revoke any that you do not know.'
  )
  const signing = { ...options, ...omitUndefined({ keystore: await maybeOpenKeystore(options, io) }) }
  await renewMemberCertificates(members, signing, io)
  return signing
}

/** Returns the other admitted peers that report a failure of a version. @throws InstarError BadInput if there are no such peers */
function listFailedPeers(version: number, { peers }: PeerStatus): readonly string[] {
  const failed = peers.filter(
    ({ admitted, versions }) => admitted && versions.some(each => each.version === version && reportsFailure(each))
  )
  if (failed.length > 0) return failed.map(({ peer }) => peer)
  throw new InstarError(
    'BadInput',
    `Nothing was changed, because no other admitted peer reports a failure of version ${version}.`
  )
}

/** An upper bound on the number of peers that one peer knows. Passed as the limit of a `why` request, it makes the report list all peers. */
const knownPeersMax = 100_000

/**
 * Returns the other peers that this peer waits for before it can upgrade to `version`.
 *
 * @throws InstarError BadInput if there are no such peers. Also if they are most of the network, which only means that the version is still
 *   spreading
 */
function listBlockingPeers(version: number, { versions }: WhyReport, status: PeerStatus): readonly string[] {
  const gates = versions.find(each => each.version === version)?.gates ?? []
  // Use only the first closed gate. The peers that later gates wait for may be honest, and may merely be stuck at that same first gate.
  const peers = (gates.find(({ open }) => !open)?.waitsFor ?? []).filter(peer => peer !== status.peer)
  const size = status.peers.filter(({ admitted }) => admitted).length + 1
  if (peers.length > 0 && peers.length <= size / 2) return peers
  const reason =
    peers.length === 0
      ? `this peer does not wait for other peers to upgrade to version ${version}: run the command at a peer that waits`
      : `version ${version} waits for most of the network (${peers.length} of ${size} peers): let the version spread, or name the peers`
  throw new InstarError('BadInput', `Nothing was changed, because ${reason}.`)
}

const serialPattern = /^[0-9a-f]{32}$/
const pageHashPattern = /^[0-9a-f]{64}$/

interface RevocationTargets {
  readonly serials: readonly string[]
  readonly peers: readonly string[]
}

async function resolveRevocationTargets(
  names: readonly string[],
  status: PeerStatus,
  io: Io
): Promise<RevocationTargets> {
  const { serials = [], peers = [] } = Object.groupBy(names, name => (serialPattern.test(name) ? 'serials' : 'peers'))
  return { serials: [...new Set(serials)], peers: await resolvePeerIdsForSigning(peers, status, io) }
}

function buildRevocation(
  { serials, peers }: RevocationTargets,
  status: PeerStatus,
  output: CommandOutput
): AdmissionChange {
  const known = [{ peer: status.peer, certificate: status.admission.certificate }, ...status.peers]
  const named = new Set([...peers, ...serials])
  const guests = Map.groupBy(
    known.filter(({ peer }) => !named.has(peer)),
    ({ certificate }) => certificate?.invitation
  )
  /** Returns the peers that joined with this invitation, except those that the user has named for revocation. */
  const guestsOf = (invitation: string): readonly string[] => guests.get(invitation)?.map(({ peer }) => peer) ?? []
  for (const guest of serials.flatMap(guestsOf)) output.line(`This revokes the certificate of ${guest} as well.`)
  const invitations = known.flatMap(({ peer, certificate }) => (named.has(peer) ? (certificate?.invitation ?? []) : []))
  const shared = new Set(invitations.filter(each => !named.has(each) && guests.has(each)))
  for (const invitation of shared)
    output.line(
      `The invitation of a revoked peer can still admit new peers. It was not revoked, because ${formatShortPeerIds(guestsOf(invitation))} joined with it too. Admit those peers by name (instar member admit --all), then revoke the invitation (instar member revoke ${invitation}).`
    )
  const revoke = [...serials, ...invitations.filter(each => !shared.has(each))]
  return { revoke: [...new Set(revoke)], exclude: peers.map(peer => ({ peer })) }
}

/**
 * Builds the change to the network's admission rules for `instar member revoke --undo`.
 * @throws InstarError BadInput if a named peer or certificate is neither revoked nor declared gone
 */
function buildRevocationUndo(
  { serials, peers }: RevocationTargets,
  { revoked: held, excluded }: AdmissionMetadata
): AdmissionChange {
  const counts = [...serials.filter(each => !held.has(each)), ...peers.filter(each => !excluded.has(each))]
  if (counts.length === 0) return { forget: serials, readmit: peers }
  throw new InstarError(
    'BadInput',
    `Nothing was changed, because these are neither revoked nor declared gone: ${counts.join(', ')}.`
  )
}

/**
 * Builds a change that gives up missing pages (separately stored parts) of the admission document. The change repeats the revocations and
 * exclusions that this peer still has from earlier pages.
 * @throws InstarError BadInput if a named page is not missing
 */
async function buildPageRemoval(
  forgetPages: readonly string[],
  trusted: TrustState,
  output: CommandOutput
): Promise<AdmissionChange> {
  const { latestAdmissionRules, admissionRulesWithReceivedPages, missingAdmissionPages } =
    await import('@instar/signer/internal')
  const other = forgetPages.find(hash => !missingAdmissionPages(trusted).includes(hash))
  if (other !== undefined)
    throw new InstarError(
      'BadInput',
      `Nothing was changed, because ${other} is not a missing page: instar network show lists those.`
    )
  const [known, listed] = [latestAdmissionRules(trusted), admissionRulesWithReceivedPages(trusted)]
  const revoke = [...known.revoked].filter(each => !listed.revoked.has(each))
  const exclude = [...known.excluded.values()].filter(each => listed.excluded.get(each.peer) !== each)
  if (revoke.length + exclude.length === 0)
    output.line(
      'This peer has stored no entry of the missing pages, so this change READMITS all peers that those pages revoke. A long-standing member may still have the entries: run the command there if you can.'
    )
  return { forgetPages, revoke, exclude }
}

/**
 * Builds the change to the network's admission rules for `instar member revoke --support`.
 * @throws InstarError BadInput if a peer is not a support member
 */
function buildSupportRemoval({ serials, peers }: RevocationTargets, { support }: AdmissionMetadata): AdmissionChange {
  const others = [...serials, ...peers.filter(each => !support.has(each))]
  if (others.length === 0) return { unmark: peers }
  throw new InstarError(
    'BadInput',
    `Nothing was changed, because these are not support members: ${others.join(', ')}. instar network show lists those.`
  )
}

function addGone(member: CliCommand): void {
  const command = member
    .command('gone')
    .argument('<peers...>', 'names or ids of peers')
    .summary('declare lost peers gone, so that no peer waits for them')
    .description(
      'Use this when a machine is lost or switched off permanently. The other peers then no longer wait for the lost peer to upgrade, and may stop serving the old version that it ran. The command signs and publishes the next admission document. If the lost peer ever starts again, the other peers automatically stop treating it as gone.'
    )
    .examples('instar member gone berlin --keys ./keys')
    .run(async (io, names: readonly string[], options: SignAndPublishOptions) => {
      const status = await withControlClient(options, io, async client =>
        withCompleteExclusionList(await client.wholeStatus(), client)
      )
      const peers = await resolvePeerIdsForSigning(names, status, io)
      const named = new Set(peers)
      const up = status.peers.filter(({ peer, reachable }) => reachable && named.has(peer)).map(({ peer }) => peer)
      if (up.length > 0)
        io.line(
          `${formatShortPeerIds(up)} ${up.length === 1 ? 'seems' : 'seem'} to be up. If a gone peer is still running, other peers ignore it until it restarts.`
        )
      const exclude = toGoneEntries(peers, status)
      await publishAdmissionChange(() => ({ exclude }), options, io)
    })
  addAdmissionOptions(command, 'gone.json')
}

/**
 * Builds the entries of the admission document that declare peers gone, so that no other peer waits for them. Each entry contains the
 * peer's epoch, so the entry stops applying if the peer starts again.
 *
 * @throws InstarError BadInput if a peer cannot be declared gone
 */
function toGoneEntries(named: readonly string[], { peer: self, peers, admission }: PeerStatus): PeerExclusion[] {
  const excluded = new Map(admission.excluded.map(each => [each.peer, each.upToEpoch]))
  const epochs = new Map(peers.map(each => [each.peer, each.epoch]))
  return named.map(peer => {
    if (peer === self) throw new InstarError('BadInput', `${shortenPeerId(peer)} is the local peer, and it is running.`)
    if (excluded.has(peer) && excluded.get(peer) === undefined)
      throw new InstarError('BadInput', `${shortenPeerId(peer)} is revoked, so no peer waits for it.`)
    // The user may name a member that is already declared gone. The local peer has deleted the announcements of such a member, so take its
    // epoch from the existing exclusion.
    const upToEpoch = epochs.get(peer) ?? excluded.get(peer)
    if (upToEpoch !== undefined) return { peer, upToEpoch }
    throw new InstarError('BadInput', `${shortenPeerId(peer)} has never sent an announcement, so no peer waits for it.`)
  })
}

interface GroupOptions extends SignAndPublishOptions {
  readonly add?: readonly string[]
  readonly remove?: readonly string[]
  readonly limit?: number
}

function addGroup(member: CliCommand): void {
  const command = member
    .command('group')
    .argument('<name>', 'the name of the group')
    .summary('change the members and the limit of a replica group')
    .description(
      'Sets which peers belong to a replica group, and how many of them may be down at the same time. When that limit is reached, no upgrade, revert or change of the configuration takes another member down. Without a group, only one peer of a replicated program may be down at a time. Once one such peer is in a group, the other peers do not upgrade until they are in a group too. The command creates the group if it does not exist. It signs and publishes the new settings of the group.'
    )
    .option('--add <peer>', 'add this peer; may be repeated', collectOptionValues)
    .option('--remove <peer>', 'remove this peer; may be repeated', collectOptionValues)
    .option('--limit <n>', 'how many members may be down at the same time (default: as before, or 1)', parseCount)
    .examples(
      'instar member group north --add oslo --add turku --limit 1 --keys ./keys',
      'instar member group north --remove turku --keys ./keys'
    )
    .run(async (io, name: string, options: GroupOptions) => {
      const status = await withControlClient(options, io, client => client.wholeStatus())
      const add = await resolvePeerIdsForSigning(options.add ?? [], status, io)
      const remove = await resolvePeerIdsForSigning(options.remove ?? [], status, io)
      // A member may go down only after the other members of its group grant it a slot. A peer without a service never grants one, so it
      // would block the whole group.
      const idle = [status, ...status.peers].find(each => add.includes(each.peer) && !hasService(each))
      if (idle !== undefined)
        throw new InstarError('BadInput', `${idle.peer} has no service, so it cannot be in a group.`)
      await publishAdmissionChange(
        async trusted => ({ groups: [await buildNextGroup(name, { ...options, add, remove }, trusted)] }),
        options,
        io
      )
    })
  addAdmissionOptions(command, 'group.json')
}

/** Returns the new members and limit of a group. @throws InstarError BadInput if the options do not fit the group */
async function buildNextGroup(
  group: string,
  { add = [], remove = [], limit }: GroupOptions,
  trusted: TrustState
): Promise<GroupConfiguration> {
  const { effectiveAdmissionRules, buildNextGroupConfiguration } = await import('@instar/signer/internal')
  const known = effectiveAdmissionRules(trusted).groups.get(group)
  const notMember = remove.find(each => known?.members.includes(each) !== true)
  if (notMember !== undefined) throw new InstarError('BadInput', `${notMember} is not in group ${group}.`)
  const members = [...(known?.members ?? []), ...add].filter(each => !remove.includes(each))
  if (members.length === 0)
    throw new InstarError('BadInput', `Group ${group} would be empty: name its members with --add.`)
  const next = { group, members, limit: limit ?? known?.limit ?? 1 }
  if (next.limit < 1 || next.limit > members.length)
    throw new InstarError(
      'BadInput',
      `The limit of group ${group} must be between 1 and its number of members, ${members.length}.`
    )
  return buildNextGroupConfiguration(trusted, next)
}
