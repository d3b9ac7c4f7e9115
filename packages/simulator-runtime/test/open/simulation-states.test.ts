import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { HostPlan } from '@instar/formats'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { z } from 'zod'
import { decodeValue, encodeValue } from '../../src/codec/codec.js'
import { HostRuntime } from '../../src/host.js'
import {
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  type Mapping,
  type ObjectContext
} from '../../src/index.js'
import { TestHostPlanBuilder, type TestVersions } from '../../src/testing/test-plans.js'
import { v1, v2, v3 } from '../fixtures/twins.js'

// A repair has one module for each version that it starts from. So after a rollback, the same contract can come from another module.

const { signal } = new AbortController()
let directory: string
beforeEach(async () => void (directory = await mkdtemp(join(tmpdir(), 'instar-future-'))))
afterEach(() => rm(directory, { recursive: true }))

type Call = [version: number, method: string, ...args: unknown[]]

const plansOf = (versions: TestVersions) =>
  new TestHostPlanBuilder({ versions, durability: 'os', transformMs: 10_000, keepBefore: false })

/** Makes a call at a host whose version 2 is in this bundle. */
function callAt(bundle: string, map: Mapping | undefined, [current, highest]: [number, number], call: Call) {
  const plans = plansOf([v1, v2(map), v3])
  const made = plans.buildPlan({ current, highest, lowest: 1, onTrial: false, before: 1 })
  const moved = <T extends { entry: string }>(ref: T): T => (ref.entry === '2' ? { ...ref, bundle } : ref)
  return callOnce(plans, { ...made, future: made.future.map(moved), steps: made.steps.map(moved) }, call)
}

/** Starts a host, makes one call, and stops the host. */
async function callOnce(plans: TestHostPlanBuilder, plan: HostPlan, call: Call): Promise<unknown> {
  const host = new HostRuntime({
    plan,
    network: 'ab'.repeat(32),
    stateDirectory: directory,
    now: Date.now,
    random: Math.random,
    load: ref => plans.load(ref),
    log: { info: () => undefined, warn: () => undefined },
    onProgress: () => undefined,
    outgoing: () => Promise.reject(new Error('there is no other peer'))
  })
  await host.load()
  await host.open(signal)
  await host.built()
  const [version, method, ...args] = call
  const header = { version, revision: version, method, seq: 1, doneBelow: 1, remainingMs: 5000, caller: 'me', signal }
  const answer = decodeValue(await host.call({ ...header, args: encodeValue(args) }))
  await host.close()
  return answer
}

it.each<[string, [number, number]]>([
  ['introduces', [1, 3]],
  ['upgrades to', [3, 3]]
])('a host that %s another module of a contract builds its state again, and the states above it', async (_, served) => {
  const dropAll: Mapping = () => Promise.resolve()
  await callAt('first', dropAll, [1, 1], [1, 'insert', 7])
  expect(await callAt('first', dropAll, [1, 3], [3, 'list'])).toEqual([])
  expect(await callAt('second', undefined, served, [3, 'list'])).toEqual([[7, 'blue']])
})

it('a host keeps the state that the same module has built', async () => {
  await callAt('first', undefined, [1, 2], [2, 'paint', 7, 'red'])
  expect(await callAt('first', undefined, [1, 3], [3, 'list'])).toEqual([[7, 'red']])
})

it('a past simulation object that is not served during a trial has its state again after the rollback', async () => {
  class Counter {
    constructor(readonly ctx: Pick<ObjectContext, 'state'>) {}
    async next(): Promise<number> {
      const next = ((await this.ctx.state.get<string, number>('count')) ?? 0) + 1
      await this.ctx.state.put('count', next)
      return next
    }
  }
  const counter = (name: string) =>
    defineClass(defineContract(name, { next: command(z.tuple([]), z.number()) }), Counter)
  const [first, second, third] = [counter('First'), counter('Second'), counter('Third')]
  const transform = () => Promise.resolve()
  const plans = plansOf([
    first,
    defineUpgrade({ from: first, to: second, past: Counter, transform }),
    defineUpgrade({ from: second, to: third, transform, reverse: { transform, loses: 'the count' } })
  ])
  const atSecond = { current: 2, highest: 2, lowest: 1, onTrial: false, before: 1 }
  const onTrial = plans.buildPlan({ current: 3, highest: 3, lowest: 3, onTrial: true, before: 2 })
  expect(await callOnce(plans, plans.buildPlan(atSecond), [1, 'next'])).toBe(1)
  await callOnce(plans, { ...onTrial, rollback: { by: 'transform' } }, [3, 'next'])
  expect(await callOnce(plans, plans.buildPlan(atSecond, 'transform'), [1, 'next'])).toBe(2)
})
