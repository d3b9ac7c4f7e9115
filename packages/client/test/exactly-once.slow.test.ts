import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CallError } from '@instar/formats'
import { type CallHeader, RpcCaller, type RpcCallerInit } from '@instar/rpc'
import { decodeValue, encodeValue, openSession, openSessionMethodName } from '@instar/simulator-runtime/codec'
import { createTestObject, type TestObject } from '@instar/simulator-runtime/testing'
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { propertyRuns } from '../../../test/property-budget.js'
import { copyUpgrade, tally, tallyV1, twinUpgrade } from './tally.js'

// These tests connect real callers to a real object. Only the network is simulated: fast-check chooses which requests and answers get lost.

/** The result of one attempt. `late` means that the request arrives only after the caller has retried. */
type Fate = 'answered' | 'requestLost' | 'answerLost' | 'late'

interface CallStep {
  readonly do: 'call'
  readonly method: 'add' | 'pass' | 'relay'
  readonly caller: number
  /** The outcomes of the call's first few attempts. Any further attempt gets an answer. */
  readonly fates: readonly Fate[]
}
type Step =
  | CallStep
  | { readonly do: 'restart' | 'crash' | 'upgrade' | 'rollBack' | 'commit' | 'settle' }
  /** Other callers open many sessions. With `greedy`, one caller opens them all. With `crowd`, each session has its own caller. */
  | { readonly do: 'greedy' | 'crowd' }

const fate = fc.constantFrom<Fate>('answered', 'requestLost', 'answerLost', 'late')
const callStep: fc.Arbitrary<Step> = fc.record({
  do: fc.constant('call'),
  method: fc.constantFrom('add', 'pass', 'relay'),
  caller: fc.nat({ max: 2 }),
  fates: fc.array(fate, { maxLength: 3 })
})
const event: fc.Arbitrary<Step> = fc
  .constantFrom('restart', 'crash', 'upgrade', 'rollBack', 'commit', 'settle', 'greedy', 'crowd')
  .map(name => ({ do: name }))
const steps = fc.array(fc.oneof({ weight: 3, arbitrary: callStep }, { weight: 2, arbitrary: event }), {
  minLength: 5,
  maxLength: 25
})

interface Called extends CallStep {
  readonly id: string
  readonly answered: Promise<'answered' | CallError>
  /** Whether the call was made during a trial. If the trial fails, the call can be undone. */
  readonly onTrial: boolean
}

const sessionsMax = 16
const deadlineMs = 20_000
const broken = (): CallError => new CallError('Unreachable', { message: 'the line broke', executed: 'unknown' })

class World {
  readonly calls: Called[] = []
  /** Requests that the network delays. They arrive at the beginning of the next step. */
  #late: Array<() => Promise<unknown>> = []
  readonly #object: TestObject
  readonly #other: TestObject
  readonly #callers: readonly RpcCaller[]
  readonly #fates = new Map<string, Fate[]>()
  #strangers = 0
  #phase: 'old' | 'trial' | 'new' = 'old'
  /** The hosts that have crashed. They still run in this process, so they get no more requests, and their late answers are discarded. */
  readonly #dead = new Set<unknown>()
  /** How many sessions each caller has opened. Flows that run at the same time need one each. */
  readonly opened = new Map<string, number>()
  hadCrowd = false
  rolledBack = false

  private constructor(object: TestObject, other: TestObject) {
    this.#object = object
    this.#other = other
    this.#callers = [0, 1, 2].map(
      caller => new RpcCaller({ reach: this.#lineOf(`caller ${caller}`), chainIdAt: () => undefined, openSession })
    )
  }

  static async create(directory: string, upgrade: typeof twinUpgrade): Promise<World> {
    const limits = { sessionsMax, outboxRetryMsMin: 1, outboxRetryMsMax: 5 }
    const other = await createTestObject({
      versions: [tallyV1],
      directory: join(directory, 'other'),
      overrides: { limits: { sessionsMax } }
    })
    let sent = 0
    const object = await createTestObject({
      versions: [tallyV1, upgrade],
      directory: join(directory, 'object'),
      keepBefore: true,
      overrides: {
        limits,
        outgoing: async ({ method, args, request, remainingMs }) => {
          sent++
          if (sent % 5 === 1) throw broken()
          const options = { ...request, remainingMs, caller: 'object' }
          const answer = await other.call(1, method, decodeValue(args) as unknown[], options)
          if (sent % 3 === 1) throw broken()
          return encodeValue(answer)
        }
      }
    })
    return new World(object, other)
  }

  /** Simulates the network for one caller. Each attempt gets the next result from the call's `fates`. */
  #lineOf(caller: string): RpcCallerInit['reach'] {
    const arrive = async ({ version, method, ...header }: CallHeader, body: Uint8Array): Promise<Uint8Array> => {
      const { host } = this.#object
      if (this.#dead.has(host)) throw broken()
      if (method === openSessionMethodName) this.opened.set(caller, (this.opened.get(caller) ?? 0) + 1)
      const answer = await this.#object.call(version, method, decodeValue(body) as unknown[], { ...header, caller })
      if (this.#dead.has(host)) throw broken()
      return encodeValue(answer)
    }
    const request = async (header: CallHeader, body: Uint8Array): Promise<Uint8Array> => {
      const [id] = decodeValue(body) as string[]
      const next = this.#fates.get(id ?? '')?.shift() ?? 'answered'
      if (next === 'late') this.#late.push(() => arrive(header, body))
      if (next === 'answerLost') arrive(header, body).catch(() => undefined)
      if (next !== 'answered') throw broken()
      return arrive(header, body)
    }
    return () => Promise.resolve({ channel: { request } })
  }

  async take(step: Step): Promise<void> {
    const late = this.#late.splice(0)
    for (const arrive of late) arrive().catch(() => undefined)
    switch (step.do) {
      case 'call':
        this.#call(step)
        return
      case 'restart':
        await this.#object.restart()
        return
      case 'crash':
        this.#dead.add(this.#object.host)
        await this.#object.crash()
        return
      case 'upgrade':
        if (this.#phase !== 'old') return
        this.#phase = 'trial'
        await this.#object.upgrade(2)
        return
      case 'rollBack':
        if (this.#phase !== 'trial') return
        await this.#object.rollBack(1)
        this.#phase = 'old'
        this.rolledBack = true
        return
      case 'commit':
        if (this.#phase !== 'trial') return
        await this.#object.commit()
        this.#phase = 'new'
        return
      case 'settle':
        await Promise.all(this.calls.map(each => each.answered))
        return
      case 'greedy':
        for (let i = 0; i <= sessionsMax; i++) await this.#visit('greedy')
        return
      case 'crowd':
        this.hadCrowd = true
        for (let i = 0; i <= sessionsMax; i++) await this.#visit(`stranger ${++this.#strangers}`)
    }
  }

  #call(step: CallStep): void {
    const id = `${step.method} ${this.calls.length}`
    this.#fates.set(id, [...step.fates])
    const kind = step.method === 'relay' ? 'flow' : 'command'
    const { method, caller } = step
    const call = {
      className: 'Tally',
      version: 1,
      method,
      args: encodeValue([id]),
      kind,
      remainingMs: deadlineMs
    } as const
    const answered = (this.#callers[caller] as RpcCaller)
      .call(() => ['object'], call)
      .then(
        () => 'answered' as const,
        (error: unknown) => error as CallError
      )
    this.calls.push({ ...step, id, answered, onTrial: this.#phase !== 'old' })
  }

  async #visit(caller: string): Promise<void> {
    const session = await this.#object.openSession(caller)
    await this.#object.call(1, 'add', [caller], { session, caller })
  }

  /** Waits until all calls have ended, and returns how often each command ran. */
  async counts(): Promise<Record<string, number>> {
    await this.take({ do: 'settle' })
    await this.take({ do: 'settle' })
    while (this.#object.host.stats().outbox.waiting > 0) await new Promise(resolve => setImmediate(resolve))
    const [here, there] = [await this.#object.at(1, tally).all(), await this.#other.at(1, tally).all()]
    return { ...here, ...there }
  }

  async close(): Promise<void> {
    await this.#object.close()
    await this.#other.close()
  }
}

it.each([
  ['no calls', twinUpgrade],
  ['the calls of the trial', copyUpgrade]
])(
  'runs each answered command exactly once despite lost messages, restarts and other callers, if rolling back loses %s',
  async (_, upgrade) => {
    const isLossy = upgrade !== twinUpgrade
    await fc.assert(
      fc.property(steps, async schedule => {
        const directory = await mkdtemp(join(tmpdir(), 'instar-once-'))
        const world = await World.create(directory, upgrade)
        try {
          for (const step of schedule) await world.take(step)
          const counts = await world.counts()
          for (const { id, method, caller, answered } of world.calls) {
            const outcome = await answered
            const times = counts[id] ?? 0
            const mayBeUndone = isLossy && world.rolledBack && method !== 'pass'
            const said = outcome === 'answered' ? 'answered' : `${outcome.code}, executed: ${outcome.detail.executed}`
            expect(times, `${id} was ${said}`).toBeLessThanOrEqual(1)
            if (outcome === 'answered' && !mayBeUndone) expect(times, `${id} was ${said}`).toBe(1)
            if (outcome !== 'answered' && outcome.detail.executed === 'no') expect(times, `${id} was ${said}`).toBe(0)
            // A rollback to a copy also undoes the stored answer of `pass`, although its queued call stays.
            const isRepeatOfUndone = isLossy && world.rolledBack && said === 'AnswerTooOld, executed: unknown'
            // A full pool takes a session from the one of its four callers that has the most.
            const mayHaveMost = (world.opened.get(`caller ${caller}`) ?? 0) > sessionsMax / 4
            // Calls must still succeed when a single other caller opens many sessions. The method `relay` is exempt, because it has several
            // steps and can fail between them.
            if (!world.hadCrowd && !mayHaveMost && !mayBeUndone && !isRepeatOfUndone && method !== 'relay')
              expect(said, id).toBe('answered')
          }
        } finally {
          await world.close()
          await rm(directory, { recursive: true })
        }
      }),
      { numRuns: propertyRuns(15, 600) }
    )
  }
)
