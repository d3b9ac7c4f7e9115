// Shows the signer which members have a published document. Absent members are normal, so they cause no wait and no failure.

import { setTimeout as pause } from 'node:timers/promises'
import { namePeers, plural, unlessCode } from '@instar/core'
import type { NeighbourHeads } from '@instar/node/control'
import type { Proposal, TrustState } from '@instar/signer'
import { withPeer } from '../control/connect.js'
import type { Io } from '../io.js'
import type { PeerOptions } from '../options/global.js'

const lookEveryMs = 250

/** Waits up to `waitMs` until all neighbours have the documents of `state`. Then names the members that have not confirmed them. */
export async function reportReach(
  proposals: readonly Proposal[],
  state: TrustState,
  waitMs: number,
  options: PeerOptions,
  io: Io
): Promise<void> {
  const neighbours = await pollNeighbours(state, { ...options, timeout: waitMs }, io)
  const reached = new Set(neighbours.filter(each => isNeighbourUpToDate(each, state)).map(each => each.peer))
  const { peers } = await withPeer(options, io, client => client.wholeStatus())
  const others = peers.filter(each => each.admitted && !reached.has(each.peer))
  const silentMembers = others.filter(each => !each.reachable).map(each => each.peer)
  const unconfirmedMembers = others.filter(each => each.reachable).map(each => each.peer)
  const lines = [
    silentMembers.length > 0 &&
      `Not reached: ${plural(silentMembers.length, 'silent member')} (${namePeers(silentMembers)}). A member that is stopped or cut off gets it when it is connected again.`,
    unconfirmedMembers.length > 0 &&
      `Not confirmed: ${plural(unconfirmedMembers.length, 'live member')} (${namePeers(unconfirmedMembers)}). Other peers pass it on within seconds, unless a member has just been cut off.`,
    ...(others.length === 0 ? [] : proposals.flatMap(consequencesOf))
  ].filter(each => each !== false)
  io.result({ heard: reached.size, connected: neighbours.length, silentMembers, unconfirmedMembers }, () => [
    neighbours.length === 0
      ? 'No other peer is connected. Other peers will receive it when they connect.'
      : `${reached.size} of ${neighbours.length} connected peers have received it.`,
    ...lines.map(each => io.style('yellow', each))
  ])
}

/** Says what a member does until it has a proposal's document. */
function consequencesOf(proposal: Proposal): string[] {
  if (proposal.kind === 'admission')
    return ['Until a member has it, that member still accepts the same peers and tokens as before.']
  if (proposal.kind !== 'halt') return []
  return proposal.change.orders.map(({ order, version }) =>
    order === 'halt'
      ? `Until a member has it, that member can still install and commit version ${version}. Its operator can run instar halt --local ${version}. To see what each member runs: instar status ${version}`
      : `Until a member has it, version ${version} stays halted or paused there.`
  )
}

/** Returns the last answers of the neighbours, as soon as all are up to date or `--timeout` has passed. */
async function pollNeighbours(state: TrustState, options: PeerOptions, io: Io): Promise<readonly NeighbourHeads[]> {
  let neighbours: readonly NeighbourHeads[] = []
  await withPeer(options, io, async client => {
    // These neighbours count as unconfirmed if the first round of questions never ends.
    const { peers } = await client.status()
    neighbours = peers.filter(each => each.connected).map(({ peer }) => ({ peer }))
    for (;;) {
      neighbours = await client.catchUp()
      if (neighbours.every(each => isNeighbourUpToDate(each, state))) return
      await pause(lookEveryMs)
    }
  }).catch(unlessCode('Timeout'))
  return neighbours
}

/** Whether a neighbour has the newest `root`, `targets`, `halt` and `admission` documents. */
export function isNeighbourUpToDate({ heads }: NeighbourHeads, state: TrustState): boolean {
  const newest = { root: state.roots.at(-1), targets: state.targets, halt: state.halt, admission: state.admission }
  return Object.entries(newest).every(
    ([role, document]) => document === undefined || (heads?.[role]?.version ?? 0) >= document.version
  )
}
