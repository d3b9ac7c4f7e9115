import { mkdir } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Database } from '@instar/disk/level'
import { MemoryLevel } from 'memory-level'
import type { Deadline } from '../deadlines.js'
import type { HostRuntimeInit } from '../host-types.js'
import { takeDueTimers, type TimerCall } from './run-timers.js'
import { createTestObject, drainMs, type TestMember, type TestObject, type TestObjectInit } from './test-object.js'
import { VirtualDeadlines, type VirtualClock } from './virtual-clock.js'

/** The options for one node of a test network. */
export interface TestNodeInit
  extends Pick<TestObjectInit, 'versions' | 'start' | 'lowest' | 'config'>, Pick<TestMember, 'labels' | 'groups'> {
  /** How far this node's `ctx.now()` is ahead of the network's time. Default: 0. */
  readonly clockAheadMs?: number
  readonly overrides?: Partial<Pick<HostRuntimeInit, 'log' | 'limits' | 'onSimulationFailed' | 'onCallEnded'>>
}

/** The clock, the random numbers and the callbacks that the test network provides to a node. */
interface Surroundings extends Pick<HostRuntimeInit, 'outgoing' | 'now'> {
  readonly clock: VirtualClock
  readonly directory: string
  readonly draw: (purpose: string) => number
  readonly onWrite: () => void
  readonly onTimer: (call: TimerCall, answer: Promise<Uint8Array>) => void
}

/**
 * A running call that is not waiting for another node counts as hanging after this many polls, which take about two seconds. Polls are
 * counted because a timeout would fail correct calls on a busy machine.
 */
const ownWorkPollsMax = 2000

/**
 * A test object that runs its timers on a virtual clock. Its state is in memory, because disk timing would make the order of events
 * unpredictable.
 */
export class TestNode {
  readonly name: string
  readonly init: TestNodeInit
  object!: TestObject
  isUp = true
  isConnected = true
  /** Counts the crashes. A message is lost if its sender crashes before it arrives. */
  crashes = 0
  readonly #around: Surroundings
  readonly #deadlines: VirtualDeadlines
  readonly #runningTimers = new Set<string>()
  #nextPoll: Deadline | undefined
  #openCalls = 0
  #ownWorkPolls = 0

  constructor(name: string, init: TestNodeInit, around: Surroundings) {
    this.name = name
    this.init = init
    this.#around = around
    this.#deadlines = new VirtualDeadlines(around.clock)
  }

  async open(): Promise<void> {
    const { directory, draw, outgoing, onWrite } = this.#around
    const db = new MemoryLevel<Buffer, Buffer>({ keyEncoding: 'buffer', valueEncoding: 'buffer' })
    db.on('write', onWrite)
    this.object = await createTestObject({
      ...this.init,
      directory,
      keepBefore: 'ifNeeded',
      overrides: {
        ...this.init.overrides,
        peer: this.name,
        deadlines: this.#deadlines,
        now: () => this.#now(),
        random: () => draw('random'),
        onTimers: () => this.#pollAfter(0),
        outgoing: call => {
          this.#openCalls++
          return outgoing(call).finally(() => this.#openCalls--)
        },
        openState: async path => {
          await mkdir(path, { recursive: true })
          await db.open()
          return Object.assign(db, { approximateSize: () => Promise.resolve(0) }) as unknown as Database
        }
      }
    })
  }

  /**
   * Whether the node is busy with work that will finish without a message or a clock tick. Each call of this method counts towards
   * {@link ownWorkPollsMax}.
   */
  isWorking(): boolean {
    const { cleaning, running } = this.object.host.stats()
    if (running > 0 && this.#openCalls === 0) return this.#ownWorkPolls++ < ownWorkPollsMax
    this.#ownWorkPolls = 0
    return cleaning
  }

  /**
   * Waits for an operation on the object, such as an upgrade. If the operation replaces the host, aborts the calls that are waiting for
   * other nodes.
   */
  async finish(change: Promise<unknown>, settle: () => Promise<void>): Promise<void> {
    const done = change.then(() => true)
    while (!(await Promise.race([done, sleep(1, false)]))) {
      const { host } = this.object
      const isDraining = (): boolean => host.timers() === undefined && host.stats().running > 0
      if (!isDraining()) continue
      await settle()
      if (isDraining()) this.#deadlines.skip(drainMs)
    }
    this.#pollAfter(0)
  }

  #now(): number {
    return this.#around.now() + (this.init.clockAheadMs ?? 0)
  }

  #pollAfter(delayMs: number): void {
    const { clock, draw } = this.#around
    this.#nextPoll?.cancel()
    if (delayMs < Infinity)
      this.#nextPoll = clock.after(Math.max(delayMs, 0) + 1 + 10 * draw('timer'), () => void this.#poll())
  }

  async #poll(): Promise<void> {
    const { host } = this.object
    const { calls, nextMs } = await takeDueTimers(host, [...this.#runningTimers])
    this.#pollAfter(nextMs - this.#now())
    for (const call of calls) {
      this.#runningTimers.add(call.name)
      const answer = host.call(call.request).finally(() => {
        this.#runningTimers.delete(call.name)
        this.#pollAfter(0)
      })
      this.#around.onTimer(call, answer)
    }
  }
}
