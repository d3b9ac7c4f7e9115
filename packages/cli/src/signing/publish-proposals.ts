import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import {
  appendVersion,
  errorCodeOf,
  flattenStrategy,
  formatCount,
  formatDuration,
  formatShortPeerIds,
  ignoreErrorCode,
  InstarError,
  listVersionBundles,
  satisfiesInstarRequirement,
  shortenPeerId,
  stripFullStop,
  type Descriptor
} from '@instar/formats'
import type {
  DocumentVerdict,
  NeighbourTrustDocumentVersions,
  PeerStatus,
  TrustDocumentSubmission
} from '@instar/node/control'
import { assertNotForked, assertPublishable } from '@instar/planner'
import type { Proposal, PublishableDocuments, TrustState } from '@instar/signer/internal'
import { findDeltaBaseBundles, listBundlesToUpload, uploadBundles } from '../authoring/upload-bundles.js'
import { maybeFetchBundle, replicateBundleToMember } from '../control/bundle-copies.js'
import { retryAcrossPeerRestarts, withControlClient } from '../control/connect.js'
import type { ControlClient } from '../control/control-client.js'
import { CommandRefusedError, SignaturesNeededError } from '../exit-code.js'
import type { CommandOutput, Io } from '../io.js'
import { confirmIfIrreversible, type IrreversibleUpgradeOptions } from '../options/confirm.js'
import { type DryRunOptions, type PeerCommandOptions, resolveDataDirectory } from '../options/global.js'
import type { KeystoreCommandOptions } from '../options/keystore.js'
import type { PropagationWaitOptions } from '../options/proposal.js'
import { findOnlineKeys, maybeOpenKeystore } from '../trust/keystore.js'
import { fetchTrustAllowingNoVersions, fetchTrustState, predictTrustAfterProposals } from '../trust/fetch-trust.js'
import type { VisitorPeerOptions } from './visitor-peer.js'

export interface PublishProposalOptions
  extends
    DryRunOptions,
    KeystoreCommandOptions,
    PropagationWaitOptions,
    IrreversibleUpgradeOptions,
    VisitorPeerOptions {
  /** Publishes an upgrade even if the start time in its schedule has already passed. */
  readonly late?: true
}

/** A proposal that has enough signatures to be published, and its file. */
export interface SignedProposalFile {
  readonly proposal: Proposal
  readonly path: string
}

/**
 * Publishes fully signed proposals, in the given order, after uploading their bundles.
 * 1. Fetch the newest documents from all reachable peers, to detect a conflicting document with the same number.
 * 2. Give the signed documents to the local peer.
 * 3. Sign a new snapshot and timestamp, if the keystore has the online keys. If not, wait until a peer signs them.
 * 4. Wait until other members have the bundles.
 *
 * @throws InstarError ProposalOutdated, ProposalConflict, NotTrusted, or Timeout if no peer signs a new timestamp in time
 */
export function publishProposals(
  ready: readonly SignedProposalFile[],
  options: PublishProposalOptions,
  io: Io
): Promise<PublicationResult> {
  return runPublication(ready, options, io).catch(async (thrown: unknown) => {
    // If publishing an upgrade fails, check for a fork. A fork can cause any of these failures, so report the fork instead of the original
    // error. Skip this check for other kinds of proposals, because their purpose may be to resolve the fork.
    if (ready.every(each => each.proposal.kind === 'upgrade'))
      await withControlClient(options, io, client => client.status()).then(assertNotForked, () => undefined)
    throw thrown
  })
}

async function runPublication(
  ready: readonly SignedProposalFile[],
  options: PublishProposalOptions,
  io: Io
): Promise<PublicationResult> {
  const { proposedDocumentNumber } = await import('@instar/signer/internal')
  const isDry = options.dryRun === true
  const proposals = ready.map(each => each.proposal)
  const [missed] = proposals.flatMap(proposal => describeMissedStartTimes(proposal, io.now()))
  if (missed !== undefined && options.late !== true)
    throw new CommandRefusedError(
      `Nothing was published: ${missed}. Build the release again with a later time, or run instar proposal publish with --late.`
    )
  for (const { proposal } of isDry ? [] : ready)
    if (proposal.kind === 'upgrade') await confirmIfIrreversible(proposal.change.descriptor, options, io, 'publish')
  if (!isDry) await uploadAllBundles(ready, options, io)
  const finished = await withControlClient(options, io, async client => {
    await syncWithNeighbours(client, io)
    const finished = await finalizeProposals(proposals, client, options, io)
    if (!isDry) await submitDocuments(client, finished, io)
    return finished
  })
  if (!isDry && options.isVisitor === true) await waitUntilMemberHasDocuments(finished.state, options, io)
  for (const { record, text } of ready.map(({ proposal }) =>
    describePublishedProposal(proposal, proposedDocumentNumber(proposal))
  )) {
    io.result(isDry ? { ...record, dryRun: true } : record, () =>
      isDry ? `Would publish ${text}.` : `${upperFirst(text)} is published.`
    )
  }
  if (isDry || options.wait === 0) return finished
  // Retry across restarts, because publishing an update of Instar, or a halt of that update, can restart the local peer.
  const attempt = () => waitForPropagation(proposals, finished, options, io)
  await (existsSync(join(resolveDataDirectory(options, io), 'launcher'))
    ? retryAcrossPeerRestarts(attempt, io)
    : attempt())
  return finished
}

/** A publication this soon after the start of a schedule still counts as on time. */
const lateStartGraceMs = 10 * 60_000

/**
 * Describes each fixed start time in a proposal's schedules that has passed since the proposal was built. A late publication postpones a
 * schedule's deadline, but not such a start time.
 */
export function describeMissedStartTimes(proposal: Proposal, nowMs: number): readonly string[] {
  if (proposal.kind !== 'upgrade') return []
  const { classes, createdAt, instar } = proposal.change.descriptor
  return (instar ? [instar] : classes)
    .flatMap(({ schedule }) => flattenStrategy(schedule.strategy))
    .flatMap(part => ('time' in part ? part.time : []))
    .filter(time => Date.parse(createdAt) < Date.parse(time) && Date.parse(time) + lateStartGraceMs < nowMs)
    .map(time => `the schedule was to begin at ${time}, so peers would begin as soon as it is published`)
}

/**
 * Waits until a member has the new documents. This is needed with `--ticket`, whose temporary peer loses its own copies when the command
 * ends.
 * @throws InstarError Unreachable
 */
async function waitUntilMemberHasDocuments(state: TrustState, options: PeerCommandOptions, io: Io): Promise<void> {
  await withControlClient(options, io, async client => {
    for (;;) {
      const holders = (await client.catchUp()).filter(each => isNeighbourUpToDate(each, state)).map(each => each.peer)
      if ((await client.wholeStatus()).peers.some(each => each.admitted && holders.includes(each.peer))) return
      await pause(pollIntervalMs)
    }
  }).catch((thrown: unknown) => {
    if (errorCodeOf(thrown) !== 'Timeout') throw thrown
    const message = `No member has confirmed the signed documents within ${formatDuration(options.timeout)}: try again with instar proposal publish.`
    throw new InstarError('Unreachable', message, { cause: thrown })
  })
}

/** Lets the local peer fetch the newest documents from its neighbours, and prints a note if some neighbours did not respond. */
async function syncWithNeighbours(client: ControlClient, output: CommandOutput): Promise<void> {
  const peers = await client.catchUp()
  const silent = peers.filter(each => each.heads === undefined)
  if (silent.length === 0) return
  output.line(output.style('yellow', `Note: ${silent.length} of ${peers.length} connected peers did not respond.`))
}

async function finalizeProposals(
  proposals: readonly Proposal[],
  client: ControlClient,
  options: PublishProposalOptions,
  io: Io
): Promise<PublicationResult> {
  const { buildPublishableDocuments } = await import('@instar/signer/internal')
  const trusted = await fetchTrustState(client)
  const signed = await buildPublishableDocuments(proposals, trusted, undefined, io.now()).catch(
    rethrowAsSignaturesNeeded
  )
  for (const [i, proposal] of proposals.entries()) {
    if (proposal.kind !== 'admission') continue
    const { state } = await buildPublishableDocuments(proposals.slice(0, i), trusted, undefined, io.now())
    await assertPagesAreKept(proposal, state, options)
  }
  // Apply all proposals before searching the keystore for the snapshot and timestamp keys, because a proposal can replace those keys.
  const keystore = await maybeOpenKeystore(options, io)
  const onlineKeys = keystore && (await findOnlineKeys(keystore, signed.state))
  if (onlineKeys === undefined) return { ...signed, joined: false }
  const joined = await buildPublishableDocuments(proposals, trusted, onlineKeys, io.now())
  return { ...joined, joined: joined.state.targets !== undefined }
}

/**
 * Rethrows an error of `buildPublishableDocuments`. An error about missing signatures, which is recognised by the `threshold` in its detail, is
 * converted to `SignaturesNeeded`.
 */
function rethrowAsSignaturesNeeded(thrown: unknown): never {
  const isUnsigned = thrown instanceof InstarError && thrown.code === 'NotTrusted' && 'threshold' in thrown.detail
  throw isUnsigned ? new SignaturesNeededError(thrown.message) : thrown
}

export interface PublicationResult extends PublishableDocuments {
  /** Whether this command signed the new timestamp itself. If false, the command waits for a peer to sign the timestamp. */
  readonly joined: boolean
}

/** Uploads the bundles of all upgrades. `--timeout` does not limit the upload, because the files of a program can take minutes. */
async function uploadAllBundles(
  ready: readonly SignedProposalFile[],
  options: PublishProposalOptions,
  io: Io
): Promise<void> {
  const proposals = ready.map(each => each.proposal)
  if (proposals.every(each => each.kind !== 'upgrade')) return
  const { buildPublishableDocuments } = await import('@instar/signer/internal')
  // Check the proposals before the slow upload, so that the author learns at once if they cannot be published.
  await withControlClient(options, io, async client => {
    await client.catchUp()
    await buildPublishableDocuments(proposals, await fetchTrustState(client), undefined, io.now()).catch(
      rethrowAsSignaturesNeeded
    )
    const status = await client.wholeStatus()
    let { log } = await fetchTrustAllowingNoVersions(client, io.now())
    for (const { kind, change } of proposals)
      if (kind === 'upgrade' && change.descriptor.version === log.length + 1)
        assertPublishable((log = appendVersion(log, change.descriptor)), status, options)
  })
  for (const { proposal, path } of ready)
    await withControlClient(
      options,
      io,
      client => uploadProposalBundles({ proposal, path }, client, options, io),
      'endless'
    )
}

async function uploadProposalBundles(
  { proposal, path }: SignedProposalFile,
  client: ControlClient,
  options: PublishProposalOptions,
  io: Io
): Promise<void> {
  if (proposal.kind !== 'upgrade') return
  const folder = join(dirname(path), 'bundles')
  const { log } = await fetchTrustAllowingNoVersions(client, io.now())
  await uploadBundles(client, listBundlesToUpload(proposal.change.descriptor, log, folder), folder, (id, uploaded) =>
    io.result({ bundle: id, uploadedFiles: uploaded })
  )
  for (const [bundle, base] of findDeltaBaseBundles(proposal.change.descriptor, log)) {
    if (!(await client.bundle(bundle)).complete) continue
    await maybeFetchBundle(client, base, options.timeout, io)
    const slow = setTimeout(() => io.line('Comparing the code with the previous version…'), 2000)
    const deltaBytes = await client.makeDeltas(bundle, base).finally(() => clearTimeout(slow))
    if (deltaBytes > 0) io.result({ bundle, deltaBytes })
  }
}

/**
 * Waits until other members have the bundles of a published version, so that the code stays available without the local peer. There is
 * nothing to wait for if no other member is connected, or if none can read the version. In that case, and if the local peer is not
 * temporary, the function only prints a note.
 * @throws InstarError BundleUnavailable if no member makes progress with a bundle for `idleTimeoutMs`, ProposalConflict for a fork
 */
export function waitForBundleReplication(
  descriptor: Descriptor,
  options: PeerCommandOptions & VisitorPeerOptions,
  idleTimeoutMs: number,
  io: Io
): Promise<void> {
  const { version, instar } = descriptor
  const isStaying = options.isVisitor !== true
  const operation = async (client: ControlClient): Promise<void> => {
    const holders = new Set<string>()
    // Do not wait for members whose Instar is too old. Such members read only the descriptor's outline, which names no bundles, so they
    // never fetch the code (§16).
    if (isStaying && (await areLiveMembersTooOld(client, descriptor.runtime))) {
      warnOfSingleCopy(version, 'the live ones need a newer Instar', io)
      return
    }
    // Stop waiting if the version is forked, because members that follow the other upgrade never fetch this code.
    const assertWanted = async (): Promise<void> => assertNotForked(await client.status())
    for (const bundle of new Set(listVersionBundles(descriptor))) {
      if (!(await client.bundle(bundle)).complete) continue
      const copies = await replicateBundleToMember(client, bundle, idleTimeoutMs, io, assertWanted)
      const holder = copies.find(each => each.complete)?.peer
      if (holder !== undefined) holders.add(holder)
      else if (copies.length === 0 && isStaying && (await client.status()).admission.admitted) {
        warnOfSingleCopy(version, 'none is connected', io)
        return
      } else {
        const causes = copies.flatMap(({ peer, reason }) =>
          reason === undefined ? [] : [` (${shortenPeerId(peer)}: ${stripFullStop(reason)})`]
        )
        throw new InstarError(
          'BundleUnavailable',
          `Version ${version} is published, but no other member has its bundle ${bundle.slice(0, 16)}${causes[0] ?? ''}: ${isStaying ? 'keep this peer running, and ' : ''}try again with instar proposal publish.`,
          { detail: { bundle } }
        )
      }
    }
    if (holders.size > 0) io.result({ version, holders: [...holders] })
  }
  const attempt = () => withControlClient(options, io, operation, 'endless')
  return instar === undefined ? attempt() : retryAcrossPeerRestarts(attempt, io)
}

/** Whether other members are live, but none of them runs a release of Instar within the range `runtime`. */
async function areLiveMembersTooOld(client: ControlClient, runtime: string): Promise<boolean> {
  const listLive = (peers: PeerStatus['peers']) => peers.filter(each => each.admitted && each.reachable)
  const isTooOld = ({ instar }: { instar: string }): boolean => !satisfiesInstarRequirement(runtime, instar)
  // Check the short peer list in the status first. It usually gives the result, and the complete list can have megabytes.
  if (!listLive((await client.status()).peers).every(isTooOld)) return false
  const live = listLive(await client.peers())
  return live.length > 0 && live.every(isTooOld)
}

function warnOfSingleCopy(version: number, why: string, io: Io): void {
  const note = `Note: no other member has the code of version ${version} yet, because ${why}. Keep this peer running.`
  io.result({ version, holders: [] }, () => io.style('yellow', note))
}

function describePublishedProposal(
  proposal: Proposal,
  number: number
): { readonly record: object; readonly text: string } {
  if (proposal.kind === 'upgrade') {
    const { version, title } = proposal.change.descriptor
    return { record: { published: version }, text: `version ${version}, ${title},` }
  }
  return { record: { published: proposal.kind, number }, text: `${proposal.kind} ${number}` }
}

async function waitForPropagation(
  proposals: readonly Proposal[],
  finished: PublicationResult,
  options: PublishProposalOptions,
  io: Io
): Promise<void> {
  const upgrade = proposals.find(each => each.kind === 'upgrade')
  if (proposals.some(each => each.kind !== 'upgrade'))
    await reportDocumentPropagation(proposals, finished.state, options.wait, options, io)
  if (upgrade !== undefined) await reportVersionPropagation(upgrade.change.descriptor.version, options, io)
  for (const proposal of proposals)
    if (proposal.kind === 'upgrade')
      await waitForBundleReplication(proposal.change.descriptor, options, options.wait, io)
  await waitForFreshTimestamp(finished, options, options.wait, io)
}

/**
 * Waits until a new signed timestamp confirms the published documents, because no upgrade starts without such a timestamp.
 *
 * @throws InstarError Timeout
 */
export async function waitForFreshTimestamp(
  { state, joined, descriptor }: PublicationResult,
  options: PeerCommandOptions,
  waitMs: number,
  io: Io
): Promise<void> {
  const { listRolesNeedingRenewal } = await import('@instar/signer/internal')
  const missing = listRolesNeedingRenewal(state, io.now()).filter(role => role !== 'snapshot' && role !== 'timestamp')
  for (const role of missing) {
    io.line(
      `No upgrade starts until the holders of the ${role} keys sign the next document: instar network renew --role ${role}`
    )
  }
  // Do not wait for a new timestamp while another required document is still unsigned.
  if (joined || missing.length > 0) return
  if (!(await waitUntilTrustIsFresh(options, io, waitMs, descriptor !== undefined)))
    throw new InstarError(
      'Timeout',
      `The proposal is published, but no peer with online keys signed a new timestamp within ${formatDuration(waitMs)}. Until then, no upgrade starts. Start a peer with --online-keys, or ask a holder of the online keys to run instar network renew --keys <dir>.`
    )
}

async function reportVersionPropagation(version: number, options: PublishProposalOptions, io: Io): Promise<void> {
  // Wait until all reachable admitted peers know the version. On timeout, show the most recent counts.
  let [known, peers] = [0, 0]
  await waitForStatus({ ...options, timeout: options.wait }, io, status => {
    assertNotForked(status)
    peers = status.peerCounts.admitted - status.peerCounts.silent
    // The status omits retired versions. Treat such a version as known to all peers.
    known = status.versions.find(each => each.version === version)?.spread.known ?? peers
    return known === peers
  })
  io.result({ version, known, peers }, () =>
    known === peers
      ? `${peers === 0 ? 'This peer knows no other peers' : `All ${peers} other peers know the version`}. To follow the upgrade: instar status --watch`
      : `${known} of ${peers} other peers know the version after ${formatDuration(options.wait)}. To follow the upgrade: instar status --watch`
  )
}

function upperFirst(text: string): string {
  return text.slice(0, 1).toUpperCase() + text.slice(1)
}

/** Syncs the local peer with its neighbours, and returns its trust state as it will be once the proposals of `--after` are published. */
export function fetchNewestTrustState(
  options: PeerCommandOptions & { readonly after?: readonly string[] },
  io: Io
): Promise<TrustState> {
  return withControlClient(options, io, async client => {
    await syncWithNeighbours(client, io)
    return predictTrustAfterProposals(client, options.after ?? [], io)
  })
}

/** Sends documents to a peer. @throws CommandRefusedError if the peer does not accept a document */
export async function submitDocuments(
  client: ControlClient,
  submission: TrustDocumentSubmission,
  output: CommandOutput
): Promise<void> {
  const verdicts = await client.submit(submission)
  for (const verdict of verdicts) output.result(verdict)
  const refused = verdicts.find(isRejection)
  if (refused === undefined) return
  const why = [refused.code, refused.detail].filter(part => part !== undefined).join(': ')
  throw new CommandRefusedError(
    `The peer refused ${refused.document}: ${refused.verdict}${why === '' ? '' : ` (${why})`}.`
  )
}

/** Whether the peer refused a document. A document that the peer already has does not count as refused. */
function isRejection({ verdict, code }: DocumentVerdict): boolean {
  return verdict === 'reject' || (verdict === 'ignore' && code !== 'Known')
}

/** Waits until a fresh signed timestamp confirms the peer's trust documents. Returns false if that takes longer than `waitMs`. */
function waitUntilTrustIsFresh(
  options: PeerCommandOptions,
  io: Io,
  waitMs: number,
  isUpgrade: boolean
): Promise<boolean> {
  let isWaiting = false
  return waitForStatus({ ...options, timeout: waitMs }, io, status => {
    if (isUpgrade) assertNotForked(status)
    const { freshUntil } = status.trust
    if (freshUntil !== undefined) io.result({ freshUntil }, () => `The trust documents are fresh until ${freshUntil}.`)
    else if (!isWaiting)
      io.line(`Waiting up to ${formatDuration(waitMs)} for a timestamp from a peer with online keys …`)
    isWaiting = true
    return freshUntil !== undefined
  })
}

/** Follows the peer's status until it meets a condition. Returns false if the timeout passes, or the peer stops first. */
async function waitForStatus(
  options: PeerCommandOptions,
  io: Io,
  isMet: (status: PeerStatus) => boolean
): Promise<boolean> {
  const wasMet = await withControlClient(options, io, async client => {
    for await (const event of client.events()) if (event.type === 'status' && isMet(event.status)) return true
    return false
  }).catch(ignoreErrorCode('Timeout'))
  return wasMet ?? false
}

const pollIntervalMs = 250

/** Waits up to `waitMs` until all neighbours have the documents of `state`. Then prints the members that have not confirmed receiving them. */
export async function reportDocumentPropagation(
  proposals: readonly Proposal[],
  state: TrustState,
  waitMs: number,
  options: PeerCommandOptions,
  io: Io
): Promise<void> {
  // Offline members are normal, so the command waits only for connected neighbours, and does not fail.
  const neighbours = await pollNeighbours(state, { ...options, timeout: waitMs }, io)
  const reached = new Set(neighbours.filter(each => isNeighbourUpToDate(each, state)).map(each => each.peer))
  const { peers } = await withControlClient(options, io, client => client.wholeStatus())
  const others = peers.filter(each => each.admitted && !reached.has(each.peer))
  const silentMembers = others.filter(each => !each.reachable).map(each => each.peer)
  const unconfirmedMembers = others.filter(each => each.reachable).map(each => each.peer)
  const lines = [
    silentMembers.length > 0 &&
      `Not reached: ${formatCount(silentMembers.length, 'silent member')} (${formatShortPeerIds(silentMembers)}). A member that is stopped or cut off gets it when it is connected again.`,
    unconfirmedMembers.length > 0 &&
      `Not confirmed: ${formatCount(unconfirmedMembers.length, 'live member')} (${formatShortPeerIds(unconfirmedMembers)}). Other peers pass it on within seconds, unless a member has just been cut off.`,
    ...(others.length === 0 ? [] : proposals.flatMap(describePropagationGap))
  ].filter(each => each !== false)
  io.result({ heard: reached.size, connected: neighbours.length, silentMembers, unconfirmedMembers }, () => [
    neighbours.length === 0
      ? 'No other peer is connected. Other peers will receive it when they connect.'
      : `${reached.size} of ${neighbours.length} connected peers have received it.`,
    ...lines.map(each => io.style('yellow', each))
  ])
}

/** Describes the consequences for a member that has not yet received a proposal's document, such as a halt. */
function describePropagationGap(proposal: Proposal): string[] {
  if (proposal.kind === 'admission')
    return ['Until a member has it, that member still accepts the same peers and tokens as before.']
  if (proposal.kind !== 'halt') return []
  return proposal.change.orders.map(({ order, version }) =>
    order === 'halt'
      ? `Until a member has it, that member can still install and commit version ${version}. Its operator can run instar halt --local ${version}. To see what each member runs: instar status ${version}`
      : `Until a member has it, version ${version} stays halted or paused there.`
  )
}

/** Polls the neighbours' document versions until all are up to date or `--timeout` has passed. Returns the last responses. */
async function pollNeighbours(
  state: TrustState,
  options: PeerCommandOptions,
  io: Io
): Promise<readonly NeighbourTrustDocumentVersions[]> {
  let neighbours: readonly NeighbourTrustDocumentVersions[] = []
  await withControlClient(options, io, async client => {
    // Initialise the list with the connected peers. If the first poll times out, these peers are then reported as not having confirmed the documents.
    const { peers } = await client.status()
    neighbours = peers.filter(each => each.connected).map(({ peer }) => ({ peer }))
    for (;;) {
      neighbours = await client.catchUp()
      if (neighbours.every(each => isNeighbourUpToDate(each, state))) return
      await pause(pollIntervalMs)
    }
  }).catch(ignoreErrorCode('Timeout'))
  return neighbours
}

/** Whether a neighbour has the newest trust documents of the roles `root`, `targets`, `halt` and `admission`. */
function isNeighbourUpToDate({ heads }: NeighbourTrustDocumentVersions, state: TrustState): boolean {
  const newest = { root: state.roots.at(-1), targets: state.targets, halt: state.halt, admission: state.admission }
  return Object.entries(newest).every(
    ([role, document]) => document === undefined || (heads?.[role]?.version ?? 0) >= document.version
  )
}

/**
 * Refuses a proposal that adds pages to the admission document, if only the temporary peer of `--ticket` would store them (§5).
 * @throws InstarError BadInput
 */
export async function assertPagesAreKept(
  proposal: Proposal,
  trusted: TrustState,
  { isVisitor }: VisitorPeerOptions
): Promise<void> {
  if (proposal.kind !== 'admission' || isVisitor !== true) return
  const { rebuildAdmissionPages } = await import('@instar/signer/internal')
  if (rebuildAdmissionPages(trusted, proposal.change, proposal.body).newPages.length > 0)
    throw new InstarError(
      'BadInput',
      'The admission document is full, and its further pages could be lost when this command ends: publish at a running member with --data.'
    )
}
