import { join, resolve } from 'node:path'
import { InstarError, reportsFailure } from '@instar/core'
import type { PeerStatus, Why } from '@instar/node/control'
import type { AdmissionChange, AdmissionMetadata, TrustState } from '@instar/signer'
import { admissionLedgerFile } from '../authoring/admission-keys.js'
import type { SignAndPublishOptions } from '../authoring/sign-and-publish.js'
import { addAdmissionOptions, changeAdmission } from '../authoring/change-admission.js'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import type { Io, Output } from '../io.js'
import { parseVersion } from '../options/numbers.js'
import { resolveAnyPeer, shortPeer } from '../output/peer-name.js'

interface Options extends SignAndPublishOptions {
  readonly undo?: true
  readonly failed?: number
  readonly blocking?: number
}

export function addRevoke(program: Command): void {
  const command = program
    .command('revoke')
    .argument(
      '[peers...]',
      'full peer ids, short ids as shown by instar status, or serial numbers of certificates or invitations'
    )
    .description(
      'Use this if a peer misbehaves or its key was stolen. The revoked peer then has no influence on upgrades, even if it has a valid certificate. It can still connect and make calls. You can also revoke a certificate or an invitation by its serial number. Revoking an invitation revokes all certificates that came from it. Revoking a peer also revokes the invitation that it joined with, unless other peers used the same invitation. If they did, the invitation stays valid, and the command lists those peers. The command signs and publishes the next admission document.'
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
    .option('--undo', 'undo instar revoke or instar gone for these peers')
    .examples(
      'instar revoke …vnc6iDEp …LGsjwLE2 --keys ./keys',
      'instar revoke 3f0c9a5be1d24c78a6b0d1e2f3a4b5c6 --keys ./keys --yes',
      'instar revoke --failed 7 --keys ./keys',
      'instar revoke --undo …vnc6iDEp --keys ./keys'
    )
    .run(async (io, given: readonly string[], options: Options) => {
      const { failed, blocking } = options
      if (given.length === 0 && failed === undefined && blocking === undefined)
        throw new InstarError(
          'BadInput',
          'Name the peers or serials to revoke, or give a version with --failed or --blocking.'
        )
      const { admissionOf } = await import('@instar/signer')
      const { status, names } = await withPeer(options, io, async client => {
        const status = await client.wholeStatus()
        const names = [...given]
        if (failed !== undefined) names.push(...failedAt(failed, status))
        if (blocking !== undefined)
          names.push(...waitedFor(blocking, await client.why(undefined, knownPeersMax), status))
        return { status, names }
      })
      if (options.undo === true) {
        await changeAdmission(trusted => undone(names, status, admissionOf(trusted)), options, io)
        return
      }
      const change = revoked(names, status, io)
      const expired = await expiredSerials(options, status.network, io)
      const forget = (trusted: TrustState) => [...admissionOf(trusted).revoked].filter(each => expired.has(each))
      await changeAdmission(trusted => ({ ...change, forget: forget(trusted) }), options, io)
    })
  addAdmissionOptions(command, 'revocation.json')
}

/** Returns the other admitted peers that report a failure of a version. @throws InstarError BadInput if there are no such peers */
function failedAt(version: number, { peers }: PeerStatus): readonly string[] {
  const failed = peers.filter(
    ({ admitted, versions }) => admitted && versions.some(each => each.version === version && reportsFailure(each))
  )
  if (failed.length > 0) return failed.map(({ peer }) => peer)
  throw new InstarError(
    'BadInput',
    `Nothing was changed, because no other admitted peer reports a failure of version ${version}.`
  )
}

/** No peer knows more peers than this, so `why` lists all of them. */
const knownPeersMax = 100_000

/**
 * Returns the other peers for which this peer's upgrade to a version waits.
 *
 * @throws InstarError BadInput if there are no such peers, or if they are most of the network, because the version is then still spreading
 */
function waitedFor(version: number, { versions }: Why, status: PeerStatus): readonly string[] {
  const gates = versions.find(each => each.version === version)?.gates ?? []
  // Take only the first closed gate. The peers that later gates wait for may be honest, and held up by that first gate too.
  const peers = (gates.find(({ open }) => !open)?.waitsFor ?? []).filter(peer => peer !== status.peer)
  const size = status.peers.filter(({ admitted }) => admitted).length + 1
  if (peers.length > 0 && peers.length <= size / 2) return peers
  const reason =
    peers.length === 0
      ? `this peer does not wait for other peers to upgrade to version ${version}: run the command at a peer that waits`
      : `version ${version} waits for most of the network (${peers.length} of ${size} peers): let the version spread, or name the peers`
  throw new InstarError('BadInput', `Nothing was changed, because ${reason}.`)
}

const serialText = /^[0-9a-f]{32}$/

interface Named {
  readonly serials: readonly string[]
  readonly peers: readonly string[]
}

function parseNames(names: readonly string[], status: PeerStatus): Named {
  const isSerial = (name: string): boolean => serialText.test(name)
  const peers = names.filter(name => !isSerial(name)).map(name => resolveAnyPeer(name, status))
  return { serials: [...new Set(names.filter(isSerial))], peers: [...new Set(peers)] }
}

function revoked(names: readonly string[], status: PeerStatus, output: Output): AdmissionChange {
  const { serials, peers } = parseNames(names, status)
  const known = [{ peer: status.peer, certificate: status.admission.certificate }, ...status.peers]
  /** Returns the other peers that joined with the same invitation. */
  const guestsOf = (invitation: string): readonly string[] =>
    known
      .filter(({ peer, certificate }) => certificate?.invitation === invitation && !peers.includes(peer))
      .map(({ peer }) => peer)
  for (const guest of serials.flatMap(guestsOf)) output.line(`This revokes the certificate of ${guest} as well.`)
  const invitations = known.flatMap(({ peer, certificate }) =>
    peers.includes(peer) ? (certificate?.invitation ?? []) : []
  )
  const shared = [...new Set(invitations)].filter(each => !serials.includes(each) && guestsOf(each).length > 0)
  for (const invitation of shared)
    output.line(
      `The ticket of a revoked peer can still admit new peers, because ${guestsOf(invitation).map(shortPeer).join(', ')} joined with it too. Admit those peers by name (instar admit --all), then revoke the ticket (instar revoke ${invitation}).`
    )
  const revoke = [...serials, ...invitations.filter(each => !shared.includes(each))]
  return { revoke: [...new Set(revoke)], exclude: peers.map(peer => ({ peer })) }
}

/** Builds the admission change for `instar revoke --undo`. @throws InstarError BadInput if a name is neither revoked nor declared gone */
function undone(
  names: readonly string[],
  status: PeerStatus,
  { revoked: held, excluded }: AdmissionMetadata
): AdmissionChange {
  const { serials, peers } = parseNames(names, status)
  const counts = [...serials.filter(each => !held.has(each)), ...peers.filter(each => !excluded.has(each))]
  if (counts.length === 0) return { forget: serials, readmit: peers }
  throw new InstarError(
    'BadInput',
    `Nothing was changed, because these are neither revoked nor declared gone: ${counts.join(', ')}.`
  )
}

const dayMs = 86_400_000

/** Returns the serial numbers of this keystore's expired certificates and invitations, which the revocation list no longer needs. */
async function expiredSerials({ keys }: Options, network: string, io: Io): Promise<ReadonlySet<string>> {
  if (keys === undefined) return new Set()
  const { openAdmissionLedger } = await import('@instar/signer')
  const issued = await openAdmissionLedger(join(resolve(io.cwd, keys), admissionLedgerFile)).issued(network)
  return new Set(issued.filter(({ expiresMs }) => expiresMs < io.now() - dayMs).map(({ serial }) => serial))
}
