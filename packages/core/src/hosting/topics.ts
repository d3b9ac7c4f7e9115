// Decides what happens to a program's message that names another contract (§7). The version in a message is a stranger's claim.
//
// The converters run in a process of their own, and cannot hurt the program. So the peer converts the messages of a version whose wave has
// not come, or that has failed or is halted. Other nodes may have signed entries with it.

import {
  type CallErrorCode,
  classAtVersion,
  type ClassLineage,
  findContractVersion,
  findFirstContractOfTopic,
  invariant,
  listUpgradePathToVersion,
  listVersionsWithSameContract,
  type MessageConversionStep,
  planMessageConversion,
  type VersionLog
} from '@instar/formats'
import type { PeerState } from '../state/state.js'
import { findHaltOrFork, findReasonNotToLoadCode } from '../state/stop.js'

/** What a program must know to name its own contract, and to recognise that of a message without an envelope. */
export interface ProgramTopics {
  /** See `findContractVersion`. */
  readonly contract: number
  /** The first contract and the fingerprint of each topic, by the topic's name. */
  readonly topics: Readonly<Record<string, { readonly first: number; readonly fingerprint: string }>>
}

/** How the messages of one contract reach a program. */
export interface MessageRoute {
  readonly steps: readonly MessageConversionStep[]
  /**
   * The versions in `steps` that are not part of the program's own history, such as later or superseded ones. Their code must share no
   * process with that of other versions.
   */
  readonly foreignVersions: readonly number[]
  /** The newest version in the program's own history that has the messages' contract. Retirement waits for the use of that version. */
  readonly servedAs: number | undefined
}

/** Why the peer does not convert a message. */
export interface MessageRefusal {
  readonly code: CallErrorCode
  readonly reason: string
}

/** Returns undefined if the contract of this version has no topics. */
export function describeProgramTopics(
  { log, lineage }: Readonly<PeerState>,
  version: number
): ProgramTopics | undefined {
  const topics = lineage && classAtVersion(log, lineage, version).upgrade.topics
  if (lineage === undefined || topics === undefined) return undefined
  return {
    contract: findContractVersion(log, lineage, version),
    topics: Object.fromEntries(
      topics.map(({ name, fingerprint }) => [
        name,
        { first: findFirstContractOfTopic(log, lineage, name), fingerprint }
      ])
    )
  }
}

/**
 * Routes a message that names the contract `claimed` to the program of version `version`.
 * @param isBroadcast false for a stored or synced entry, which stays convertible after the retirement of its contract
 */
export function routeMessage(
  state: Readonly<PeerState>,
  claimed: number,
  version: number,
  isBroadcast: boolean
): MessageRoute | MessageRefusal {
  if (claimed < 1 || claimed > state.log.length)
    return { code: 'NotYet', reason: `this peer does not know version ${claimed}` }
  const route = findMessageRoute(state, claimed, version)
  if (route === undefined)
    return { code: 'Disallowed', reason: `no upgrade converts a message of version ${claimed} to version ${version}` }
  if (isBroadcast && route.steps.length > 0 && (route.servedAs ?? Infinity) < state.lowest)
    return { code: 'Retired', reason: `version ${claimed} is retired at this peer` }
  const stop = claimed > version ? findHaltOrFork(state, claimed) : undefined
  if (stop?.phase === 'forked') return { code: 'NotYet', reason: stop.reason }
  for (const each of route.foreignVersions) {
    const reason = findReasonNotToLoadCode(state, each)
    if (reason !== undefined) return { code: 'NotYet', reason: `the conversion needs version ${each}, but ${reason}` }
  }
  return route
}

/** Caches the routes, because each message needs one. Logs are immutable, so the routes stay valid. */
const routesByLog = new WeakMap<VersionLog, Map<string, MessageRoute | undefined>>()

/** Like {@link routeMessage}, but ignores retirement and the operator's restrictions. */
export function findMessageRoute(
  { log, lineage }: Readonly<PeerState>,
  claimed: number,
  version: number
): MessageRoute | undefined {
  invariant(lineage !== undefined, 'a peer runs a program only after it has joined')
  if (claimed < 1 || claimed > log.length) return undefined
  const routes = routesByLog.get(log) ?? new Map<string, MessageRoute | undefined>()
  const key = `${claimed} ${version}`
  if (!routes.has(key)) routesByLog.set(log, routes.set(key, computeMessageRoute(log, lineage, claimed, version)))
  return routes.get(key)
}

function computeMessageRoute(
  log: VersionLog,
  lineage: ClassLineage,
  claimed: number,
  version: number
): MessageRoute | undefined {
  const steps = planMessageConversion(log, lineage, claimed, version)
  if (steps === undefined) return undefined
  const history = listUpgradePathToVersion(log, { ...lineage, ran: [] }, version)
  const same = listVersionsWithSameContract(log, lineage, claimed)
  return {
    steps,
    foreignVersions: steps.map(each => each.version).filter(each => !history.includes(each)),
    servedAs: history.findLast(each => same.has(classAtVersion(log, lineage, each).codeVersion))
  }
}
