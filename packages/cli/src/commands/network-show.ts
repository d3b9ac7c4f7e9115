import { defined, sha256Hex } from '@instar/core'
import { readAnyTrust } from '../authoring/read-trust.js'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import { addPeerOptions, type PeerOptions } from '../options/common.js'

export function addNetworkShow(network: Command): void {
  const command = network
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
      const { policy, excluded, groups } = status.admission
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
      io.result({ network, versions, freshUntilMs: trusted.freshUntilMs, policy, excluded, groups, peers }, () => {
        const rows = versions.map(each => [
          `v${each.version}${each.forked ? io.style('red', ' (forked)') : ''}`,
          each.title,
          each.createdAt,
          each.classes.join(', '),
          each.descriptor.slice(0, 16)
        ])
        const table = io.table(['VERSION', 'TITLE', 'CREATED', 'CLASSES', 'DESCRIPTOR'], rows)
        if (policy === 'open' && excluded.length === 0) return [...lines, '', table]
        const admissions = peers.map(each => [
          each.peer,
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
  addPeerOptions(command)
}
