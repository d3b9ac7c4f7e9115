import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { contractMethodName } from '../../src/codec/index.js'
import { command, defineClass, defineContract, query, type ObjectContext, type ReadEntry } from '../../src/index.js'
import {
  createTestNetwork,
  createTestObject,
  TestBrowser,
  type TestObject,
  type TestObjectInit
} from '../../src/testing/index.js'

const [text, nothing] = [z.string(), z.void()]
const note = z.object({ text })
const labelled = note.extend({ label: text.optional() })
type Note = z.infer<typeof labelled>

const first = defineContract('Notes', {
  put: command(z.tuple([text, note]), nothing),
  get: query(z.tuple([text]), note.strict().nullable()),
  /** Puts a note at another peer, and by a timer at this one. */
  spread: command(z.tuple([text, text, note]), nothing),
  ask: query(z.tuple([text, text]), note.nullable())
})
const second = defineContract('Notes', {
  ...first.methods,
  put: command(z.tuple([text, labelled]), nothing),
  get: query(z.tuple([text]), labelled.strict().nullable()),
  spread: command(z.tuple([text, text, labelled]), nothing)
})
const third = defineContract('Notes', { ...second.methods, has: query(z.tuple([text]), z.boolean()) })

class Notes {
  constructor(protected readonly ctx: ObjectContext) {}
  put(key: string, value: Note) {
    return this.ctx.state.put(key, value)
  }
  async get(key: string): Promise<Note | null> {
    return note.nullable().parse((await this.ctx.state.get(key)) ?? null)
  }
  spread(peer: string, key: string, value: Note) {
    this.ctx.after(peer, first).put(key, value)
    this.ctx.setTimer(key, first, { afterMs: 10_000 }).put(key, value)
  }
  ask(peer: string, key: string) {
    return this.ctx.peer(peer, first).get(key)
  }
}
class Labelled extends Notes {
  override async get(key: string) {
    return (await this.ctx.state.get<string, Note>(key)) ?? null
  }
  has(key: string) {
    return this.ctx.state.has(key)
  }
}

const [one, two, three] = [defineClass(first, Notes), defineClass(second, Labelled), defineClass(third, Labelled)]
const [plain, red] = [{ text: 'hi' }, { text: 'hi', label: 'red' }]

async function createDirectory(): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'instar-extension-'))
  onTestFinished(() => rm(directory, { recursive: true }))
  return directory
}

async function start(init: Partial<TestObjectInit> = {}) {
  const object = await createTestObject({ versions: [one, two, three], directory: await createDirectory(), ...init })
  onTestFinished(() => object.close())
  return object
}

/** Starts the nodes ada and ben, which have version 2 on trial. */
async function startNetwork() {
  const node = { versions: [one, two] } as const
  const network = await createTestNetwork({ nodes: { ada: node, ben: node }, directory: await createDirectory() })
  onTestFinished(() => network.close())
  for (const name of ['ada', 'ben']) await network.change(name, object => object.upgrade())
  return network
}

it('disallows only the additions before the switch', async () => {
  const object = await start()
  await object.introduce(3)
  const newest = object.at(3, third)
  await newest.put('a', plain)
  await expect(newest.put('b', red)).rejects.toMatchObject({ code: 'Disallowed' })
  await expect(newest.has('a')).rejects.toMatchObject({ code: 'Disallowed' })
  expect([await newest.get('a'), await newest.get('b')]).toEqual([plain, null])
})

it('gives old callers results without the added fields, also after a patch', async () => {
  const object = await start({ versions: [one, two, two] })
  for (const version of [2, 3]) {
    await object.upgrade()
    await object.at(version, second).put('a', red)
    expect([await object.at(1, first).get('a'), await object.at(2, second).get('a')]).toEqual([plain, red])
  }
})

describe('an HTTP request without a version', () => {
  const fourth = defineContract('Notes', {
    ...third.methods,
    put: command(z.tuple([text, labelled.extend({ rank: z.int().default(0) }), z.boolean().optional()]), nothing)
  })
  const versions = [one, two, three, defineClass(fourth, Labelled)] as const
  const choose = (object: TestObject, ...args: unknown[]) =>
    object.call(1, contractMethodName, ['put', ['a', ...args]], { browser: new TestBrowser() })

  it('fits the oldest installed version that knows its fields and accepts it', async () => {
    const object = await start({ versions })
    await object.introduce(4)
    expect(await choose(object, red)).toBe(1)
    await object.upgrade(4)
    for (const [revision, ...args] of [
      [1, plain],
      [1, { ...plain, unknown: 1 }],
      [1, { ...plain, label: 5 }],
      [1, { label: 'red' }],
      [2, red],
      [2, { ...red, unknown: 1 }],
      [2, { ...red, rank: 'first' }],
      [4, { ...plain, rank: 1 }],
      [4, plain, true]
    ] as const)
      expect(await choose(object, ...args), JSON.stringify(args)).toBe(revision)
  })

  it('needs that choice only for a method whose arguments an installed extension has changed', async () => {
    const object = await start({ versions })
    const listExtended = () =>
      object.host
        .describe()
        .flatMap(({ revision, methods }) =>
          methods.flatMap(each => (each.isExtended ? `${revision} ${each.name}` : []))
        )
        .sort()
    await object.introduce(2)
    expect(listExtended()).toEqual([])
    await object.upgrade(4)
    expect(listExtended()).toEqual(['1 put', '1 spread', '2 put', '3 put'])
  })
})

describe('a rollback', () => {
  it.each([
    ['one extension', [one, two]],
    ['a switch through patches and extensions', [one, one, two, three, three]]
  ] as const)('of %s keeps the state, in a new process', async (_, versions) => {
    const object = await start({ versions })
    const { spaces } = await object.restart()
    await object.upgrade(versions.length)
    await object.at(versions.length, second).put('a', red)
    const { host } = object
    expect(await object.rollBack(1)).toMatchObject({ revision: 1, spaces: { object: spaces.object } })
    expect(object.host).not.toBe(host)
    await object.crash()
    expect(await object.at(1, first).get('a')).toEqual(plain)
    await object.upgrade(versions.length)
    expect(await object.at(versions.length, second).get('a')).toEqual(red)
  })

  it('is reported as unsafe if the old class cannot read an entry', async () => {
    const reports: string[] = []
    const readEntry: ReadEntry = ({ value }) => void note.strict().parse(value)
    const overrides = { onUnreadable: (cause: string) => void reports.push(cause) }
    const object = await start({ versions: [defineClass(first, Notes, { readEntry }), two], overrides })
    await object.upgrade()
    await object.at(2, second).put('a', red)
    await expect.poll(() => reports.join()).toContain('the entry "a", which version 1 cannot read')
  })

  it('moves the timers and queued calls that need no addition to the old contract', async () => {
    const network = await startNetwork()
    const undo = (name: string) => network.change(name, object => object.rollBack(1).then(() => object.withdraw(2)))
    await undo('ben')
    await network.at('ada', 2, second).spread('ben', 'a', plain)
    await network.at('ada', 2, second).spread('ben', 'b', red)
    await undo('ada')
    await network.run(60_000)
    for (const name of ['ada', 'ben']) {
      const notes = network.at(name, 1, first)
      expect([await notes.get('a'), await notes.get('b')]).toEqual([plain, null])
    }
  })
})

describe('inherited code', () => {
  it('can name the old contract even after its retirement', async () => {
    const network = await startNetwork()
    for (const name of ['ada', 'ben']) await network.change(name, object => object.retire(1))
    const ada = network.at('ada', 2, second)
    await ada.spread('ben', 'a', red)
    await network.run(60_000)
    expect([await ada.get('a'), await ada.ask('ben', 'a')]).toEqual([red, plain])
  })

  it('must declare a contract that its own one does not extend', async () => {
    const { get, ask } = second.methods
    const versions = [
      defineClass(defineContract('Notes', { ask }), Notes),
      defineClass(defineContract('Notes', { ask, get }), Notes)
    ] as const
    const object = await start({ versions, start: 2 })
    await expect(object.at(2, second).ask(object.id, 'a')).rejects.toThrow('but does not declare it')
  })
})
