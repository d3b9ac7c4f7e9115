import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { isUnawaitedCallError } from '../../src/call/pending-flow-calls.js'
import { encodeValue } from '../../src/codec/index.js'
import type { OutgoingCall } from '../../src/host-types.js'
import {
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  Failed,
  flow,
  opaque,
  query,
  type ObjectContext
} from '../../src/index.js'
import { createTestObject, type TestObject, type TestObjectInit } from '../../src/testing/index.js'
import { createUnreachableError, until } from '../fixtures/bank.js'

// The methods `act`, `work` and `look` run whatever code the test has put into these variables.
type Body = (ctx: ObjectContext) => unknown
let act: Body
let work: Body
let look: Body

const node = defineContract('Node', {
  act: command(z.tuple([]), z.unknown()),
  work: flow(z.tuple([]), z.unknown()),
  look: query(z.tuple([]), z.unknown()),
  note: command(z.tuple([z.string()]), z.void()),
  notes: query(z.tuple([]), z.array(z.string()))
})
const nextNode = defineContract('Node', node.methods)
const gateway = defineContract('Gateway', { look: node.methods.look })
class Node {
  constructor(protected readonly ctx: ObjectContext) {}
  act(): unknown {
    return act(this.ctx)
  }
  work(): unknown {
    return work(this.ctx)
  }
  look(): unknown {
    return look(this.ctx)
  }
  async note(text: string): Promise<void> {
    await this.ctx.state.put('notes', [...(await this.notes()), text])
  }
  async notes(): Promise<string[]> {
    return (await this.ctx.state.get<string, string[]>('notes')) ?? []
  }
}
const plain = defineClass(node, Node)
const watching = defineClass(node, Node, { onMembersChanged: 'work' })

let shadowSaw: string | undefined
class Twin extends Node {
  $act() {
    shadowSaw = idsOf(this.ctx)
    return []
  }
  async $note({ args }: { args: readonly [string] }) {
    await this.note(args[0])
    return opaque
  }
}
const twin = defineUpgrade({
  from: node,
  to: defineClass(nextNode, Node, { onMembersChanged: 'work' }),
  twin: { map: async (entry, { newState }) => newState.put(entry.key, entry.value), future: Twin, past: Twin }
})

let directory: string
let object: TestObject
let nowMs: number
/** The calls to other peers, which only the test answers. */
let sent: Array<OutgoingCall & PromiseWithResolvers<Uint8Array>>
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-nodes-'))
  nowMs = 1e12
  sent = []
  act = look = idsOf
  work = ctx => ctx.self(node).note(idsOf(ctx))
})
afterEach(async () => {
  await object.close()
  await rm(directory, { recursive: true })
})

async function start(versions: TestObjectInit['versions'], overrides: TestObjectInit['overrides'] = { outgoing }) {
  object = await createTestObject({
    versions,
    directory,
    keepBefore: true,
    overrides: { peer: 'a', now: () => nowMs, ...overrides }
  })
}
function outgoing(call: OutgoingCall): Promise<Uint8Array> {
  const answer = Promise.withResolvers<Uint8Array>()
  sent.push({ ...call, ...answer })
  return answer.promise
}
const idsOf = (ctx: ObjectContext) =>
  ctx
    .members(node)
    .map(each => each.id)
    .join('')
const setMembers = (...ids: string[]) =>
  object.setMembers(
    node,
    ids.map(id => ({ id }))
  )
const stub = () => object.at(object.current, node)
async function notesAfter(ms = 0): Promise<string[]> {
  nowMs += ms
  await object.runTimers()
  return stub().notes()
}

describe('ctx.members', () => {
  it('selects by class and group, sorts by id, and cannot be changed', async () => {
    await start([plain])
    object.setMembers(node, [{ id: 'c', groups: ['east'], labels: { rack: '1' }, isReachable: false }, { id: 'a' }])
    object.setMembers(gateway, [{ id: 'b', groups: ['east'] }])
    look = ctx => [idsOf(ctx), ctx.members(node, { group: 'east' }), ctx.members(gateway, { group: 'west' })]
    expect(await stub().look()).toEqual(['ac', [{ id: 'c', labels: { rack: '1' }, isReachable: false }], []])
    look = ctx => (ctx.members(node) as unknown[]).reverse()
    await expect(stub().look()).rejects.toMatchObject({ code: 'OutOfContract' })
  })

  it('stays the same in a flow, its steps and their shadows', async () => {
    await start([plain, twin])
    await object.introduce(2)
    work = async ctx => {
      setMembers('a', 'b')
      return [await ctx.self(node).look(), await ctx.self(node).act(), shadowSaw, idsOf(ctx)]
    }
    expect(await stub().work()).toEqual(['a', 'a', 'a', 'a'])
    expect(await stub().look()).toBe('ab')
  })
})

it('lets a test object call itself by ctx.id', async () => {
  await start([plain], {})
  act = ctx => ctx.after(ctx.id, node).note(`from ${ctx.caller}`)
  work = ctx => ctx.peer(ctx.id, node).act()
  await stub().work()
  await expect.poll(() => stub().notes()).toEqual(['from a'])
})

describe('onMembersChanged', () => {
  it('runs at the first start and for new ids, labels or groups, and for nothing else', async () => {
    await start([watching, watching])
    expect(await notesAfter()).toEqual(['a'])
    object.setMembers(node, [{ id: 'a', isReachable: false }])
    object.setMembers(gateway, [{ id: 'g' }])
    await object.crash()
    await object.upgrade()
    expect(await notesAfter()).toEqual(['a'])
    for (const change of [{}, { labels: { x: '1' } }, { labels: { x: '1' }, groups: ['east'] }]) {
      object.setMembers(node, [{ id: 'b', ...change }, { id: 'a' }])
      await object.runTimers()
    }
    expect(await notesAfter()).toEqual(['a', 'ab', 'ab', 'ab'])
  })

  it('does not run while the peer loads its roster, and ctx.members then throws', async () => {
    await start([watching])
    await object.runTimers()
    object.host.setMembers('')
    await expect(stub().look()).rejects.toThrow()
    expect(await notesAfter()).toEqual(['a'])
    setMembers('b')
    expect(await notesAfter()).toEqual(['a', 'b'])
  })

  it('also watches the classes that its class calls', async () => {
    await start([defineClass(node, Node, { onMembersChanged: 'work', calls: [gateway] })])
    await object.runTimers()
    object.setMembers(gateway, [{ id: 'g' }])
    expect(await notesAfter()).toEqual(['a', 'a'])
  })

  it('runs for a change that came while no host ran', async () => {
    await start([watching])
    await object.runTimers()
    await object.close()
    setMembers('b')
    await object.crash()
    expect(await notesAfter()).toEqual(['a', 'b'])
  })

  it.each(['act', 'work'] as const)('runs %s again for a change that came during its run', async method => {
    const seen: string[] = []
    act = work = ctx => {
      setMembers('b')
      seen.push(idsOf(ctx))
    }
    await start([defineClass(node, Node, { onMembersChanged: method })])
    await object.runTimers()
    expect(seen).toEqual(['a', 'b'])
  })

  it('runs again if a rollback has undone its run', async () => {
    await start([watching, watching])
    await object.runTimers()
    await object.upgrade()
    setMembers('b')
    await object.runTimers()
    await object.rollBack(1)
    expect(await stub().notes()).toEqual(['a'])
    expect(await notesAfter()).toEqual(['a', 'b'])
  })

  it('follows the running class, and holds on to no version', async () => {
    const pending = async () => {
      await object.host.timers()?.takeDue([])
      return object.host.timers()?.list(9)
    }
    await start([plain, twin, defineClass(nextNode, Node, { onMembersChanged: 'act' }), defineClass(nextNode, Node)])
    await object.introduce(2)
    for (const timers of [[], [{ method: 'work', revision: 0 }], [{ method: 'act', revision: 0 }]]) {
      expect(await pending()).toMatchObject(timers)
      await object.upgrade()
      await object.commit()
    }
    expect(await pending()).toEqual([])
  })

  it('refuses a query, a method with arguments, and a timer of the same name', async () => {
    for (const onMembersChanged of ['look', 'note', 'none'])
      await expect(start([{ ...plain, onMembersChanged }])).rejects.toThrow('command or flow of Node without arguments')
    // @ts-expect-error -- the method has an argument
    defineClass(node, Node, { onMembersChanged: 'note' })
    await start([watching])
    act = ctx => ctx.clearTimer('onMembersChanged')
    await expect(stub().act()).rejects.toThrow('is reserved')
  })
})

describe('the flow of a timer', () => {
  /** Runs the timer until its flow waits for another peer. */
  async function begin(): Promise<{ readonly ended: Promise<unknown> }> {
    await start([plain, { ...twin, to: defineClass(nextNode, Node) }])
    await object.introduce(2)
    act = ctx => ctx.setTimer('t', node, { afterMs: 0 }).work()
    await stub().act()
    work = ctx => ctx.peer('b', node).look()
    const ended = object.runTimers().catch((error: unknown) => error)
    await until(() => sent.length === 1)
    work = ctx => ctx.self(node).note(ctx.caller)
    return { ended }
  }

  it('gives a neighbour ten seconds, and is retried if the neighbour is down', async () => {
    const { ended } = await begin()
    expect(sent[0]?.remainingMs).toBe(10_000)
    sent[0]?.reject(createUnreachableError('no'))
    expect(await ended).toMatchObject({ code: 'Failed' })
    expect(await notesAfter(999)).toEqual([])
    expect(await notesAfter(1)).toEqual(['timer'])
    expect(object.host.timers()?.count).toBe(0)
  })

  it('is not due while it runs, but is after a crash', async () => {
    await begin()
    nowMs += 5000
    expect(await object.host.timers()?.takeDue([1], ['t'])).toEqual({ due: [], nextMs: Infinity })
    await object.crash()
    expect(await notesAfter()).toEqual(['timer'])
  })

  it.each(['drain', 'upgrade'])('ends at once for a switch (%s), and runs again', async how => {
    const { ended } = await begin()
    await (how === 'drain' ? object.host.drain(3_600_000) : object.upgrade())
    expect(await ended).toMatchObject({ code: 'Upgrading' })
    expect(sent[0]?.signal.aborted).toBe(true)
    await object.restart()
    expect(await notesAfter(1000)).toEqual(['timer'])
  })

  it('keeps its period while it fails', async () => {
    await start([plain])
    act = ctx => ctx.setTimer('t', node, { everyMs: 500 }).work()
    await stub().act()
    work = () => Promise.reject(new Failed('down'))
    for (let i = 0; i < 3; i++) await expect(notesAfter(500)).rejects.toThrow('down')
  })
})

describe('the calls of a flow that has returned', () => {
  it('go on until the host closes, and do not delay a switch', async () => {
    await start([plain])
    work = ctx => {
      void ctx.self(node).note('late')
      void ctx.peer('b', node).note('late')
    }
    await object.call(1, 'work', [], { session: await object.openSession(), remainingMs: 3_600_000 })
    await object.host.drain(3_600_000)
    expect(sent).toMatchObject([{ signal: { aborted: false } }])
    await object.restart()
    expect(sent).toMatchObject([{ signal: { aborted: true } }])
    expect(await stub().notes()).toEqual(['late'])
  })

  it('take no room from new flows, and the oldest are cancelled at their limit', async () => {
    await start([plain], { outgoing, limits: { flowsMax: 1, lateCallBytesMax: 250_000 } })
    work = ctx => void ctx.peer('b', node).note('x'.repeat(100_000))
    for (let i = 0; i < 3; i++) await stub().work()
    sent[2]?.resolve(encodeValue(undefined))
    await stub().note('lets the answer arrive')
    await stub().work()
    expect(sent.map(each => each.signal.aborted)).toEqual([true, false, false, false])
  })

  it('begin no further call, and their errors alone may stay unhandled', async () => {
    await start([plain])
    let late: Array<Promise<unknown>> = []
    work = ctx => {
      const call = ctx.peer('b', node).look()
      late = [call, Promise.any([call]), call.catch(() => ctx.peer('c', node).look()), call.catch(() => BigInt('bug'))]
    }
    await stub().work()
    sent[0]?.reject(createUnreachableError('no'))
    expect(await Promise.all(late.map(each => each.catch(isUnawaitedCallError)))).toEqual([true, true, true, false])
    expect(sent).toHaveLength(1)
  })
})
