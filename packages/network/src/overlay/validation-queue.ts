import { gossipLimits } from './limits.js'

type Limits = Pick<
  typeof gossipLimits,
  'judgingPerPeerMax' | 'judgingMax' | 'waitingPerPeerMax' | 'waitingBytesPerPeerMax'
>

interface Waiting {
  readonly bytes: number
  readonly begin: () => void
}

interface OfPeer {
  running: number
  bytes: number
  readonly waiting: Waiting[]
}

/** The queue yields to the event loop after starting this many validations, which take a few milliseconds. So the peer keeps serving calls. */
const begunPerTickMax = 8

/**
 * Limits how many gossip messages are validated concurrently, per neighbour and in total. Neighbours are served round-robin, so a flood
 * delays only the sender's own messages. Each neighbour's queue is limited in length and in bytes.
 */
export class ValidationQueue {
  readonly #limits: Limits
  readonly #peers = new Map<string, OfPeer>()
  #running = 0
  #begunInTick = 0

  constructor(limits: Limits = gossipLimits) {
    this.#limits = limits
  }

  /** Queues `work` in the neighbour's queue, and resolves with its result. @returns undefined, without waiting, if that queue is full */
  judge<T>(peer: string, bytes: number, work: () => Promise<T>): Promise<T> | undefined {
    const ofPeer = this.#peers.get(peer) ?? { running: 0, bytes: 0, waiting: [] }
    const { waitingPerPeerMax, waitingBytesPerPeerMax } = this.#limits
    if (ofPeer.waiting.length >= waitingPerPeerMax || ofPeer.bytes + bytes > waitingBytesPerPeerMax) return undefined
    this.#peers.set(peer, ofPeer)
    return new Promise<T>((resolve, reject) => {
      const begin = (): void => {
        work()
          .then(resolve, reject)
          .finally(() => this.#ended(peer, ofPeer))
      }
      ofPeer.waiting.push({ bytes, begin })
      ofPeer.bytes += bytes
      this.#next()
    })
  }

  #next(): void {
    while (this.#running < this.#limits.judgingMax && this.#begunInTick < begunPerTickMax) {
      const turn = this.#firstReady()
      if (turn === undefined) return
      const [peer, ofPeer] = turn
      // Move this neighbour to the back of the round-robin queue.
      this.#peers.delete(peer)
      this.#peers.set(peer, ofPeer)
      const { bytes, begin } = ofPeer.waiting.shift() as Waiting
      ofPeer.bytes -= bytes
      ofPeer.running++
      this.#running++
      if (this.#begunInTick++ === 0) setImmediate(() => this.#endTick())
      begin()
    }
  }

  #endTick(): void {
    this.#begunInTick = 0
    this.#next()
  }

  #firstReady(): [string, OfPeer] | undefined {
    for (const each of this.#peers)
      if (each[1].waiting.length > 0 && each[1].running < this.#limits.judgingPerPeerMax) return each
    return undefined
  }

  #ended(peer: string, ofPeer: OfPeer): void {
    ofPeer.running--
    this.#running--
    if (ofPeer.running === 0 && ofPeer.waiting.length === 0) this.#peers.delete(peer)
    this.#next()
  }
}
