import { createNamer, shortPeer } from '@instar/core/words'
import type { Overview, PeerStatus, RollOut } from '@instar/node/control'
import { createContext } from 'preact'
import { useContext, useEffect, useState } from 'preact/hooks'

/** What every view needs. */
export interface Network {
  readonly overview: Overview
  readonly status: PeerStatus
  /** The roll-out of the newest version of the peer's channel. Undefined until the peer knows a version. */
  readonly newest: RollOut | undefined
  /** The peer's clock. The browser may run on another machine. */
  readonly nowMs: number
  readonly nameOf: (peer: string) => string
  /** Replaces the peer ids in a text by names. */
  readonly withNames: (text: string) => string
}

export interface Live<T> {
  /** The last answer. It stays while later requests fail. */
  readonly value?: T | undefined
  readonly error?: string
}

const pollMs = 1000
/** A slow answer lengthens the pause before the next request by this factor, so that the page never keeps a peer busy. */
const restFactor = 10
const pollMsMax = 10_000
const timeoutMs = 10_000

/** Moves the secret out of the address, so that copied links and screenshots do not contain it. Only this port can read the storage. */
export function keepSecret(): void {
  const secret = /^#secret=([\w-]+)/.exec(location.hash)?.[1]
  if (secret === undefined) return
  localStorage.setItem('secret', secret)
  history.replaceState(null, '', '#/')
}

/** Sends a GET to the control API, or a POST if there is a body. @throws Error with a sentence for the operator */
export async function ask<T>(path: string, body?: object): Promise<T> {
  const signal = AbortSignal.timeout(timeoutMs)
  const response = await fetch(path, {
    headers: { authorization: `Bearer ${localStorage.getItem('secret') ?? ''}`, 'content-type': 'application/json' },
    signal,
    ...(body !== undefined && { method: 'POST', body: JSON.stringify(body) })
  }).catch(() => {
    throw new Error(signal.aborted ? 'The peer does not answer in time.' : 'Check that `instar open` still runs.')
  })
  const answer: unknown = await response.json()
  if (!response.ok) throw new Error((answer as { error: { message: string } }).error.message)
  if (body !== undefined) document.dispatchEvent(new Event('peerchange'))
  return answer as T
}

/** Loads a value again and again while the page is visible, and at once when `key` or the peer has changed. */
export function useLive<T>(key: string, load: (key: string) => Promise<T> = ask): Live<T> {
  const [live, setLive] = useState<Live<T>>({})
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
        Math.min(pollMsMax, pollMs + restFactor * (performance.now() - startMs))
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

export async function loadNetwork(): Promise<Network> {
  const [overview, status, { names }] = await Promise.all([
    ask<Overview>('/v1/overview'),
    ask<PeerStatus>('/v1/status'),
    ask<{ names: Record<string, string> }>('/v1/names')
  ])
  const newest =
    overview.releases.length === 0
      ? undefined
      : await ask<RollOut>(`/v1/roll-out${overview.newest === undefined ? '' : `?version=${overview.newest}`}`)
  const byId = new Map(Object.entries(names))
  const nameOf = (peer: string): string => byId.get(peer) ?? shortPeer(peer)
  const namer = createNamer(byId)
  const withNames = (text: string): string => namer(text.replace(/(?<![\w/])12D3KooW\w{44}\b/g, shortPeer))
  return { overview, status, newest, nowMs: Date.parse(status.clock.now), nameOf, withNames }
}

export const NetworkContext = createContext<Network>(undefined as never)

export function useNetwork(): Network {
  return useContext(NetworkContext)
}
