import { setTimeout as pause } from 'node:timers/promises'
import { colours, type Colour } from '../int-set/contracts.js'
import type { Caller } from './callers.js'
import { judge, type Operation } from './model.js'
import type { PlainSet } from './plain-set.js'

interface CalledPeer {
  readonly name: string
  readonly set: PlainSet
  /** Whether the peer may still be running version 1. Only then is it allowed to refuse calls to version 2. */
  readonly mayRunVersion1: () => boolean
}

interface CallCounts {
  calls: number
  refused: number
  givenUp: number
  wrong: number
  readonly longestMs: Map<string, number>
}

export interface CallError {
  readonly peer: string
  readonly client: 1 | 2
  readonly why: string
}

export interface DemoClientInit {
  readonly version: 1 | 2
  readonly lanesPerPeer: number
  /** Pause between two calls, so that the demo does not use all processor time. */
  readonly pauseMs: number
  readonly onError: (error: CallError) => void
  /** Returns a number from 0 (inclusive) to 1 (exclusive). */
  readonly random: () => number
  readonly now: () => number
}

/** A client that continuously makes concurrent calls to all its peers and checks every answer. */
export class DemoClient {
  readonly #init: DemoClientInit
  readonly counts: CallCounts = { calls: 0, refused: 0, givenUp: 0, wrong: 0, longestMs: new Map() }
  readonly #lanes: Promise<void>[] = []
  #stopped = false
  readonly version: 1 | 2
  callsUnderWay = 0

  constructor(init: DemoClientInit) {
    this.#init = init
    this.version = this.#init.version
  }

  /** Adds a peer. The client calls it until `stop`. */
  addPeer(peer: CalledPeer, call: Caller): void {
    for (let i = 0; i < this.#init.lanesPerPeer; i++) this.#lanes.push(this.#runLane(peer, call))
  }

  /** Stops making new calls, and waits for the answers to all open calls. */
  async stop(): Promise<void> {
    this.#stopped = true
    await Promise.all(this.#lanes)
  }

  async #runLane(peer: CalledPeer, call: Caller): Promise<void> {
    while (!this.#stopped) {
      const operation = chooseOperation(this.#init.version, peer.set, this.#init.random)
      if (peer.set.tryTake(operation.x)) {
        await this.#makeCall(peer, call, operation)
        peer.set.release(operation.x)
      }
      await pause(this.#init.pauseMs)
    }
  }

  async #makeCall(peer: CalledPeer, call: Caller, operation: Operation): Promise<void> {
    const { name, set } = peer
    const { x } = operation
    // Check the peer's version before the call, because the peer may upgrade during the call.
    const mayRefuse = peer.mayRunVersion1()
    const startedMs = this.#init.now()
    this.callsUnderWay++
    const answer = await call(operation)
    this.callsUnderWay--
    this.counts.calls++
    this.counts.longestMs.set(name, Math.max(this.counts.longestMs.get(name) ?? 0, this.#init.now() - startedMs))
    const judgement = judge(operation, set.colourOf(x), answer, mayRefuse)
    switch (judgement.verdict) {
      case 'refused':
        this.counts.refused++
        break
      case 'right':
        set.set(x, judgement.after)
        break
      case 'wrong':
      case 'givenUp':
        this.counts[judgement.verdict]++
        set.taint(x)
        this.#init.onError({ peer: name, client: this.#init.version, why: judgement.why })
    }
  }
}

/** Most calls use the same few elements, so that clients of both versions often change the same element. */
const hotElements = 200
const hotShare = 0.7

function chooseOperation(version: 1 | 2, { span }: Pick<PlainSet, 'span'>, random: () => number): Operation {
  const x = Math.floor(random() * (random() < hotShare ? Math.min(hotElements, span) : span))
  const chosen = random()
  if (version === 1) {
    if (chosen < 0.35) return { version, method: 'insert', x }
    return { version, method: chosen < 0.6 ? 'delete' : 'contains', x }
  }
  if (chosen < 0.35) return { version, method: 'insertColor', x, colour: anyColour(random) }
  if (chosen < 0.7) return { version, method: 'getColor', x }
  return { version, method: chosen < 0.85 ? 'delete' : 'contains', x }
}

function anyColour(random: () => number): Colour {
  return colours[Math.floor(random() * colours.length)] ?? 'blue'
}
