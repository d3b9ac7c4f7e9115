import { mkdir } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { SerialDatabase } from '@instar/disk/level'
import { MemoryLevel } from 'memory-level'
import type { DeadlineHandle } from '../deadlines.js'
import type { HostRuntimeInit } from '../host-types.js'
import { claimDueTimersAsCalls, type TimerCall } from './run-timers.js'
import {
  createTestObject,
  testDrainTimeoutMs,
  type TestMember,
  type TestObject,
  type TestObjectInit
} from './test-object.js'
import { VirtualDeadlineScheduler, type TestVirtualClock } from './virtual-clock.js'

/** The options for one node of a test network. */
export interface TestNodeInit
  extends Pick<TestObjectInit, 'versions' | 'start' | 'lowest' | 'config'>, Pick<TestMember, 'labels' | 'groups'> {
  /** How far this node's `ctx.now()` is ahead of the network's time. Default: 0. */
  readonly clockAheadMs?: number
  readonly overrides?: Partial<Pick<HostRuntimeInit, 'log' | 'limits' | 'onSimulationFailed' | 'onCallEnded'>>
}

/** The clock, the random numbers and the callbacks that the test network provides to a node. */
interface TestNodeEnvironment extends Pick<HostRuntimeInit, 'outgoing' | 'now'> {
  readonly clock: TestVirtualClock
  readonly directory: string
  readonly draw: (purpose: string) => number
  readonly onWrite: () => void
  readonly onTimer: (call: TimerCall, response: Promise<Uint8Array>) => void
}

/**
 * A running call is considered hung after this many polls, which take about ten seconds in total. A call that waits for another node is
 * exempt. The limit counts polls instead of time, because a timeout would fail correct calls on a busy machine.
 */
const busyPollsMax = 10_000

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
  readonly #environment: TestNodeEnvironment
  readonly #deadlines: VirtualDeadlineScheduler
  readonly #runningTimers = new Set<string>()
  #nextPoll: DeadlineHandle | undefined
  #openCalls = 0
  #ownWorkPolls = 0

  constructor(name: string, init: TestNodeInit, environment: TestNodeEnvironment) {
    this.name = name
    this.init = init
    this.#environment = environment
    this.#deadlines = new VirtualDeadlineScheduler(environment.clock)
  }

  async open(): Promise<void> {
    const { directory, draw, outgoing, onWrite } = this.#environment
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
          return new SerialDatabase(db)
        }
      }
    })
  }

  /**
   * Whether the node is busy with work that will finish without a message or a clock tick. Each call of this method is one poll, and a
   * running call is considered hung after {@link busyPollsMax} polls.
   */
  isWorking(): boolean {
    const { cleaning, running, isCommandRunning } = this.object.host.stats()
    if (isCommandRunning || (running > 0 && this.#openCalls === 0)) return this.#ownWorkPolls++ < busyPollsMax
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
      if (isDraining()) this.#deadlines.skip(testDrainTimeoutMs)
    }
    this.#pollAfter(0)
  }

  #now(): number {
    return this.#environment.now() + (this.init.clockAheadMs ?? 0)
  }

  #pollAfter(delayMs: number): void {
    const { clock, draw } = this.#environment
    this.#nextPoll?.cancel()
    if (delayMs < Infinity)
      this.#nextPoll = clock.after(Math.max(delayMs, 0) + 1 + 10 * draw('timer'), () => void this.#poll())
  }

  async #poll(): Promise<void> {
    const { host } = this.object
    const { calls, nextMs } = await claimDueTimersAsCalls(host, [...this.#runningTimers])
    this.#pollAfter(nextMs - this.#now())
    for (const call of calls) {
      this.#runningTimers.add(call.name)
      const response = host.call(call.request).finally(() => {
        this.#runningTimers.delete(call.name)
        this.#pollAfter(0)
      })
      this.#environment.onTimer(call, response)
    }
  }
}
