// In a large network, the service starts before the stored roster is loaded (§11). The components that read the roster wait until it is
// loaded. These are the upgrade logic, the network, the control API and the events. A service that reads the list of members waits too.

import { readFile } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { findEarlyStartPlan } from '@instar/core'
import {
  findMembersPlaceholders,
  listPlanModules,
  listPlanPrograms,
  type CodeRef,
  type HostPlan
} from '@instar/formats'
import type { PeerComponents } from './parts.js'

/**
 * If the roster has at most this many members, it is loaded before the service starts. Loading such a roster takes less time than starting
 * a host process.
 */
export const earlyStartRosterSizeThreshold = 200
/**
 * While the service starts, the peer delays loading its list of known peers, so that the two tasks do not compete for the CPU. This is the
 * longest such delay. Without a limit, a slow program would keep the peer from connecting to the network.
 */
const headStartMs = 10_000
/** After the service has started, the peer waits this long before it loads its list of known peers, so that queued calls are served first. */
const heldCallsGraceMs = 250

/**
 * Matches `.members`, `['members']` and a destructuring of `members`. Does not match the export `members:()=>…`, which the Zod library adds
 * to every bundle.
 */
const membersAccessPattern = /(?:\.\s*|\[\s*["'`])members\b|[{,]\s*members\s*(?::\s*[\w$]+\s*)?[,}]/

/**
 * Starts the service early, before the roster is loaded. Two conditions must hold: the start needs no new decision by the core, and the
 * service does not read the list of members. Returns whether the start has begun.
 */
export async function maybeStartServiceBeforeLoadingRoster({
  engine,
  bundles
}: Pick<PeerComponents, 'engine' | 'bundles'>): Promise<boolean> {
  const plan = findEarlyStartPlan(engine.state)
  if (plan === undefined) return false
  const textOf = async (code: CodeRef): Promise<string> => readFile(await bundles.modulePath(code), 'latin1')
  // If a bundle cannot be read, skip the early start. The normal start then reports the damaged bundle, and fetches it again.
  if (await mightUseMemberList(plan, textOf).catch(() => true)) return false
  engine.input({ fact: 'serveFirst' })
  return engine.state.host.switching !== undefined
}

/**
 * Whether a service might read the list of members, through the placeholder `{members}` or through `ctx.members`. Such a service must not
 * start before the list is loaded, because `ctx.members` cannot wait for it.
 *
 * Services do not declare that they use `ctx.members`, so this function searches their code. A false positive only delays the start. After
 * a false negative, `ctx.members` throws until the list is loaded.
 */
export async function mightUseMemberList(plan: HostPlan, textOf: (code: CodeRef) => Promise<string>): Promise<boolean> {
  if (listPlanPrograms(plan).some(program => findMembersPlaceholders(program).length > 0)) return true
  const texts = await Promise.all(listPlanModules(plan).map(textOf))
  return texts.some(text => membersAccessPattern.test(text))
}

/** Resolves when the service has started or failed, after `waitMs` at the latest, or when the peer stops. */
export async function awaitEarlyServiceStart(
  { engine, events, signal }: Pick<PeerComponents, 'engine' | 'events' | 'signal'>,
  waitMs = headStartMs
): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<undefined>()
  const check = (): void => {
    if (signal.aborted || engine.state.host.switching === undefined) resolve(undefined)
  }
  const timer = setTimeout(resolve, waitMs, undefined)
  events.on('stateChanged', check)
  signal.addEventListener('abort', check)
  check()
  await promise
  clearTimeout(timer)
  events.off('stateChanged', check)
  signal.removeEventListener('abort', check)
  if (!signal.aborted && engine.state.host.status === 'up') await delay(heldCallsGraceMs)
}
