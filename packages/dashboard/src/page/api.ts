import { createPeerIdReplacer, shortenPeerId } from '@instar/formats/format'
import type { NetworkOverview, PeerStatus, RollOut } from '@instar/node/control'
import { createContext } from 'preact'
import { useContext, useEffect, useState } from 'preact/hooks'

/** The data about the network that every view of the dashboard needs. */
export interface DashboardData {
  readonly overview: NetworkOverview
  readonly status: PeerStatus
  /**
   * The roll-out of the newest version in the peer's channel, with only the members that most need attention. Undefined until the peer
   * knows a version.
   */
  readonly newest: RollOut | undefined
  /** The current time on the peer's clock. The browser may run on another machine, whose clock can differ. */
  readonly nowMs: number
  readonly nameOf: (peer: string) => string
  /** Replaces the peer ids in a text by names. */
  readonly withNames: (text: string) => string
}

export interface PolledValue<T> {
  /** The last successful response. It is kept while later requests fail. */
  readonly value?: T | undefined
  readonly error?: string
}

const pollMs = 1000
/** The delay before the next poll grows by this multiple of the last request's latency, so that the page never overloads a peer. */
const latencyBackoffFactor = 10
const pollMsMax = 10_000
/** A list of all members is polled at most once in this many milliseconds times the number of members. That is 30 s for 10,000 members. */
const listPollMsPerPeer = 3
/**
 * The list of member names is cached for this many milliseconds times the number of members. Names rarely change, so they are reloaded less
 * often than other lists.
 */
const namesCacheMsPerPeer = 10
const timeoutMs = 10_000

/**
 * Moves the dashboard's access secret from the page's URL into `localStorage`, so that copied links and screenshots do not contain it. Only
 * pages on the same port can read that storage.
 */
export function moveUrlSecretToLocalStorage(): void {
  const secret = /^#secret=([\w-]+)/.exec(location.hash)?.[1]
  if (secret === undefined) return
  localStorage.setItem('secret', secret)
  history.replaceState(null, '', '#/')
}

/** Sends a GET to the control API, or a POST if there is a body. @throws Error with a sentence for the operator */
export async function requestControlApi<T>(path: string, body?: object): Promise<T> {
  const signal = AbortSignal.timeout(timeoutMs)
  const response = await fetch(path, {
    headers: { authorization: `Bearer ${localStorage.getItem('secret') ?? ''}`, 'content-type': 'application/json' },
    signal,
    ...(body !== undefined && { method: 'POST', body: JSON.stringify(body) })
  }).catch(() => {
    throw new Error(signal.aborted ? 'The peer does not respond in time.' : 'Check that `instar open` still runs.')
  })
  const result: unknown = await response.json()
  if (!response.ok) throw new Error((result as { error: { message: string } }).error.message)
  if (body !== undefined) document.dispatchEvent(new Event('peerchange'))
  return result as T
}

/** A hook that polls a value while the page is visible. It also reloads immediately when `key` changes, and after each POST to the peer. */
export function usePolling<T>(
  key: string,
  load: (key: string) => Promise<T> = requestControlApi,
  pauseMsMin = 0
): PolledValue<T> {
  const [live, setLive] = useState<PolledValue<T>>({})
  useEffect(() => {
    const ended = new AbortController()
    let timer = 0
    let newest = 0
    const poll = async (): Promise<void> => {
      clearTimeout(timer)
      if (ended.signal.aborted || (document.hidden && newest > 0)) return
      const [own, startMs] = [++newest, performance.now()]
      const next = await load(key).then(
        value => ({ value }),
        (thrown: unknown) => ({ error: (thrown as Error).message })
      )
      if (own !== newest) return
      setLive(({ value }) => ({ value, ...next }))
      timer = window.setTimeout(
        () => void poll(),
        Math.max(pauseMsMin, Math.min(pollMsMax, pollMs + latencyBackoffFactor * (performance.now() - startMs)))
      )
    }
    for (const name of ['visibilitychange', 'peerchange'])
      document.addEventListener(name, () => void poll(), { signal: ended.signal })
    void poll()
    return () => {
      newest++
      ended.abort()
    }
  }, [key])
  return live
}

/** Like {@link usePolling}, for a list of all members. The polling interval grows with the number of members. */
export function usePolledMemberList<T>(key: string, load?: (key: string) => Promise<T>): PolledValue<T> {
  return usePolling(key, load, listPollMsPerPeer * useNetwork().status.peerCounts.known)
}

/**
 * Loads a roll-out with all its members, for the views that search the members. Until the full list has loaded, the result for the newest
 * roll-out contains only the members that most need attention.
 */
export function useRollOutWithAllMembers(version: number): PolledValue<RollOut> {
  const { newest } = useNetwork()
  const live = usePolledMemberList<RollOut>(`/v1/roll-out?version=${version}&limit=${Number.MAX_SAFE_INTEGER}`)
  const whole = live.value?.version === version ? live.value : undefined
  if (newest?.version !== version) return { ...live, value: whole }
  // Prefer the entries of the short list. It is polled more often, so a new failure appears before the full list is reloaded.
  const urgent = new Set(newest.peers.map(each => each.peer))
  const others = whole?.peers.filter(each => !urgent.has(each.peer)) ?? []
  return { value: { ...newest, peers: [...newest.peers, ...others] } }
}

let cachedNames: { readonly naming: Pick<DashboardData, 'nameOf' | 'withNames'>; readonly untilMs: number } | undefined

async function loadNames() {
  if (cachedNames !== undefined && performance.now() < cachedNames.untilMs) return cachedNames.naming
  const { names } = await requestControlApi<{ names: Record<string, string> }>('/v1/names')
  const byId = new Map(Object.entries(names))
  const nameOf = (peer: string): string => byId.get(peer) ?? shortenPeerId(peer)
  const namer = createPeerIdReplacer(byId)
  const withNames = (text: string): string => namer(text.replace(/(?<![\w/])12D3KooW\w{44}\b/g, shortenPeerId))
  cachedNames = { naming: { nameOf, withNames }, untilMs: performance.now() + namesCacheMsPerPeer * byId.size }
  return cachedNames.naming
}

export async function loadNetwork(): Promise<DashboardData> {
  const [overview, status, naming] = await Promise.all([
    requestControlApi<NetworkOverview>('/v1/overview'),
    requestControlApi<PeerStatus>('/v1/status'),
    loadNames()
  ])
  const newest =
    overview.releases.length === 0
      ? undefined
      : await requestControlApi<RollOut>(
          `/v1/roll-out${overview.newest === undefined ? '' : `?version=${overview.newest}`}`
        )
  return { overview, status, newest, nowMs: Date.parse(status.clock.now), ...naming }
}

export const NetworkContext = createContext<DashboardData>(undefined as never)

export function useNetwork(): DashboardData {
  return useContext(NetworkContext)
}
