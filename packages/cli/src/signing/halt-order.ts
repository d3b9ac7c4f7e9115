import {
  describeRollbackLoss,
  findReleasePromotedByVersion,
  formatCount,
  formatMigrationStepNames,
  revertHaltReasonPrefix,
  sourceVersionOf,
  type VersionLog
} from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import { findVersionsToHaltTogether, listServiceMembers } from '@instar/planner'
import type { HaltOrderInit } from '@instar/signer/internal'
import { withControlClient } from '../control/connect.js'
import type { CommandOutput, Io } from '../io.js'
import type { VerboseOptions } from '../options/global.js'
import type { OutputLines } from '../output/lines.js'
import { fetchTrustAllowingNoVersions } from '../trust/fetch-trust.js'
import { signAndPublish, type ProposalFactory, type SignAndPublishOptions } from './sign-and-publish.js'

/** The reason of an order whose author has given none. */
export const noHaltReason = 'no reason was given'

type HaltOrderRequest = Omit<HaltOrderInit, 'nowMs'>

export interface HaltOrderOptions extends SignAndPublishOptions, VerboseOptions {}

interface NetworkView {
  readonly log: VersionLog
  readonly status: PeerStatus
}

/**
 * Shows, signs and publishes an order that halts or resumes a version. A halt also stops pending promotions: later versions that bring the
 * same code to other channels.
 *
 * @throws SignaturesNeededError
 */
export async function publishHaltOrder(given: HaltOrderRequest, options: HaltOrderOptions, io: Io): Promise<void> {
  const { createHaltOrder, createProposal } = await import('@instar/signer/internal')
  const view = await withControlClient(options, io, async client => ({
    log: (await fetchTrustAllowingNoVersions(client, io.now())).log,
    status: await client.wholeStatus()
  }))
  const orders = addOrdersForPromotions(given, view, io)
  const make: ProposalFactory = async init =>
    createProposal(
      'halt',
      { orders: orders.map(each => createHaltOrder(init.trusted, { ...each, nowMs: init.nowMs })) },
      init
    )
  await signAndPublish(make, { ...options, summary: options.verbose ? undefined : summariseOrder(given, view, io) }, io)
}

/** Says what an order does to the peers, and what their rollbacks lose. */
function summariseOrder(
  { version, order, unload, reason }: HaltOrderRequest,
  { log, status }: NetworkView,
  output: CommandOutput
): OutputLines {
  const descriptor = log[version - 1]?.descriptor
  const name = `version ${version}${descriptor === undefined ? '' : `, "${descriptor.title}"`}`
  const reasonLine = reason === noHaltReason || reason === revertHaltReasonPrefix ? [] : `  Reason: ${reason}`
  if (order === 'resume')
    return [
      `Resume ${name}:`,
      '  Peers upgrade to it again.',
      '  No replay and no single failing route stops it any more, but a peer that would lose data still waits.',
      reasonLine
    ]
  const members = listServiceMembers(status)
  const committed = members.filter(each => each.floor >= version).length
  const isRevert = reason.startsWith(revertHaltReasonPrefix)
  // A halt rolls back no peer that has committed.
  const risks = (committed === members.length ? [] : (descriptor?.classes ?? [])).flatMap(each => {
    if (each.oldClass === undefined) return []
    if (each.back === 'none') return `A peer on trial cannot roll back from version ${version}.`
    return (
      describeRollbackLoss(each, { old: `version ${sourceVersionOf(each, version)}`, new: `version ${version}` }) ?? []
    )
  })
  if (unload === true && committed < members.length)
    risks.push(`Peers that have not upgraded refuse callers of version ${version}.`)
  return [
    `Halt ${name}:`,
    '  No further peer upgrades to it, and peers on trial roll back.',
    committed === 0 || isRevert
      ? []
      : `  It stays at ${formatCount(committed, 'peer')} that ${committed === 1 ? 'has' : 'have'} committed it. To take it back there too, run instar revert.`,
    reasonLine,
    [...new Set(risks)].map(each => output.style('red', `  ! ${each}`))
  ]
}

/** Adds an order for each pending promotion of a halted version, and prints which other versions are affected. */
function addOrdersForPromotions(given: HaltOrderRequest, { log, status }: NetworkView, io: Io): HaltOrderRequest[] {
  const { version, order, reason } = given
  const { promotions = [], others = [] } =
    order === 'halt' && version <= log.length ? findVersionsToHaltTogether(version, { log, status }) : {}
  const halted =
    order === 'resume'
      ? status.trust.halts
          .map(each => each.version)
          .filter(each => each <= log.length && findReleasePromotedByVersion(log, each) === version)
      : []
  for (const note of [
    ...promotions.map(each => `Version ${each} promotes version ${version}, so this halts it too.`),
    ...others.map(
      each =>
        `Version ${each.version} also has ${formatMigrationStepNames(each.steps)}, and is NOT halted. To stop it too, run instar halt ${each.version}.`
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
