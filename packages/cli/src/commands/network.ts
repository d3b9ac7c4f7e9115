import { defined, sha256Hex, InstarError } from '@instar/core'
import type { Proposal, ProposeInit, TrustState } from '@instar/signer'
import { InvalidArgumentError, Option } from 'commander'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import type { Io } from '../io.js'
import type { PeerOptions } from '../options/global.js'
import { addKeystoreOptions, keysDefaultHelp, keysDirectoryOf, type KeystoreOptions } from '../options/keystore.js'
import { addOfferOptions, type OfferOptions } from '../options/proposal.js'
import { parseVersion } from '../options/values.js'
import { submitDocuments } from '../signing/publish-proposals.js'
import { offerProposal, type MakeProposal } from '../signing/sign-and-publish.js'
import { onlineKeysOf, openKeystore } from '../trust/keystore.js'
import { readAnyTrust, readTrust } from '../trust/read-trust.js'

export function addNetworkCommands(network: Command): void {
  for (const add of [addNetworkShow, addNetworkRenew, addNetworkResolve]) add(network)
}

function addNetworkShow(network: Command): void {
  network
    .command('show')
    .summary('show the versions and trust documents of the network')
    .description(
      'Shows the network as a running peer knows it: its id, its versions, the keys of each role, when the trust documents expire, and which peers are admitted.'
    )
    .examples('instar network show --data ./one')
    .run(async (io, options: PeerOptions) => {
      const { read, status } = await withPeer(options, io, async client => ({
        read: await readAnyTrust(client, io.now()),
        status: await client.status()
      }))
      const { network, trusted, upgrades, lines } = read
      const { excluded, groups } = status.admission
      const peers = status.peers.map(({ peer, admitted, notAdmitted, certificate }) => ({
        peer,
        admitted,
        ...defined({ notAdmitted, expires: certificate?.expires, serial: certificate?.serial })
      }))
      const versions = upgrades.map(({ version, descriptor, bytes, forked }) => ({
        version,
        title: descriptor.title,
        createdAt: descriptor.createdAt,
        classes: descriptor.classes.map(each => each.newClass),
        descriptor: sha256Hex(bytes),
        forked
      }))
      io.result({ network, versions, freshUntilMs: trusted.freshUntilMs, excluded, groups, peers }, () => {
        const rows = versions.map(each => [
          `v${each.version}${each.forked ? io.style('red', ' (forked)') : ''}`,
          each.title,
          each.createdAt,
          each.classes.join(', '),
          each.descriptor.slice(0, 16)
        ])
        const table = io.table(['VERSION', 'TITLE', 'CREATED', 'CLASSES', 'DESCRIPTOR'], rows)
        const admissions = peers.map(each => [
          io.names.withId(each.peer),
          each.admitted ? 'admitted' : io.style('yellow', 'not admitted'),
          each.expires ?? '',
          each.notAdmitted ?? ''
        ])
        const more = status.peerCounts.known - peers.length
        return [
          ...lines,
          '',
          table,
          '',
          io.table(['PEER', 'ADMITTED', 'UNTIL', 'REASON'], admissions),
          ...(more > 0 ? [`and ${more} more: instar status --peers`] : [])
        ]
      })
    })
}

const roles = ['root', 'targets', 'halt', 'admission'] as const
type RenewedRole = (typeof roles)[number]

interface RenewOptions extends OfferOptions, KeystoreOptions {
  readonly keys?: string
  readonly role?: RenewedRole
  readonly to?: number
}

function addNetworkRenew(network: Command): void {
  const command = network
    .command('renew')
    .summary('renew the timestamp, or propose to renew another trust document')
    .description(
      'Signs and publishes a new timestamp, which confirms that the trust documents are current. Run the command at least once a week, unless a peer holds online keys (instar peer start --online-keys). If the timestamp expires, the peers continue to run, but start no upgrade.\n\nWith --role, the command writes a proposal that renews another trust document: the content stays the same, and the expiry date is later. Use this command before a document expires, or when a key rotation invalidates a document. To keep the document valid throughout a rotation, prepare the renewal before you publish the rotation. Pass the rotation proposal to --after, then publish the two proposals together.'
    )
    .addOption(
      new Option(
        '--keys <dir>',
        `the keystore with the snapshot key and the timestamp key ${keysDefaultHelp}`
      ).conflicts('role')
    )
    .option('--role <role>', `the document to renew: ${roles.join(', ')}`, parseRenewedRole)
    .option(
      '--to <version>',
      'with --role targets, after a key rotation: drop all versions above this one',
      parseVersion
    )
    .examples(
      'instar network renew --keys ./keys',
      'instar network renew --role root -o root.json',
      'instar network renew --role targets --after rotation.json -o targets.json'
    )
    .run(async (io, options: RenewOptions) => {
      const { role, to, after, number } = options
      if (role !== undefined) return offerProposal(init => renewal(init, role, to), options, io)
      if ((to ?? after ?? number) === undefined) return renewTimestamp(options, io)
      throw new InstarError('BadInput', '--to, --after and --number work only together with --role: add it.')
    })
  addOfferOptions(addKeystoreOptions(command), 'renewal.json')
}

async function renewal(init: ProposeInit, role: RenewedRole, upTo: number | undefined): Promise<Proposal> {
  const { propose } = await import('@instar/signer')
  if (upTo !== undefined && role !== 'targets')
    throw new InstarError('BadInput', '--to leaves out versions, so it works only with --role targets.')
  switch (role) {
    case 'root':
      return propose('root', { roles: {}, decisions: [] }, init)
    case 'targets':
      return propose('targets', { roles: {}, ...defined({ upTo }) }, init)
    case 'halt':
      return propose('halt', { orders: [] }, init)
    case 'admission':
      return propose('admission', {}, init)
  }
}

function parseRenewedRole(text: string): RenewedRole {
  const role = roles.find(each => each === text)
  if (role === undefined) throw new InvalidArgumentError(`The role must be one of ${roles.join(', ')}.`)
  return role
}

async function renewTimestamp(options: RenewOptions, io: Io): Promise<void> {
  const { freshUntilMs, refreshTimestamp } = await import('@instar/signer')
  const keystore = await openKeystore({ ...options, keys: keysDirectoryOf(options, io) }, io)
  await withPeer(options, io, async client => {
    const { trusted } = await readTrust(client, io.now())
    const onlineKeys = await onlineKeysOf(keystore, trusted.state)
    const { documents } = await refreshTimestamp(trusted.state, onlineKeys, io.now())
    if (options.dryRun === true) {
      io.result({ dryRun: true }, () => `Would sign ${documents.length} documents.`)
      return
    }
    await submitDocuments(client, { documents }, io)
    const after = await readTrust(client, io.now())
    const freshUntil = new Date(freshUntilMs(after.trusted.state)).toISOString()
    io.result({ freshUntil }, () => `The trust documents are fresh until ${freshUntil}.`)
  })
}

function addNetworkResolve(network: Command): void {
  const command = network
    .command('resolve')
    .argument('<version>', 'the forked version', parseVersion)
    .summary('propose which upgrade of a forked version is valid')
    .description(
      'A version is forked if the authors signed two different upgrades (descriptors) with the same version number. Upgrades then stop until the holders of the root keys decide which descriptor is valid. This command writes a proposal for that decision. Once the decision is published, a peer rolls back if it runs the rejected upgrade on trial. If a peer has already committed the rejected upgrade, it refuses calls to this version until its operator resets the peer. To list the descriptors and their signers, run instar network show.'
    )
    .argument('<keep>', 'the hash (at least 8 digits) of the upgrade to keep, or "none" to reject both upgrades')
    .examples('instar network resolve 4 9f31aa20', 'instar network resolve 4 none -o decision.json')
    .run(async (io, version: number, keep: string, options: OfferOptions) => {
      const { propose } = await import('@instar/signer')
      const make: MakeProposal = async init => {
        const decisions = [{ version, keep: descriptorMeant(keep, version, init.trusted) }]
        return propose('root', { roles: {}, decisions }, init)
      }
      await offerProposal(make, options, io)
    })
  addOfferOptions(command, 'decision.json')
}

/** Returns the descriptor hash that starts with the given prefix. @throws InstarError BadInput if no hash or several hashes match */
function descriptorMeant(text: string, version: number, { named, descriptors }: TrustState): string {
  const digits = text.toLowerCase()
  if (digits === 'none' || /^[0-9a-f]{64}$/.test(digits)) return digits
  const known = new Set([
    ...named.forks.filter(each => each.version === version).flatMap(each => each.hashes),
    ...[...descriptors.values()].filter(each => each.version === version).map(each => each.hash)
  ])
  const [found, other] = [...known].filter(each => digits.length >= 8 && each.startsWith(digits))
  if (found !== undefined && other === undefined) return found
  throw new InstarError(
    'BadInput',
    `The local peer knows no descriptor ${text} of version ${version}: list them with instar network show, or reject all with "none".`
  )
}
