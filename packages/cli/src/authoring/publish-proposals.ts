import { dirname, join, resolve } from 'node:path'
import { durationWords, InstarError } from '@instar/core'
import type { FinishedProposals, OnlineKeys, Proposal, TrustState } from '@instar/signer'
import type { ControlClient } from '../control/control-client.js'
import { withPeer } from '../control/connect.js'
import type { Io, Output } from '../io.js'
import type { PeerOptions, WriteOptions } from '../options/common.js'
import type { KeystoreOptions } from '../options/keystore.js'
import type { SpreadingOptions } from '../options/proposal.js'
import { isNeighbourUpToDate, pollNeighbourHeads } from '../output/poll-neighbour-heads.js'
import { watchJoin } from '../output/watch-join.js'
import { watchSpread } from '../output/watch-spread.js'
import { maybeOnlineKeysOf } from './online-keys.js'
import { openKeystore } from './open-keystore.js'
import { readAnyTrust, readTrustState } from './read-trust.js'
import { submitDocuments } from './submit-documents.js'
import { readTrustAfter } from './trust-after.js'
import { newBundlesOf, uploadBundles } from './upload-bundles.js'
import { askIfIrreversible, type IrreversibleOptions } from './rollback.js'

export interface PublishOptions extends WriteOptions, KeystoreOptions, SpreadingOptions, IrreversibleOptions {
  /** The keystore to sign with. If it lacks the snapshot and timestamp keys, a peer that holds those keys signs the new timestamp. */
  readonly keys?: string
  readonly bundles?: string
}

/** A proposal that has enough signatures to be published, and its file. */
export interface ReadyProposal {
  readonly proposal: Proposal
  readonly path: string
}

/**
 * Publishes fully signed proposals, in the given order, after uploading their bundles.
 * 1. Fetch the newest documents from all reachable peers, to detect a conflicting document with the same number.
 * 2. Give the signed documents to the local peer.
 * 3. Sign a new snapshot and timestamp, if the keystore has the keys for them (the online keys). If not, wait until a peer signs them.
 *
 * @throws InstarError ProposalOutdated, ProposalConflict, NotTrusted, or Timeout if no peer signs a new timestamp in time
 */
export async function publishProposals(
  ready: readonly ReadyProposal[],
  options: PublishOptions,
  io: Io
): Promise<void> {
  const { numberOf } = await import('@instar/signer')
  const isDry = options.dryRun === true
  for (const { proposal } of isDry ? [] : ready)
    if (proposal.kind === 'upgrade') await askIfIrreversible(proposal.change.descriptor, options, io, 'publish')
  if (!isDry) await uploadAll(ready, options, io)
  const finished = await withPeer(options, io, async client => {
    await catchUp(client, io)
    const finished = await finish(ready, client, options, io)
    if (isDry) return finished
    await submitDocuments(client, finished, io)
    return finished
  })
  for (const { record, text } of ready.map(({ proposal }) => publishedWords(proposal, numberOf))) {
    io.result(isDry ? { ...record, dryRun: true } : record, () =>
      isDry ? `Would publish ${text}.` : `${upperFirst(text)} is published.`
    )
  }
  if (isDry || options.wait === 0) return
  await follow(ready, finished, options, io)
}

/** Lets the local peer fetch the newest documents from its neighbours, and prints a note if some neighbours did not answer. */
async function catchUp(client: ControlClient, output: Output): Promise<void> {
  const peers = await client.catchUp()
  const silent = peers.filter(each => each.heads === undefined)
  if (silent.length === 0) return
  output.line(output.style('yellow', `Note: ${silent.length} of ${peers.length} connected peers did not answer.`))
}

async function finish(
  ready: readonly ReadyProposal[],
  client: ControlClient,
  options: PublishOptions,
  io: Io
): Promise<Finished> {
  const { finishProposals } = await import('@instar/signer')
  const proposals = ready.map(each => each.proposal)
  const trusted = await readTrustState(client)
  const signed = await finishProposals(proposals, trusted, undefined, io.now())
  // Apply all proposals before searching the keystore for the snapshot and timestamp keys, because a proposal can replace those keys.
  const onlineKeys = await onlineKeysAt(options, signed, io)
  if (onlineKeys === undefined) return { ...signed, joined: false }
  const joined = await finishProposals(proposals, trusted, onlineKeys, io.now())
  return { ...joined, joined: joined.state.targets !== undefined }
}

interface Finished extends FinishedProposals {
  /** Whether this command signed the new timestamp itself. If false, the command waits for a peer to sign the timestamp. */
  readonly joined: boolean
}

async function onlineKeysAt(
  options: PublishOptions,
  { state }: FinishedProposals,
  io: Io
): Promise<OnlineKeys | undefined> {
  const { keys } = options
  return keys === undefined ? undefined : maybeOnlineKeysOf(await openKeystore({ ...options, keys }, io), state)
}

/** Uploads the bundles of all upgrades. `--timeout` does not limit the upload, because the files of a program can take minutes. */
async function uploadAll(ready: readonly ReadyProposal[], options: PublishOptions, io: Io): Promise<void> {
  const proposals = ready.map(each => each.proposal)
  if (proposals.every(each => each.kind !== 'upgrade')) return
  const { finishProposals } = await import('@instar/signer')
  // Check the proposals before the slow upload, so that the author learns at once if they cannot be published.
  await withPeer(options, io, async client => {
    await client.catchUp()
    await finishProposals(proposals, await readTrustState(client), undefined, io.now())
  })
  for (const { proposal, path } of ready)
    await withPeer(options, io, client => upload(proposal, path, client, options, io), 'endless')
}

async function upload(
  proposal: Proposal,
  path: string,
  client: ControlClient,
  options: PublishOptions,
  io: Io
): Promise<void> {
  if (proposal.kind !== 'upgrade') return
  const folder = resolve(io.cwd, options.bundles ?? join(dirname(path), 'bundles'))
  const { log } = await readAnyTrust(client, io.now())
  await uploadBundles(client, newBundlesOf(proposal.change.descriptor, log, folder), folder, (id, uploaded) =>
    io.result({ bundle: id, uploadedFiles: uploaded }, () =>
      uploaded === 0 ? `The peer already has bundle ${id.slice(0, 16)}.` : `Uploaded bundle ${id.slice(0, 16)}.`
    )
  )
}

function publishedWords(
  proposal: Proposal,
  numberOf: (proposal: Proposal) => number
): { readonly record: object; readonly text: string } {
  if (proposal.kind === 'upgrade') {
    const { version, title } = proposal.change.descriptor
    return { record: { published: version }, text: `version ${version}, ${title},` }
  }
  const number = numberOf(proposal)
  return { record: { published: proposal.kind, number }, text: `${proposal.kind} ${number}` }
}

async function follow(
  ready: readonly ReadyProposal[],
  { state, joined }: Finished,
  options: PublishOptions,
  io: Io
): Promise<void> {
  const upgrade = ready.map(each => each.proposal).find(each => each.kind === 'upgrade')
  if (upgrade === undefined) await tellWhoHeard(state, options, io)
  else await tellWhoKnows(upgrade.change.descriptor.version, options, io)
  const { rolesToSign } = await import('@instar/signer')
  const missing = rolesToSign(state, io.now()).filter(role => role !== 'snapshot' && role !== 'timestamp')
  for (const role of missing) {
    io.line(
      `No upgrade starts until the holders of the ${role} keys sign the next document: instar network renew --role ${role}`
    )
  }
  // Do not wait for a new timestamp while another required document is still unsigned.
  if (joined || missing.length > 0) return
  if (!(await watchJoin(options, io, options.wait)))
    throw new InstarError(
      'Timeout',
      `The proposal is published, but no peer with online keys signed a new timestamp within ${durationWords(options.wait)}. Until then, no upgrade starts. Start a peer with --online-keys, or ask a holder of the online keys to run instar network refresh --keys <dir>.`,
      { detail: { published: ready.length } }
    )
}

async function tellWhoHeard(state: TrustState, options: PublishOptions, io: Io): Promise<void> {
  const { heard, connected } = await pollNeighbourHeads(
    options,
    io,
    peer => isNeighbourUpToDate(peer, state),
    options.wait
  )
  io.result({ heard, connected }, () =>
    connected === 0
      ? 'No other peer is connected. Other peers will receive it when they connect.'
      : `${heard} of ${connected} connected peers have received it.`
  )
}

async function tellWhoKnows(version: number, options: PublishOptions, io: Io): Promise<void> {
  const { known, peers } = await watchSpread(options, io, version, options.wait)
  io.result({ version, known, peers }, () =>
    known === peers
      ? `${peers === 0 ? 'This peer knows no other peers' : `All ${peers} other peers know the version`}. To follow the upgrade: instar status --watch`
      : `${known} of ${peers} other peers know the version after ${durationWords(options.wait)}. To follow the upgrade: instar status --watch`
  )
}

function upperFirst(text: string): string {
  return text.slice(0, 1).toUpperCase() + text.slice(1)
}

/** Lets the peer catch up, and returns what it trusts once the proposals of `--after` are published. */
export function readNewestTrust(
  options: PeerOptions & { readonly after?: readonly string[] },
  io: Io
): Promise<TrustState> {
  return withPeer(options, io, async client => {
    await catchUp(client, io)
    return readTrustAfter(client, options.after ?? [], io)
  })
}
