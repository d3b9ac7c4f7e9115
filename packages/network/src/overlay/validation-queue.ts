import { gossipLimits } from './limits.js'

type Limits = Pick<
  typeof gossipLimits,
  'judgingPerPeerMax' | 'judgingMax' | 'waitingPerPeerMax' | 'waitingBytesPerPeerMax'
>

interface QueuedValidation {
  readonly bytes: number
  readonly begin: () => void
}

interface PeerQueue {
  running: number
  bytes: number
  readonly waiting: QueuedValidation[]
}

/**
 * The queue yields to the event loop after starting this many validations, so that the peer keeps serving calls. Such a batch takes a few
 * milliseconds.
 */
const startsPerTickMax = 8

/**
 * Limits how many gossip messages are validated concurrently, per neighbour and in total. Neighbours are served round-robin, so a flood
 * delays only the sender's own messages. Each neighbour's queue is limited in length and in bytes.
 */
export class ValidationQueue {
  readonly #limits: Limits
  readonly #peers = new Map<string, PeerQueue>()
  #running = 0
  #begunInTick = 0

  constructor(limits: Limits = gossipLimits) {
    this.#limits = limits
  }

  /** Queues `work` in the neighbour's queue, and resolves with its result. @returns undefined, without waiting, if that queue is full */
  enqueue<T>(peer: string, bytes: number, work: () => Promise<T>): Promise<T> | undefined {
    const queue = this.#peers.get(peer) ?? { running: 0, bytes: 0, waiting: [] }
    const { waitingPerPeerMax, waitingBytesPerPeerMax } = this.#limits
    if (queue.waiting.length >= waitingPerPeerMax || queue.bytes + bytes > waitingBytesPerPeerMax) return undefined
    this.#peers.set(peer, queue)
    return new Promise<T>((resolve, reject) => {
      const begin = (): void => {
        work()
          .then(resolve, reject)
          .finally(() => this.#ended(peer, queue))
      }
      queue.waiting.push({ bytes, begin })
      queue.bytes += bytes
      this.#next()
    })
  }

  #next(): void {
    while (this.#running < this.#limits.judgingMax && this.#begunInTick < startsPerTickMax) {
      const turn = this.#firstReady()
      if (turn === undefined) return
      const [peer, queue] = turn
      // Move this neighbour to the back of the round-robin queue.
      this.#peers.delete(peer)
      this.#peers.set(peer, queue)
      const { bytes, begin } = queue.waiting.shift() as QueuedValidation
      queue.bytes -= bytes
      queue.running++
      this.#running++
      if (this.#begunInTick++ === 0) setImmediate(() => this.#endTick())
      begin()
    }
  }

  #endTick(): void {
    this.#begunInTick = 0
    this.#next()
  }

  #firstReady(): [string, PeerQueue] | undefined {
    for (const each of this.#peers)
      if (each[1].waiting.length > 0 && each[1].running < this.#limits.judgingPerPeerMax) return each
    return undefined
  }

  #ended(peer: string, queue: PeerQueue): void {
    queue.running--
    this.#running--
    if (queue.running === 0 && queue.waiting.length === 0) this.#peers.delete(peer)
    this.#next()
  }
}
