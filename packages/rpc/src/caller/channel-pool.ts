import { CallError, messageOf, shortenPeerId, unlessAborted } from '@instar/formats'
import { signalWithTimeout } from '../channel/with-timeout.js'
import type { HelloExchangeResult } from '../hello/hello.js'

export interface ChannelPoolInit {
  /** Opens a stream to the peer and exchanges hellos. If it throws, `get` fails with `Unreachable` and this error as `cause`. */
  readonly open: (peer: string, signal: AbortSignal) => Promise<HelloExchangeResult>
  readonly openTimeoutMs?: number
}

/** Keeps one channel per peer, inbound or outbound. If both ends connect simultaneously, the pool keeps both channels and uses either. */
export class ChannelPool {
  readonly #init: ChannelPoolInit
  readonly #channels = new Map<string, Set<HelloExchangeResult>>()
  readonly #opening = new Map<string, Promise<HelloExchangeResult>>()
  readonly #stopping = new AbortController()

  constructor(init: ChannelPoolInit) {
    this.#init = init
  }

  /** Returns the live channel to the peer, if any. Never opens a new channel. */
  peek(peer: string): HelloExchangeResult | undefined {
    for (const greeted of this.#channels.get(peer) ?? []) if (greeted.channel.open) return greeted
    return undefined
  }

  /** Adds a channel that the other end opened. */
  add(peer: string, greeted: HelloExchangeResult): void {
    const ofPeer = this.#channels.get(peer) ?? new Set()
    this.#channels.set(peer, ofPeer)
    ofPeer.add(greeted)
    void greeted.channel.closed.then(() => {
      ofPeer.delete(greeted)
      if (ofPeer.size === 0 && this.#channels.get(peer) === ofPeer) this.#channels.delete(peer)
    })
  }

  /**
   * Returns a live channel, opening one if necessary. Concurrent callers share one connection attempt. A caller stops waiting after its
   * `withinMs`, but the attempt continues for the other callers.
   *
   * @throws CallError Unreachable or DeadlineExceeded, with `executed: no`
   */
  async get(
    peer: string,
    { signal, withinMs }: { signal?: AbortSignal | undefined; withinMs?: number } = {}
  ): Promise<HelloExchangeResult> {
    const live = this.peek(peer)
    if (live !== undefined) return live
    if (this.#stopping.signal.aborted) throw new CallError('Unreachable', { message: 'this process is stopping' })
    const attempt = this.#opening.get(peer) ?? this.#open(peer).finally(() => this.#opening.delete(peer))
    this.#opening.set(peer, attempt)
    const limit = withinMs === undefined ? signal : signalWithTimeout(signal, withinMs)
    const late = () => new CallError('DeadlineExceeded', { message: `the deadline passed while ${peer} was dialled` })
    return limit === undefined ? attempt : unlessAborted(attempt, limit, late)
  }

  peers(): readonly string[] {
    return [...this.#channels.keys()].filter(peer => this.peek(peer) !== undefined)
  }

  all(): readonly HelloExchangeResult[] {
    return [...this.#channels.values()].flatMap(ofPeer => [...ofPeer].filter(greeted => greeted.channel.open))
  }

  async close(): Promise<void> {
    this.#stopping.abort()
    const all = [...this.#channels.values()].flatMap(ofPeer => [...ofPeer])
    await Promise.all(all.map(greeted => greeted.channel.close()))
  }

  /** Opens a channel on behalf of all waiting callers. No single caller's abort signal may cancel the attempt. */
  async #open(peer: string): Promise<HelloExchangeResult> {
    const { open, openTimeoutMs = 10_000 } = this.#init
    const controller = new AbortController()
    const onStop = (): void => controller.abort(new Error('this process is stopping'))
    const timer = setTimeout(() => controller.abort(new Error(`no answer within ${openTimeoutMs} ms`)), openTimeoutMs)
    this.#stopping.signal.addEventListener('abort', onStop)
    try {
      const opened = open(peer, controller.signal).then(greeted => {
        if (controller.signal.aborted) greeted.channel.abort('it was opened too late')
        return greeted
      })
      // Give up even if `open` ignores its signal. Otherwise a hung attempt would block all calls to the peer forever.
      const greeted = await unlessAborted(opened, controller.signal)
      this.add(peer, greeted)
      return greeted
    } catch (thrown) {
      const error = new CallError('Unreachable', {
        message: `${shortenPeerId(peer)} cannot be reached: ${messageOf(thrown)}`
      })
      error.cause = thrown
      throw error
    } finally {
      clearTimeout(timer)
      this.#stopping.signal.removeEventListener('abort', onStop)
    }
  }
}
