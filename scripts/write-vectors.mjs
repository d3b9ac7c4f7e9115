// Writes the test vectors of this release to test/releases/vectors/<release>/. Run it as the last step of a release. The keys protect nothing.
//
//   home.tar.gz       the data directories and keys of three networks. The first has a class. The second is private, and has a program with
//                     channels. The third has a class with collections
//   messages.json     wire messages
//   backups.tar.zst   a backup and the keys for each service in test/releases/backup-kinds.ts
//   bundles.tar.zst   a data directory and the keys for each kind of bundle in test/releases/bundle-kinds.ts
//
//   npm run vectors [-- <another folder>]
//   npm run vectors -- --release 0.6.0    builds that release from its commit, and lets it write the backups and bundles that its vectors lack
//
// The images need Linux on x64, a C compiler, crun, pasta and Docker Compose.

import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { parseArgs } from 'node:util'
import { constants, gunzipSync, gzipSync, zstdCompressSync } from 'node:zlib'
import { createControlClient } from '@instar/cli'
import { CallError, instarVersion, isLaterRelease } from '@instar/formats'
import { readControlApiAccess } from '@instar/node/control'
import { encodeHello } from '@instar/rpc'
import { summariseTrustHeads, restoreTrustState } from '@instar/signer/internal'
import { encodeValue } from '@instar/simulator-runtime/codec'
import { privateKeyFromProtobuf } from '@libp2p/crypto/keys'
import {
  readStoredAnnouncement,
  sealAnnouncement,
  shortenEnvelope
} from '../packages/network/dist/overlay/announcement-envelope.js'
import { compress } from '../packages/network/dist/overlay/compression.js'
import { buildTrustUpdateMessage } from '../packages/network/dist/overlay/head-message.js'
import { encodeMessageContainer } from '../packages/network/dist/overlay/container.js'
import { encodeSyncMessage } from '../packages/network/dist/sync/messages.js'
import { computeRosterDigest } from '../packages/network/dist/sync/digest.js'
import { encodeRollCall } from '../packages/network/dist/liveness/roll-call-streams.js'
import { encodeConnectionLabel } from '../packages/gateway/dist/members/connection-label.js'
import { encodeCallHeader } from '../packages/rpc/dist/call/call-header.js'
import { encodeCallError } from '../packages/rpc/dist/call/call-error-codec.js'
import { encodeEnvelope } from '../packages/topics/dist/envelope.js'
import { writeImage } from '../test/fixtures/images.ts'
import { backupKinds, listBackupKinds } from '../test/releases/backup-kinds.ts'
import { bundleKinds } from '../test/releases/bundle-kinds.ts'
import { clone, Installation, stopPeers } from '../test/releases/installation.ts'
import { contentOf } from '../test/releases/messages.ts'
import { newFeatures } from '../test/releases/new-features.ts'
import { atOnce, createNotes, notesFolder, writeGrpcRelease } from '../test/releases/notes.ts'
import { findOrBuildRelease } from '../test/releases/released-builds.ts'
import { peer as onlyPeer } from '../test/releases/vector-peer.ts'

const { values, positionals } = parseArgs({ options: { release: { type: 'string' } }, allowPositionals: true })
const release = values.release ?? instarVersion
const isThisBuild = values.release === undefined
const destination = positionals[0] ?? join(clone, 'test/releases/vectors', release)
const home = mkdtempSync(join(tmpdir(), 'instar-vectors-'))
let built = clone
try {
  mkdirSync(destination, { recursive: true })
  if (isThisBuild) await writeHomeAndMessages()
  else built = await findOrBuildRelease(release, home)
  const isWanted = name => isThisBuild || !existsSync(join(destination, name))
  if (isWanted('backups.tar.zst')) await writeBackups()
  if (isWanted('bundles.tar.zst') && !isLaterRelease('0.6.0', release)) await writeBundles()
  console.log(`Wrote ${destination}. Commit it${isThisBuild ? `: that commit is Instar ${release}` : ''}.`)
} finally {
  await stopPeers()
  rmSync(home, { recursive: true, force: true })
}

async function writeHomeAndMessages() {
  const first = await runClass(new Installation(clone, home))
  const second = await runPrivateProgram(installInFolder('private'))
  await stopPeers()
  const third = await runCollections(installWithoutLibraries('letters'))
  await stopPeers()
  const messages = [...first.messages, ...second.messages, ...third.messages, ...(await releaseNewFeatures())]
  const further = { privateNetwork: second.network, letters: third.letters }
  write({ writtenAt: new Date().toISOString(), ...first, ...further, messages })
}

async function writeBackups() {
  const kinds = listBackupKinds(release)
  for (const kind of kinds) {
    const instar = installWithoutLibraries(`backups/${kind}`)
    await backupKinds[kind].create(instar, release)
    await instar.run(onlyPeer, 'peer', 'backup', 'peer.backup')
    await stopPeers()
    // The backup of a program records the path of its data folder, so it names the temporary folder.
    assertNoPaths(gunzipSync(readFileSync(join(instar.home, 'peer.backup'))))
  }
  writeKinds(
    'backups',
    kinds.flatMap(kind => [`${kind}/keys`, `${kind}/peer.backup`])
  )
}

async function writeBundles() {
  for (const [kind, create] of Object.entries(bundleKinds)) {
    await create(installWithoutLibraries(`bundles/${kind}`))
    await stopPeers()
  }
  writeKinds(
    'bundles',
    Object.keys(bundleKinds).flatMap(kind => [`${kind}/keys`, `${kind}/${onlyPeer}`])
  )
}

/** Returns an installation whose bundles contain no third-party code. */
function installWithoutLibraries(name) {
  const instar = installInFolder(name)
  instar.validators = './zod-stand-in.js'
  return instar
}

function installInFolder(name) {
  mkdirSync(join(home, name), { recursive: true })
  return new Installation(built, join(home, name))
}

async function runClass(instar) {
  await instar.create('one')
  const ticket = await instar.ticket('one')
  await instar.start('two', ticket)
  await instar.call('one', 'add', '40')
  await instar.release('one', 2)
  await instar.committed('two', 2)
  const status = await instar.committed('one', 2)
  await instar.call('one', 'add', '2')
  await instar.call('two', 'add', '7')
  const { network } = status
  return { network, ticket, messages: await described(network, [['ticket', ticket], ...(await messagesOf(status))]) }
}

/** No peer follows the channels of the last two versions, so that the image needs no executable. */
async function runPrivateProgram(instar) {
  await createNotes(instar, 'vendor', '--private')
  await instar.start('vendor')
  const ticket = await instar.ticket('vendor', '--channel', 'beta')
  await instar.start('customer', ticket, ['--allow-programs', '--http', '0'])
  const { network, endpoints } = await instar.until('customer', 'has joined', ({ joined }) => joined)
  await fetch(new URL('/notes', endpoints[0].listeners[0]), { method: 'POST', body: JSON.stringify({ text: 'milk' }) })
  const config = { Cmd: ['/start'], ExposedPorts: { '80/tcp': {} }, Volumes: { '/data': {} } }
  await writeImage(join(instar.home, 'image.tar'), { layers: [{ start: '#!/bin/sh' }], config })
  const releases = {
    beta: [await notesFolder(instar, 2)],
    grpc: await writeGrpcRelease(instar),
    image: ['image.tar', '--', '/start']
  }
  for (const [channel, words] of Object.entries(releases))
    await instar.sign('vendor', 'release', '--channel', channel, '--from', '1', ...atOnce, '--no-wait', ...words)
  await instar.committed('customer', 2)
  await instar.until('customer', 'knows all versions', ({ newest }) => newest === 4)

  const control = createControlClient(await readControlApiAccess(join(instar.home, 'vendor')))
  const { documents, descriptors } = await control.trustDocuments()
  const announcements = await control.announcements()
  const { certificate } = readStoredAnnouncement(announcements[0].envelope)
  const heads = summariseTrustHeads(restoreTrustState(network, documents))
  const empty = { version: 0, chainId: network, peers: [], digest: [], known: [], announcements: [], certificates: [] }
  const output = {
    version: 2,
    source: 'program',
    process: 'web',
    rehearsal: false,
    at: new Date(0).toISOString(),
    lines: ['no']
  }
  const messages = await described(network, [
    ['ticket', ticket],
    ['trust', encodeMessageContainer({}, documents)],
    ...descriptors.map(each => ['descriptor', each]),
    ...announcements.map(each => ['announcement', each.envelope]),
    [
      'sync',
      encodeSyncMessage({
        type: 'hello',
        network,
        clockMs: 7,
        heads,
        ...empty,
        credential: { certificate },
        isWithheld: true
      })
    ],
    ['sync', encodeSyncMessage({ type: 'askOutput', credential: { certificate } })],
    ['sync', encodeSyncMessage({ type: 'output', name: 'customer', shared: { reasons: [], output } })],
    ['tunnelLabel', encodeConnectionLabel({ endpoint: 'port', className: 'Notes', contractId: 'ab'.repeat(8) })]
  ])
  return { network, messages: messages.map(each => ({ ...each, network })) }
}

/**
 * The sender commits the renaming of a field, so it has an unfinished conversion and a checkpoint. It also has a timer and a queued call,
 * which the upgrade has converted. The receiver is away, and still has version 1.
 */
async function runCollections(instar) {
  await instar.create('sender', "export { adopted as default } from './letters-collections.js'")
  await instar.start('receiver', await instar.ticket('sender'))
  const findId = async peer => (await instar.until(peer, 'has met', ({ peerCounts }) => peerCounts.admitted === 1)).peer
  const [sender, receiver] = [await findId('sender'), await findId('receiver')]
  await instar.run('receiver', 'peer', 'stop')
  const call = (method, ...args) => instar.call('sender', method, ...args.map(each => JSON.stringify(each)))
  await call('receive', 'friend', { number: 1, text: 'old form' })
  await call('send', receiver, { number: 1, text: 'queued' })
  await call('remind', { number: 1, text: 'due' })
  await instar.release('sender', 2, "export { default } from './letters-collections.js'")
  await instar.reaches('sender', 2, 'waiting')
  await instar.run('sender', 'peer', 'approve', '2', '--now')
  const { network } = await instar.committed('sender', 2)
  await call('receive', 'friend', { number: 2, message: 'new form' })
  return { letters: { network, sender }, messages: await described(network, await descriptorsAt(instar, 'sender')) }
}

/** Returns the descriptors of releases that use the newest features. */
async function releaseNewFeatures() {
  const descriptors = []
  for (const [i, feature] of Object.values(newFeatures).entries()) {
    const instar = installInFolder(`feature-${i}`)
    await feature.create(instar, 'author')
    await feature.release(instar, 'author')
    descriptors.push((await descriptorsAt(instar, 'author')).at(-1))
    await stopPeers()
  }
  return described(undefined, descriptors)
}

async function descriptorsAt(instar, peer) {
  const control = createControlClient(await readControlApiAccess(join(instar.home, peer)))
  return (await control.trustDocuments()).descriptors.map(each => ['descriptor', each])
}

/** Returns each message with what this release reads in it. */
function described(network, messages) {
  return Promise.all(
    messages.map(async ([kind, bytes]) => {
      const message = { kind, base64: Buffer.from(bytes).toString('base64') }
      return { ...message, content: await contentOf(message, network) }
    })
  )
}

async function messagesOf({ network, peer, addresses, running: { version, chainId } }) {
  const control = createControlClient(await readControlApiAccess(join(home, 'one')))
  const documents = Object.values(await control.trustDocuments()).flat()
  const trusted = restoreTrustState(network, documents)
  const heads = summariseTrustHeads(trusted)
  const [{ envelope }] = await control.announcements()
  const peers = [{ peer, addresses, lastSeenMs: Date.now() }]
  const carried = {
    peers,
    known: [[peer, 1, 1, true]],
    announcements: [envelope],
    digest: computeRosterDigest([[peer, 1, 1, true]], 1),
    certificates: []
  }
  const call = { version, chainId: chainId.slice(0, 16), className: 'Tally', method: 'add', remainingMs: 5000 }
  return [
    ['announcement', envelope],
    ['announcement', await withOptionalFields(envelope)],
    ['shortAnnouncement', shortenEnvelope(envelope, envelope)],
    ['compressed', compress(envelope, Infinity)],
    ['compressed', compress(buildTrustUpdateMessage(trusted), Infinity)],
    ['heads', buildTrustUpdateMessage(trusted)],
    ['sync', encodeSyncMessage({ type: 'hello', network, version, chainId, clockMs: Date.now(), heads, ...carried })],
    ['sync', encodeSyncMessage({ type: 'compare', bucketCount: 2, buckets: [1], known: carried.known })],
    [
      'sync',
      encodeSyncMessage({ type: 'differences', announcements: [envelope], silences: [7], disputed: carried.known })
    ],
    ['rollCall', encodeRollCall({ asks: true, present: [peer.slice(-6)], ageMs: 7 })],
    ['sync', encodeSyncMessage({ type: 'pull', heads })],
    ['sync', encodeSyncMessage({ type: 'documents', documents })],
    [
      'hello',
      encodeHello({ format: { min: 1, max: 1 }, network, role: 'client', versions: [], instar: instarVersion })
    ],
    ['call', encodeCallHeader({ ...call, session: 'ab'.repeat(16), seq: 9, doneBelow: 4 })],
    ['topicEnvelope', encodeEnvelope({ version: 258, encoded: Buffer.from('{}') }, 1)],
    ['value', encodeValue([42, 'text', { at: new Date(0), bytes: new Uint8Array(3) }])],
    ['failure', encodeCallError(new CallError('Retired', { message: 'gone', executed: 'no', served: [2, 2] }))]
  ]
}

/** Adds the fields that a peer announces only in a cluster, during a roll-out or an update of Instar, or when it stops. */
function withOptionalFields(envelope) {
  const statement = readStoredAnnouncement(envelope)
  const { chainId } = statement.running
  const failure = { phase: 'rolledBack', hasFailed: true }
  const wait = { kind: 'peers', untilMs: 7, for: [statement.peer] }
  const fields = {
    slot: { standing: 'up', lists: ['a1'], request: 'b2', cedes: 5, grants: ['c3'] },
    labels: { zone: 'north' },
    load: 7,
    untested: 2,
    tested: 1,
    asks: true,
    hasStopped: true,
    pastFailures: [{ version: 3, ...failure }],
    updates: { committed: instarVersion, versions: [{ version: 4, chainId, ...failure, reason: 'it hangs' }] },
    versions: [
      {
        version: 5,
        chainId,
        phase: 'introduced',
        wait,
        doubt: 'it is slow',
        isBlocked: true,
        code: 'approval',
        needs: 'config'
      }
    ],
    newest: 5
  }
  const identity = privateKeyFromProtobuf(readFileSync(join(home, statement.name, 'identity.key')))
  return sealAnnouncement({ ...statement, ...fields }, identity)
}

function write(facts) {
  const folders = ['keys', 'one', 'two', 'private/keys', 'private/vendor', 'private/customer']
  folders.push('letters/keys', 'letters/sender', 'letters/receiver')
  const [tar, json] = [packFolders(home, folders), `${JSON.stringify(facts, undefined, 2)}\n`]
  for (const content of [tar, json]) assertNoPaths(content, basename(home))
  writeFileSync(join(destination, 'home.tar.gz'), gzipSync(tar))
  writeFileSync(join(destination, 'messages.json'), json)
}

/** Each bundle contains the same functions for authors. Unlike gzip, zstd stores them only once. */
function writeKinds(name, paths) {
  writeFileSync(join(home, name, 'written-at'), new Date().toISOString())
  const tar = packFolders(join(home, name), ['written-at', ...paths])
  assertNoPaths(tar, basename(home))
  const params = { [constants.ZSTD_c_compressionLevel]: 19 }
  writeFileSync(join(destination, `${name}.tar.zst`), zstdCompressSync(tar, { params }))
}

/** The directories go into an archive, because git would lose their modes and ignore the files `*.log` of LevelDB. */
function packFolders(cwd, paths) {
  const options = ['--owner=0', '--group=0', '--numeric-owner', '--exclude=log', '--exclude=LOG*']
  return execFileSync('tar', ['--create', ...options, ...paths], { cwd, maxBuffer: 2 ** 26 })
}

function assertNoPaths(content, ...more) {
  for (const path of [`${clone}/`, `${built}/`, ...more])
    if (content.includes(path)) throw new Error(`The vectors contain the path ${path} of this machine.`)
}
