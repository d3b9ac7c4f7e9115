import { promotedVersionOf, stepWords } from '@instar/core'
import { pendingCopiesOf } from '@instar/planner'
import type { HaltInit } from '@instar/signer'
import { withPeer } from '../control/connect.js'
import type { Io } from '../io.js'
import type { PeerOptions } from '../options/global.js'
import { readAnyTrust } from '../trust/read-trust.js'
import type { MakeProposal } from './sign-and-publish.js'

type Order = Omit<HaltInit, 'nowMs'>

/** Proposes a halt or a resume, and says which other versions it concerns. A halt also stops the waiting promotions of its version. */
export function proposeOrder(given: Order, options: PeerOptions, io: Io): MakeProposal {
  let all: readonly Order[] | undefined
  return async init => {
    const { orderFor, propose } = await import('@instar/signer')
    all ??= await withPromotions(given, options, io)
    return propose('halt', { orders: all.map(each => orderFor(init.trusted, { ...each, nowMs: init.nowMs })) }, init)
  }
}

async function withPromotions(given: Order, options: PeerOptions, io: Io): Promise<Order[]> {
  const { version, order, reason } = given
  const { log, status } = await withPeer(options, io, async client => ({
    log: (await readAnyTrust(client, io.now())).log,
    status: await client.wholeStatus()
  }))
  const { promotions = [], others = [] } =
    order === 'halt' && version <= log.length ? pendingCopiesOf(version, { log, status }) : {}
  const halted =
    order === 'resume'
      ? status.trust.halts
          .map(each => each.version)
          .filter(each => each <= log.length && promotedVersionOf(log, each) === version)
      : []
  for (const note of [
    ...promotions.map(each => `Version ${each} promotes version ${version}, so this halts it too.`),
    ...others.map(
      each =>
        `Version ${each.version} also has ${stepWords(each.steps)}, and is NOT halted. To stop it too, run instar halt ${each.version}.`
    ),
    ...halted.map(
      each => `Version ${each} promotes version ${version}, and stays halted until you run instar resume ${each}.`
    )
  ])
    io.result({ note }, () => io.style('yellow', `Note: ${note}`))
  return [
    given,
    ...promotions.map(each => ({
      ...given,
      version: each,
      reason: `it promotes version ${version}: ${reason}`.slice(0, 300)
    }))
  ]
}
