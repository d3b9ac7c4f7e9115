import { defined, sha256Hex, type Announcement, type Phase, type VersionRef } from '@instar/core'

/** The phases that a peer announces during one upgrade. Each simulated peer cycles through them. */
const phases: readonly Phase[] = [
  'fetching',
  'rehearsing',
  'introducing',
  'probation',
  'waiting',
  'preparing',
  'trial',
  'committed'
]

/** A group of simulated peers that announce their progress through an upgrade. */
export interface Crowd {
  readonly network: string
  readonly className: string
  readonly from: VersionRef
  readonly to: VersionRef
  readonly peers: readonly string[]
}

/** Generates the announcement with this index. The senders are chosen round-robin. */
export function announcementOf({ network, className, from, to, peers }: Crowd, index: number): Announcement {
  const member = index % peers.length
  const round = Math.floor(index / peers.length)
  const peer = peers[member] ?? ''
  const phase = phases[(member + round) % phases.length] ?? 'known'
  const isServed = phases.indexOf(phase) >= phases.indexOf('probation')
  // Make each reason for waiting unique, as with real peers, whose reasons name other peers.
  const reason =
    phase === 'waiting'
      ? `wave 3 waits for …a1b2c3d4, …e5f6g7h8, …i9j1k2m3 and ${index} more`
      : `the usual reason of a peer in the phase ${phase}`
  const wait = phase === 'waiting' ? { kind: 'peers' as const, for: peers.slice(0, 3) } : undefined
  return {
    format: 1,
    network,
    peer,
    class: className,
    groups: [],
    labels: { region: ['eu', 'us', 'asia'][member % 3] ?? '' },
    load: 30,
    epoch: 1,
    seq: round + 1,
    run: { id: sha256Hex(peer).slice(0, 16), startedMs: 1.7e12 + member, chosen: 0, refusesCommands: false },
    running: phase === 'trial' || phase === 'committed' ? to : from,
    floor: (phase === 'committed' ? to : from).version,
    served: [from.version, (isServed ? to : from).version],
    versions: phase === 'committed' ? [] : [{ ...to, phase, reason, ...defined({ wait }) }],
    newest: to.version,
    instar: '0.0.0'
  }
}
