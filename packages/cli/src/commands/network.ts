import { InstarError, omitUndefined, sha256Hex } from '@instar/formats'
import type { TrustState } from '@instar/signer/internal'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import type { PeerCommandOptions } from '../options/global.js'
import { keystoreFlags } from '../options/keystore.js'
import { addProposalOptions, addSigningOptions, addWaitOption, type ProposalOptions } from '../options/proposal.js'
import { createChoiceParser, parseVersion } from '../options/values.js'
import { proposeRenewal, type RenewableRole, renewAllExpiring, renewableRoles as roles } from '../signing/renew.js'
import {
  writeProposalForSigners,
  type ProposalFactory,
  type SignAndPublishOptions
} from '../signing/sign-and-publish.js'
import { fetchTrustAllowingNoVersions, withCompleteExclusionList } from '../trust/fetch-trust.js'

export function addNetworkCommands(network: CliCommand): void {
  for (const add of [addNetworkShow, addNetworkRenew, addNetworkResolve]) add(network)
}

function addNetworkShow(network: CliCommand): void {
  network
    .command('show')
    .summary('show the versions and trust documents of the network')
    .description(
      'Shows the network as a running peer knows it: its id, its versions, the keys of each role, what expires next, and which peers are admitted.'
    )
    .examples('instar network show --data ./one')
    .run(async (io, options: PeerCommandOptions) => {
      const { read, status } = await withControlClient(options, io, async client => ({
        read: await fetchTrustAllowingNoVersions(client, io.now()),
        status: await withCompleteExclusionList(await client.status(), client)
      }))
      const { network, trusted, upgrades, lines } = read
      const { excluded, groups } = status.admission
      const { expiries } = status
      const peers = status.peers.map(({ peer, admitted, notAdmitted, certificate }) => ({
        peer,
        admitted,
        ...omitUndefined({ notAdmitted, expires: certificate?.expires, serial: certificate?.serial })
      }))
      const versions = upgrades.map(({ version, descriptor, bytes, forked }) => ({
        version,
        title: descriptor.title,
        createdAt: descriptor.createdAt,
        classes: descriptor.classes.map(each => each.newClass),
        descriptor: sha256Hex(bytes),
        forked
      }))
      io.result({ network, versions, freshUntilMs: trusted.freshUntilMs, expiries, excluded, groups, peers }, () => {
        const rows = versions.map(each => [
          `v${each.version}${each.forked ? io.style('red', ' (forked)') : ''}`,
          each.title,
          each.createdAt,
          each.classes.join(', '),
          each.descriptor.slice(0, 16)
        ])
        const table = io.table(['VERSION', 'TITLE', 'CREATED', 'CLASSES', 'DESCRIPTOR'], rows)
        const admissions = peers.map(each => [
          io.names.formatNameAndId(each.peer),
          each.admitted ? 'admitted' : io.style('yellow', 'not admitted'),
          each.expires ?? '',
          each.notAdmitted ?? ''
        ])
        const ends = expiries.map(({ what, expires, isDue, renew }) => [
          what,
          isDue ? io.style('yellow', expires) : expires,
          renew
        ])
        const more = status.peerCounts.known - peers.length
        return [
          ...lines,
          '',
          table,
          '',
          io.table(['WHAT EXPIRES', 'WHEN', 'RENEW WITH'], ends),
          '',
          io.table(['PEER', 'ADMITTED', 'UNTIL', 'REASON'], admissions),
          ...(more > 0 ? [`and ${more} more: instar status --peers`] : [])
        ]
      })
    })
}

interface RenewOptions extends SignAndPublishOptions {
  readonly role?: RenewableRole
  readonly to?: number
}

function addNetworkRenew(network: CliCommand): void {
  const command = network
    .command('renew')
    .summary('renew everything that expires')
    .description(
      'Renews the timestamp, and all trust documents, tokens and memberships that expire within 400 days. Run it when instar status asks for it. The command signs what the keystore can sign, and writes a proposal if more signatures are needed. It exits with 5 if other signers must still renew something. If the keystore has only the online keys, it does so only once such a renewal is due. Tokens that have expired, or have a shorter lifetime than the default, need `instar service token renew`.\n\nWith --role, the command only writes a proposal that renews one trust document. Use this when a key rotation invalidates a document. To keep the document valid throughout a rotation, prepare the renewal before you publish the rotation. Pass the rotation proposal to --after, then publish the two proposals together.'
    )
    .keysOption('the keystore to sign with')
    .option('--role <role>', `the document to renew: ${roles.join(', ')}`, createChoiceParser('role', roles))
    .option(
      '--to <version>',
      'with --role targets, after a key rotation: drop all versions above this one',
      parseVersion
    )
    .onlyWith('--role', ['--to', '--after', '--number'])
    .notWith('--role', ['--keys', ...keystoreFlags, '--wait'])
    .examples(
      'instar network renew --keys ./keys',
      'instar network renew --role root -o root.json',
      'instar network renew --role targets --after rotation.json -o targets.json'
    )
    .run(async (io, options: RenewOptions) => {
      const { role, to } = options
      if (role !== undefined) return writeProposalForSigners(init => proposeRenewal(init, role, to), options, io)
      return renewAllExpiring(options, io)
    })
  addProposalOptions(
    addWaitOption(addSigningOptions(command), 'until other peers have received the change'),
    'renewal.json'
  )
}

function addNetworkResolve(network: CliCommand): void {
  const command = network
    .command('resolve')
    .argument('<version>', 'the forked version', parseVersion)
    .summary('propose which upgrade of a forked version is valid')
    .description(
      'A version is forked if the authors signed two different upgrades (descriptors) with the same version number. Upgrades then stop until the holders of the root keys decide which descriptor is valid. This command writes a proposal for that decision, and exits with 5. Once the decision is published, a peer rolls back if it runs the rejected upgrade on trial. If a peer has already committed the rejected upgrade, it refuses calls to this version until its operator resets the peer. To list the descriptors and their signers, run instar network show.'
    )
    .argument('<keep>', 'the hash (at least 8 digits) of the upgrade to keep, or "none" to reject both upgrades')
    .examples('instar network resolve 4 9f31aa20', 'instar network resolve 4 none -o decision.json')
    .run(async (io, version: number, keep: string, options: ProposalOptions) => {
      const { createProposal } = await import('@instar/signer/internal')
      const make: ProposalFactory = async init => {
        const decisions = [{ version, keep: resolveDescriptorPrefix(keep, version, init.trusted) }]
        return createProposal('root', { roles: {}, decisions }, init)
      }
      await writeProposalForSigners(make, options, io)
    })
  addProposalOptions(command, 'decision.json')
}

/** Returns the descriptor hash that starts with the given prefix. @throws InstarError BadInput if no hash or several hashes match */
function resolveDescriptorPrefix(text: string, version: number, { named, descriptors }: TrustState): string {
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
