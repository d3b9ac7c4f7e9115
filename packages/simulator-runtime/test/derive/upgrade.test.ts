import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import {
  change,
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  Disallowed,
  flow,
  query,
  type ClassDefinition,
  type ObjectContext,
  type StateView,
  type UpgradeDefinition
} from '../../src/index.js'
import { listSetAsideData } from '../../src/state/set-aside.js'
import { createTestNetwork, createTestObject } from '../../src/testing/index.js'

const text = z.string()
const OldIssue = z.object({ title: text, state: z.enum(['open', 'closed']) })
const NewIssue = z.object({ summary: text, state: z.enum(['open', 'blocked', 'closed', 'spam']), rank: z.int() })
const issue = change(OldIssue, NewIssue, {
  renamed: { title: 'summary' },
  added: { rank: 0 },
  up: () => ({}),
  down: ({ state }) => {
    if (state === 'spam') throw new Disallowed('version 1 has no spam')
    return { state: state === 'blocked' ? 'open' : state }
  }
})

const doubled = z.object({ n: z.int().transform(n => 2 * n), note: text.trim().default('none') })
const common = {
  dump: query(z.tuple([]), z.record(text, text)),
  forget: command(z.tuple([text]), z.void()),
  echo: flow(z.tuple([doubled]), z.unknown())
}
const first = defineContract('Issues', {
  ...common,
  save: command(z.tuple([text.refine(id => Promise.resolve(id.length < 3)), OldIssue]), z.void()),
  get: query(z.tuple([text]), OldIssue)
})
const second = defineContract('Issues', {
  ...common,
  save: command(z.tuple([text.refine(id => id.length < 9), NewIssue, z.boolean().default(false)]), z.void()),
  find: query(z.tuple([text]), NewIssue),
  purge: command(z.tuple([]), z.void())
})

class Issues {
  constructor(readonly ctx: ObjectContext) {}
  save(id: string, value: object) {
    return this.ctx.state.sublevel('issues').put(id, value)
  }
  get(id: string) {
    return this.ctx.state.sublevel('issues').get(id) as Promise<never>
  }
  find(id: string) {
    return this.get(id)
  }
  purge() {
    return this.forget('admin')
  }
  forget(key: string) {
    return this.ctx.state.del(key)
  }
  echo(value: unknown) {
    return value
  }
  async dump() {
    const entries = await this.ctx.state
      .iterator<Buffer, Buffer>({ keyEncoding: 'buffer', valueEncoding: 'buffer' })
      .all()
    return Object.fromEntries(entries.map(([key, value]) => [key.toString('latin1'), value.toString('latin1')]))
  }
}

const to = defineClass(second, Issues, { initialize: state => state.put('admin', 1) })
const parts = { from: first, to, changes: [issue], renamed: { get: 'find' }, stored: { issues: OldIssue } } as const
const [old, next] = [
  { title: 'a', state: 'open' },
  { summary: 'a', state: 'open', rank: 0 }
] as const

/** Starts version 1 with some entries, and introduces version 2. */
async function start(
  upgrade: UpgradeDefinition = defineUpgrade(parts),
  initialize: ClassDefinition['initialize'] = () => undefined
) {
  const directory = await mkdtemp(join(tmpdir(), 'instar-derive-'))
  const object = await createTestObject({ directory, versions: [defineClass(first, Issues, { initialize }), upgrade] })
  onTestFinished(async () => {
    await object.close()
    await rm(directory, { recursive: true })
  })
  await object.introduce(2)
  const aside = () => listSetAsideData(join(directory, 'state-1')).filter(each => each.isComplete)
  return { object, v1: object.at(1, first), v2: object.at(2, second), aside }
}

const storing = (entries: Record<string, unknown>) => async (state: StateView) => {
  for (const [key, value] of Object.entries(entries)) await state.put(key, value)
}

describe('derived simulation objects', () => {
  it('serve both versions before and after the switch', async () => {
    const { object, v1, v2 } = await start()
    await v2.save('1', next)
    expect([await v1.get('1'), await v2.find('1')]).toEqual([old, next])
    await object.upgrade()
    await v1.save('2', old)
    expect([await v1.get('1'), await v2.find('1'), await v2.find('2')]).toEqual([old, next, next])
  })

  it.each([
    ['cannot keep the value of arguments[1].rank', 'save', ['1', { ...next, rank: 1 }]],
    ['cannot keep the value of arguments[1].state', 'save', ['1', { ...next, state: 'blocked' }]],
    ['cannot keep the value of arguments[2]', 'save', ['1', next, true]],
    ['refuses the arguments (0: Invalid input)', 'save', ['long', next]],
    ['version 1 has no spam', 'save', ['1', { ...next, state: 'spam' }]],
    ['lacks this method', 'purge', []]
  ])('refuse a new call until the switch: %s', async (reason, method, args) => {
    const { object, v1 } = await start()
    await expect(object.call(2, method, args)).rejects.toMatchObject({
      code: 'Disallowed',
      message: expect.stringContaining(reason) as unknown
    })
    expect(await v1.dump()).toEqual({})
    await object.upgrade()
    await object.call(2, method, args)
  })

  it('refuse a new call for which `down` invents a value', async () => {
    const Untitled = OldIssue.partial({ title: true })
    const untitled = defineContract('Issues', { ...first.methods, save: command(z.tuple([text, Untitled]), z.void()) })
    const changes = [change(OldIssue, Untitled, { up: () => ({}), down: ({ title = '?' }) => ({ title }) })]
    const { object } = await start(
      defineUpgrade({ from: first, to: defineClass(untitled, Issues), changes, stored: {} })
    )
    await expect(object.at(2, untitled).save('1', { state: 'open' })).rejects.toThrow('arguments[1].title')
  })

  it("run a validator's transform once", async () => {
    const { v2 } = await start()
    expect([await v2.echo({ n: 1 }), await v2.echo({ n: 2, note: ' a ' })]).toEqual([
      { n: 2, note: 'none' },
      { n: 4, note: 'a' }
    ])
  })

  it('use the methods that are written by hand', async () => {
    const upgrade = defineUpgrade({
      from: first,
      to,
      changes: [issue],
      renamed: { get: 'find' },
      stored: parts.stored,
      future: { purge: (_args, ctx) => ctx.delegate.forget('admin') },
      past: {
        forget: 'use purge',
        save: async ([id, given], { delegate }, convert) =>
          delegate.save(id, { ...convert.up(OldIssue, NewIssue, given), rank: (await delegate.find(id)).rank })
      }
    })
    const { object, v1, v2 } = await start(upgrade, storing({ admin: 1 }))
    await v2.purge()
    await object.upgrade()
    expect(await v2.dump()).toEqual({})
    await v2.save('1', { ...next, rank: 7 })
    await v1.save('1', { ...old, title: 'b' })
    expect(await v2.find('1')).toEqual({ ...next, summary: 'b', rank: 7 })
    await expect(v1.forget('1')).rejects.toThrow('use purge')
    expect(upgrade.derivation?.refusable).toEqual(['save'])
  })
})

it('converts the timers and queued calls in a rollback, and gives up a call that blocks the others', async () => {
  class Spreading extends Issues {
    override async purge() {
      for (const rank of [7, 0]) {
        this.ctx.after('ben', second).save(`${rank}`, { ...next, rank })
        this.ctx.setTimer(`${rank}`, second, { afterMs: 30_000 }).save(`${rank}`, { ...next, rank })
      }
    }
  }
  const directory = await mkdtemp(join(tmpdir(), 'instar-derive-'))
  const node = {
    versions: [defineClass(first, Issues), defineUpgrade({ ...parts, to: defineClass(second, Spreading) })]
  } as const
  const network = await createTestNetwork({ directory, nodes: { ada: node, ben: node } })
  onTestFinished(() => network.close().then(() => rm(directory, { recursive: true })))
  await network.change('ada', object => object.upgrade())
  await network.at('ada', 2, second).purge()
  await network.change('ada', object => object.rollBack(1, 'transform').then(() => object.withdraw(2)))
  await network.run(180_000)
  for (const name of ['ada', 'ben'])
    expect(await network.at(name, 1, first).dump()).toEqual({ '!issues!0': JSON.stringify(old) })
  expect(network.deadLetters('ada')).toMatchObject([{ method: 'save', version: 2, mayHaveRun: false }])
})

describe('a derived transform', () => {
  it('converts the named entries, keeps their undeclared fields, and copies all others both ways', async () => {
    const stored = {
      issues: OldIssue,
      'issues/count': z.int(),
      'team:*/board': z.object({ pinned: z.array(OldIssue) })
    }
    const entries = (value: object) => ({
      '!issues!1': { secret: 1, ...value },
      'issues/2': value,
      '!issues!count': 2,
      '!team:a!!board!x': { pinned: [value] },
      '!issues-draft!1': old,
      '!no sublevel!1': old
    })
    const dumped = (value: object) => ({
      ...Object.fromEntries(Object.entries(entries(value)).map(([key, each]) => [key, JSON.stringify(each)])),
      '\xff': '\xfe'
    })
    const { object, v1 } = await start(defineUpgrade({ ...parts, stored, unchanged: ['*'] }), async state => {
      await storing(entries(old))(state)
      await state.put('ff', 'fe', { keyEncoding: 'hex', valueEncoding: 'hex' })
    })
    await object.upgrade()
    expect(await v1.dump()).toEqual(dumped(next))
    await object.rollBack(1, 'transform')
    expect(await v1.dump()).toEqual(dumped(old))
  })

  const forgetful = { ...issue, up: () => ({ state: 'closed' }) }

  it.each([
    ['it does not have the type of `stored.issues` (title: Invalid input', issue, { state: 'open' }],
    ['`up` gives an invalid value (state: Invalid option', { ...issue, up: () => ({ state: 'new' }) }, old],
    ['`down` gives an invalid value (title: Invalid input', { ...issue, down: () => ({ title: 1 }) }, old],
    ['`down` does not restore value.state', forgetful, old],
    [
      '`down` does not restore value.state',
      { ...forgetful, renamed: {}, added: { rank: 0, summary: '' }, removed: { title: '' } },
      old
    ],
    ['`down` does not restore value.summary', issue, { ...old, summary: 'undeclared' }]
  ])('fails its rehearsal if %s', async (cause, mistake, value) => {
    const { object } = await start(defineUpgrade({ ...parts, changes: [mistake] }), storing({ '!issues!1': value }))
    const rehearsal = await object.rehearse(2)
    await expect(rehearsal.run()).rejects.toThrow(`the entry "issues/1" cannot be converted: ${cause}`)
  })

  it('fails its rehearsal if a name is misspelt', async () => {
    const { object } = await start(
      defineUpgrade({ ...parts, stored: { issue: OldIssue } }),
      storing({ '!issues!1': old })
    )
    const rehearsal = await object.rehearse(2)
    await expect(rehearsal.run()).rejects.toThrow('does not know the type of the entry "issues/1"')
  })

  it('keeps a stored value that only the new type declares', async () => {
    const { object, v2 } = await start(undefined, storing({ '!issues!1': { ...old, rank: 7 } }))
    await object.upgrade()
    expect(await v2.find('1')).toEqual({ ...next, rank: 7 })
  })

  it('may lose what its author declares', async () => {
    const upgrade = defineUpgrade({ ...parts, changes: [{ ...forgetful, loses: { state: 'the states' } }] })
    const { object, v1 } = await start(upgrade, storing({ '!issues!1': old }))
    await object.upgrade()
    expect(await v1.get('1')).toEqual({ ...old, state: 'closed' })
    expect(upgrade.reverse?.loses).toBe(
      'rank in issues, any detail of issues that `down` drops (the original entries are set aside); the states (already lost in the upgrade)'
    )
  })

  it('sets aside exactly the entries that a rollback cannot keep whole', async () => {
    const { object, v1, v2, aside } = await start()
    await object.upgrade()
    const lossy = { 2: { ...next, rank: 7 }, 3: { ...next, state: 'blocked' }, 4: { ...next, state: 'spam' } } as const
    for (const [id, value] of Object.entries({ 1: next, ...lossy })) await v2.save(id, value)
    await object.rollBack(1, 'transform')
    expect(await v1.dump()).toEqual(Object.fromEntries([1, 2, 3].map(id => [`!issues!${id}`, JSON.stringify(old)])))
    await expect.poll(aside).toHaveLength(1)
    expect((await readFile(aside()[0]?.path ?? '', 'utf8')).trim().split('\n')).toEqual(
      Object.entries(lossy).map(([id, value]) => JSON.stringify({ key: `!issues!${id}`, value: JSON.stringify(value) }))
    )
  })

  it.each([
    ['must say what is stored', { stored: undefined }],
    ['`stored` derives both transforms', { transform: () => undefined }],
    ['works only beside `changes`', { changes: undefined }],
    ['either `changes` or `twin`', { twin: {} }]
  ])('is refused: %s', (message, options) => {
    expect(() => defineUpgrade({ ...parts, ...options } as never)).toThrow(message)
  })
})
