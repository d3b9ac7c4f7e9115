import type { CallError, DemoClient } from './clients.js'
import type { Outcome } from './scenario.js'
import type { WatchedPeer } from './watch.js'

export interface Summary {
  readonly ok: boolean
  readonly totalMs: number
  /** How long each peer took to receive the descriptor of version 2, after the publishing peer accepted the descriptor. */
  readonly descriptorMs: Readonly<Record<string, number>>
  /** How long each peer took to receive the bundle of version 2, after the publishing peer accepted the descriptor. */
  readonly bundleMs: Readonly<Record<string, number>>
  readonly peers: readonly PeerSummary[]
  readonly clients: readonly ClientSummary[]
  readonly outcome: Outcome
  readonly elementsCompared: number
  readonly failures: readonly string[]
}

interface PeerSummary {
  readonly peer: string
  readonly runs: number
  readonly served: readonly [low: number, high: number] | undefined
  /** How long calls had to wait while the peer replaced its host process to introduce version 2. */
  readonly introductionPauseMs: number | undefined
  readonly upgradePauseMs: number | undefined
  readonly longestCallMs: Readonly<Record<string, number>>
}

export interface ClientSummary {
  readonly version: 1 | 2
  readonly calls: number
  readonly disallowed: number
  readonly retries: number
  /** Number of calls that timed out or got a wrong answer. */
  readonly errors: number
}

export interface SummaryInit {
  readonly totalMs: number
  readonly publisher: string
  readonly peers: readonly WatchedPeer[]
  readonly clients: readonly { readonly client: Pick<DemoClient, 'version' | 'counts'>; readonly retries: number }[]
  readonly errors: readonly CallError[]
  readonly outcome: Outcome
}

export function toSummary(init: SummaryInit): Summary {
  const { outcome, peers } = init
  const failures = failuresOf(init)
  return {
    ok: failures.length === 0,
    totalMs: init.totalMs,
    ...spreadOf(peers, init.publisher),
    peers: peers.map(each => ({
      peer: each.name,
      runs: each.status?.running.version ?? 0,
      served: each.status?.served,
      introductionPauseMs: each.pausesMs.introduction,
      upgradePauseMs: each.pausesMs.upgrade,
      longestCallMs: Object.fromEntries(
        init.clients.map(({ client }) => [`v${client.version}`, client.counts.longestMs.get(each.name) ?? 0])
      )
    })),
    clients: init.clients.map(({ client: { version, counts }, retries }) => ({
      version,
      calls: counts.calls,
      disallowed: counts.refused,
      retries,
      errors: counts.givenUp + counts.wrong
    })),
    outcome,
    elementsCompared: outcome.checks.reduce((sum, { compared }) => sum + compared, 0),
    failures
  }
}

function failuresOf({ clients, errors, outcome, peers }: SummaryInit): readonly string[] {
  const failures = errors.map(({ peer, why }) => `${peer}: ${why}`)
  const counted = clients.reduce((sum, { client: { counts } }) => sum + counts.givenUp + counts.wrong, 0)
  if (counted > errors.length) failures.push(`${counted - errors.length} more calls failed`)
  for (const { client } of clients) {
    if (client.counts.calls === 0) failures.push(`the client of version ${client.version} made no call`)
  }
  const { kill, checks, retired } = outcome
  if (kill.signal !== 'SIGKILL') failures.push(`${kill.peer} ended by ${kill.signal}, not by SIGKILL`)
  if (kill.versionAfterRestart !== 1) {
    failures.push(
      `${kill.peer} came back at version ${kill.versionAfterRestart}, although its transform was interrupted`
    )
  }
  for (const { peer, version, when, differences } of checks) {
    const [first] = differences
    if (first !== undefined)
      failures.push(`${peer}: ${differences.length} elements differ at version ${version} ${when}: ${first}`)
  }
  for (const { peer, code, served } of retired) {
    if (code === 'Retired' && served?.[0] === 2) continue
    failures.push(`${peer}: a call of version 1 got the answer ${code} after the retirement of that version`)
  }
  for (const { name, status } of peers) {
    if (status?.running.version !== 2) failures.push(`${name} runs version ${status?.running.version ?? 'unknown'}`)
  }
  return failures
}

/**
 * Returns the time until each peer had the descriptor and the bundle of version 2. The time starts when the
 * publishing peer accepts the descriptor.
 */
function spreadOf(peers: readonly WatchedPeer[], publisher: string): Pick<Summary, 'descriptorMs' | 'bundleMs'> {
  const earliest = (peer: WatchedPeer | undefined, except: readonly string[]): number =>
    Math.min(...[...(peer?.firstSeen ?? [])].filter(([phase]) => !except.includes(phase)).map(([, atMs]) => atMs))
  const startMs = earliest(
    peers.find(({ name }) => name === publisher),
    []
  )
  const timesOf = (except: readonly string[]): Record<string, number> =>
    Object.fromEntries(
      peers
        .filter(({ name }) => name !== publisher)
        .map(each => [each.name, earliest(each, except) - startMs] as const)
        .filter(([, ms]) => Number.isFinite(ms))
    )
  return { descriptorMs: timesOf([]), bundleMs: timesOf(['known', 'fetching']) }
}
