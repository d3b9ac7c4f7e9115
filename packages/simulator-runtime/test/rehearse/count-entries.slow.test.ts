import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describeFinding, isBlockingFinding, type DataCount } from '@instar/formats'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import {
  change,
  collection,
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  query,
  type CollectionDefinitions,
  type EntriesTransform,
  type Mapping,
  type ObjectContext,
  type Transform
} from '../../src/index.js'
import { createTestObject, type TestObjectInit } from '../../src/testing/index.js'

const contract = (name: string) => defineContract(name, { ping: query(z.tuple([]), z.void()) })
const [from, to] = [contract('Old'), contract('New')]
class Idle {
  ping(): void {}
}

type Writers = Record<string, { put(key: unknown, value: unknown): Promise<void> } | undefined>
type Stored = Record<string, unknown>
const numbered = (prefix: string, length: number): Stored =>
  Object.fromEntries(Array.from({ length }, (_, n) => [`${prefix}${n}`, { n }]))
const users = numbered('!users!', 100)

async function count(
  stored: Stored,
  upgrade: TestObjectInit['versions'][1],
  declared: string[] = [],
  collections: CollectionDefinitions = {},
  isIntroduced = true
) {
  const directory = await mkdtemp(join(tmpdir(), 'instar-count-'))
  const first = defineClass(from, Idle, {
    collections,
    initialize: async (state, typed) => {
      for (const [key, value] of Object.entries(stored)) {
        const [, name = '', id] = key.split('!')
        await ((typed as Writers)[name]?.put(id, value) ?? state.put(key, value))
      }
    }
  })
  const object = await createTestObject({ versions: [first, upgrade], directory })
  onTestFinished(() => object.close().then(() => rm(directory, { recursive: true })))
  if (isIntroduced) await object.introduce(2)
  const rehearsal = await object.rehearse(2)
  return (await rehearsal.run({ declared })).count
}

async function losses(stored: Stored, transform: Transform | EntriesTransform, declared?: string[]) {
  const upgrade = defineUpgrade({
    from,
    to: defineClass(to, Idle),
    past: Idle,
    transform,
    future: { implementation: Idle, initialize: state => state.put('edited', 2) }
  })
  return summarise(await count(stored, upgrade, declared))
}

/** Describes each finding. One that stops nothing stands in brackets. */
function summarise(result: DataCount | undefined) {
  return result?.findings.map(each => {
    const text = `${each.subject} ${each.amounts?.before} → ${each.amounts?.after}`
    return isBlockingFinding(each) ? text : `(${text})`
  })
}

/** Drops this many users, and all other entries. */
const dropping = (dropped: number): EntriesTransform => ({
  entries: async ({ sublevel, key, value }, { newState }) => {
    if (sublevel[0] === 'users' && Number(key) >= dropped) await newState.put(key, value)
  }
})

describe('the count of a transform by entries', () => {
  it.each([
    [0, []],
    [1, ['entries 100 → 99']],
    [100, ['entries 100 → 0']]
  ])('reports each dropped entry: %i of 100', async (dropped, expected) => {
    expect(await losses(users, dropping(dropped))).toEqual(expected)
  })

  it.each([
    [100, []],
    [99, ['entries 1 → 0']]
  ])('accepts a dropped counter only if it is the size of a sublevel: %i', async (size, expected) => {
    expect(await losses({ ...users, size }, dropping(0))).toEqual(expected)
  })

  it('keeps an entry that another call fetches, but not one that fetches only itself', async () => {
    const entries: EntriesTransform['entries'] = async ({ key }, { oldState, newState }) => {
      const fetched = await oldState.get(key === 'name' ? 'address' : key)
      if (key === 'name') await newState.put(key, fetched)
    }
    expect(await losses({ address: 1, name: 2, phone: 3 }, { entries })).toEqual(['entries 3 → 2'])
  })

  it('lets no added entries hide a loss', async () => {
    const entries: EntriesTransform['entries'] = async ({ key, value }, { newState }) => {
      if (Number(key) >= 50) for (const part of ['a', 'b']) await newState.sublevel('users').put(key + part, value)
    }
    expect(await losses(users, { entries })).toEqual(['entries 100 → 50'])
  })

  it('accepts a hand-made index that is rebuilt with other keys', async () => {
    const index = Object.fromEntries(Array.from({ length: 100 }, (_, n) => [`!byTeam!red/${n}`, true]))
    const members = Object.fromEntries(Array.from({ length: 100 }, (_, n) => [`!users!${n}`, { team: 'red' }]))
    const entries: EntriesTransform['entries'] = async ({ sublevel, key, value }, { newState }) => {
      if (sublevel[0] !== 'users') return
      await newState.sublevel('users').put(key, value)
      await newState.sublevel('byTeam').put(`red/${key.padStart(6, '0')}`, true)
    }
    expect(await losses({ ...members, ...index }, { entries })).toEqual([])
  })

  it('keeps an entry that moves to the past simulation object', async () => {
    expect(await losses(users, { entries: ({ key, value }, { pastState }) => pastState.put(key, value) })).toEqual([])
  })

  it('keeps an entry that futureEntries replaces', async () => {
    const futureEntries: EntriesTransform['entries'] = ({ key, value }, { newState }) => newState.put(key, value)
    expect(await losses({ edited: 1, other: 1 }, { ...dropping(0), futureEntries })).toEqual(['entries 2 → 1'])
  })

  it('lets no kept sessions dilute a loss', async () => {
    const entries: EntriesTransform['entries'] = async ({ key, value }, { newState }) => {
      if (key.startsWith('session') || Number(key) >= 30) await newState.put(key, value)
    }
    expect(await losses({ ...users, ...numbered('session:', 400) }, { entries })).toEqual(['entries 100 → 70'])
  })

  it.each(['session:', '!pageCache!', '!teams!!tmp!'])('only reports the purge of %s', async prefix => {
    expect(await losses({ ...users, ...numbered(prefix, 50) }, dropping(0))).toEqual(['(entries 50 → 0)'])
  })

  it.each(['!jobs!', 'api_tokens:', '!audit_log!', '!possessions!'])('protects %s', async prefix => {
    expect(await losses({ ...users, ...numbered(prefix, 50) }, dropping(0))).toEqual(['entries 50 → 0'])
  })

  it.each([
    [{ expiresAt: 1_600_000_000_000 }, '(entries 1 → 0)'],
    [{ valid_until: 1_600_000_000 }, '(entries 1 → 0)'],
    [{ expiry: '2020-01-01T00:00:00Z' }, '(entries 1 → 0)'],
    [{ expiresAt: 9_000_000_000_000 }, 'entries 1 → 0'],
    [{ expires: 3600 }, 'entries 1 → 0'],
    [{ createdAt: 1_600_000_000_000 }, 'entries 1 → 0']
  ])('lets an entry go only if it has expired: %j', async (value, expected) => {
    expect(await losses({ ...users, '!invitations!ada': value }, dropping(0))).toEqual([expected])
  })

  it.each(['!drafts!', 'drafts:', 'drafts/'])('lets the declared loss of %s hide and cause no other', async prefix => {
    const stored = { ...users, ...numbered(prefix, 900) }
    expect(await losses(stored, dropping(0), ['drafts'])).toEqual(['drafts 900 → 0'])
    expect(await losses(stored, dropping(30), ['drafts'])).toEqual(['entries 100 → 70', 'drafts 900 → 0'])
  })

  it('reports a declared pattern, and not the keys that match it', async () => {
    expect(await losses(numbered('draft-', 50), dropping(0), ['draft-*'])).toEqual(['draft-* 50 → 0'])
  })

  it.each([
    ['draft:*', 'draft:'],
    ['teams/old', '!teams!!old!']
  ])('accepts the loss that `drops` declares as %s in a derived transform', async (name, prefix) => {
    const upgrade = defineUpgrade({ from, to: defineClass(to, Idle), changes: [], stored: {}, drops: [name] })
    const stored = { ...numbered('!teams!!new!', 20), ...numbered(prefix, 50) }
    expect(summarise(await count(stored, upgrade, [name]))).toEqual([`${name} 50 → 0`])
  })

  it('finds no loss in a derived transform', async () => {
    const [Old, New] = [z.object({ n: z.number() }), z.object({ id: z.number() })]
    const changes = [change(Old, New, { renamed: { n: 'id' } })]
    const upgrade = defineUpgrade({
      from,
      to: defineClass(to, Idle),
      changes,
      stored: { users: Old },
      unchanged: ['other']
    })
    expect(await count({ ...users, other: 1 }, upgrade)).toMatchObject({ counted: { entries: 101 }, findings: [] })
  })
})

describe('the count of a transform in one piece', () => {
  const forget: Transform = () => Promise.resolve()

  it.each<[string, Stored, Transform, string[]]>([
    ['catches an emptied state', users, forget, ['entries 100 → 0']],
    ['catches the loss of the only entry', { value: 7 }, forget, ['entries 1 → 0']],
    [
      'catches a state that only says that it is empty',
      { value: 7 },
      ({ newState }) => newState.put('size', 0),
      ['entries 1 → 0']
    ],
    // The marker has the value of one user, who therefore counts as moved.
    ['catches a state with only a marker', users, ({ newState }) => newState.put('schema', 2), ['entries 100 → 1']],
    ['accepts merged entries', users, ({ newState }) => newState.put('all', users), []],
    [
      'accepts entries that are merged into lists',
      numbered('!users!', 20),
      async ({ oldState, newState }) => {
        const values = await oldState.sublevel('users').values().all()
        await newState.sublevel('users').put('0', values.slice(0, 10))
        await newState.sublevel('users').put('1', values.slice(10))
      },
      []
    ],
    [
      'accepts texts that are joined',
      { 'line:1': 'Hello, Ada', 'line:2': 'Good bye', 'line:3': '' },
      ({ newState }) => newState.put('text', ['Hello, Ada\nGood bye', '']),
      []
    ],
    [
      'catches one text that a merge leaves out',
      { 'line:1': 'Ada Smith', 'line:2': 'Bob Jones', 'line:3': 'Ada Jones' },
      ({ newState }) => newState.put('text', 'Ada Smith, Bob Jones'),
      ['entries 3 → 2']
    ],
    [
      'accepts a text that is split',
      { '!pages!home': 'one\ntwo' },
      ({ newState }) => newState.put('!lines!home/1', 'one').then(() => newState.put('!lines!home/2', 'two')),
      []
    ],
    [
      'accepts a merge that converts a field',
      { 'post:1': { text: 'first', at: 1e12 }, 'post:2': { text: 'second', at: 2e12 } },
      ({ newState }) =>
        newState.put(
          'posts',
          ['first', 'second'].map(text => ({ text, at: 'a date' }))
        ),
      []
    ],
    ['accepts a move to the past simulation object', { value: 7 }, ({ pastState }) => pastState.put('value', 7), []],
    ['accepts an unused object', { size: 0 }, forget, []],
    ['accepts a state that was empty', {}, forget, []]
  ])('%s', async (_, stored, transform, expected) => {
    expect(await losses(stored, transform)).toEqual(expected)
  })
})

type Entry = [key: string, value: unknown]
const generate = (length: number, toEntry: (n: number) => Entry): Stored =>
  Object.fromEntries(Array.from({ length }, (_, n) => toEntry(n)))
const statusOf = (n: number): string => (n % 2 === 0 ? 'open' : 'closed')
const issues = generate(200, n => [`!issues!${n}`, { title: `Issue ${n}`, status: statusOf(n), author: n % 7 }])
const accounts = generate(15, n => [`!accounts!u${n}`, `hash${n}`])
const notesOfUsers = generate(6000, n => [`!user${n % 2000}!${n}`, `note ${n}`])
const toIndex = (name: string) => generate(200, n => [`!${name}!${statusOf(n)}/${String(n).padStart(6, '0')}`, ''])

type Conversion = (key: string, value: unknown) => Entry[]
const omitting =
  (pattern: RegExp): Conversion =>
  (key, value) =>
    pattern.test(key) ? [] : [[key, value]]
const renaming =
  (pattern: RegExp, replacement: string): Conversion =>
  (key, value) => [[key.replace(pattern, replacement), value]]

const byEntries = (convert: Conversion): EntriesTransform => ({
  entries: async ({ sublevel, key, value }, { newState }) => {
    for (const entry of convert(sublevel.map(each => `!${each}!`).join('') + key, value)) await newState.put(...entry)
  }
})
const inOnePiece =
  (convert: Conversion): Transform =>
  async ({ oldState, newState }) => {
    for (const old of await oldState.iterator().all()) for (const entry of convert(...old)) await newState.put(...entry)
  }

describe.each([
  ['by entries', byEntries],
  ['in one piece', inOnePiece]
])('the count of each sublevel, for a transform %s', (_, toTransform) => {
  it.each<[string, Stored, Conversion, string]>([
    ['a small sublevel', { ...issues, ...accounts }, omitting(/^!accounts/), '15 → 0'],
    ['a small prefix', { ...issues, ...numbered('account:', 2) }, omitting(/^account/), '2 → 0'],
    [
      'a sublevel beside a renamed one',
      { ...issues, ...accounts },
      (key, value) => (key.startsWith('!issues') ? [[key.replace('issues', 'tasks'), value]] : []),
      '15 → 0'
    ],
    [
      'a part of the entries whose keys change',
      issues,
      (key, value) => (/[0-2]$/.test(key) ? [] : [[key.replace(/\d+/, 'i_$&'), value]]),
      '200 → 140'
    ],
    [
      'pairs of keys that no entry contains',
      { ...issues, ...generate(40, n => [`!likes!${8 + (n % 5)}/${20 + n}`, true]) },
      omitting(/^!likes/),
      '40 → 0'
    ],
    ['most of a few plain keys', { ...numbered('key', 9), 'a:1': 'kept' }, omitting(/^key/), '9 → 0'],
    ['a set of keys', { ...issues, ...generate(5, n => [`!pinned!${n}`, true]) }, omitting(/^!pinned/), '5 → 0'],
    ['one key without a prefix', { ...issues, nextId: 4711 }, omitting(/^nextId/), '1 → 0'],
    ['one of many small sublevels', notesOfUsers, omitting(/^!user7!/), '3 → 0'],
    [
      'one of many entries whose keys change',
      notesOfUsers,
      (key, value) => (key === '!user7!2007' ? [] : [[key.replace(/^!(\w+)!/, '!notes!$1/'), value]]),
      '3 → 2'
    ],
    [
      'one entry beside a new marker',
      accounts,
      (key, value) =>
        key.endsWith('u7')
          ? []
          : key.endsWith('u8')
            ? [
                [key, value],
                ['schema', 2]
              ]
            : [[key, value]],
      '15 → 14'
    ],
    [
      'a large sublevel beside many small ones',
      { ...notesOfUsers, ...numbered('!posts!', 700) },
      omitting(/^!posts!\d*[12]$/),
      '700 → 560'
    ]
  ])('catches the loss of %s', async (_, stored, convert, expected) => {
    expect(await losses(stored, toTransform(convert))).toEqual([`entries ${expected}`])
  })

  it.each<[string, Stored, Conversion]>([
    [
      'a renamed sublevel with converted values',
      accounts,
      (key, value) => [[`!logins${key.slice(9)}`, btoa(String(value))]]
    ],
    [
      'a split sublevel',
      issues,
      (key, value) => [[key.replace('issues', (value as { status: string }).status), value]]
    ],
    ['merged sublevels', { ...issues, ...accounts }, renaming(/^!(\w+)!/, '!all!$1-')],
    ['changed keys', issues, renaming(/\d+/, 'i_$&')],
    ['an index that is dropped', { ...issues, ...toIndex('byStatus') }, omitting(/^!byStatus/)],
    [
      'an index of lists that is dropped',
      { ...issues, '!byStatus!open': [0, 2], '!byStatus!closed': [1, 3] },
      omitting(/^!byStatus/)
    ],
    [
      'an index that is rebuilt in another form',
      { ...issues, ...toIndex('byStatus') },
      (key, value) =>
        key.startsWith('!issues')
          ? [
              [key, value],
              [key.replace('issues', 'byStatus'), 1]
            ]
          : []
    ],
    [
      'some entries that move with converted values',
      accounts,
      (key, value) => (/[12]$/.test(key) ? [[`!logins${key.slice(9)}`, btoa(String(value))]] : [[key, value]])
    ],
    ['a dropped list without items', { ...accounts, '!rooms!lobby': [] }, omitting(/^!rooms/)],
    ['sublevels of users that become one', notesOfUsers, renaming(/^!(\w+)!/, '!notes!$1/')]
  ])('accepts %s', async (_, stored, convert) => {
    expect(await losses(stored, toTransform(convert))).toEqual([])
  })
})

it('names a sublevel only in the hint, because its name may be private', async () => {
  const upgrade = defineUpgrade({
    from,
    to: defineClass(to, Idle),
    changes: [],
    transform: byEntries(omitting(/^!ada/))
  })
  const [finding] = (await count({ ...issues, ...numbered('!ada!', 3) }, upgrade))?.findings ?? []
  expect(describeFinding(finding!)).toBe('entries: 3 entries before, 0 after')
  expect(finding?.hint).toContain('"ada" (3 before, 0 after)')
})

describe('the count of collections', () => {
  const text = z.string()
  const Issue = z.object({ title: text, status: text, author: z.number().optional() })
  const old = { issues: collection(text, Issue), accounts: collection(text, text) }
  const stored = { ...issues, ...accounts }
  type Options = Pick<Parameters<typeof defineUpgrade>[0], 'changes' | 'transform'> & { collections?: object }

  async function convert(collections: CollectionDefinitions, options: Options) {
    const classes = { from: defineClass(from, Idle, { collections: old }), to: defineClass(to, Idle, { collections }) }
    return summarise(await count(stored, defineUpgrade({ ...classes, changes: [], ...options }), [], old))
  }
  const editing =
    (fields: object): Conversion =>
    (key, value) => [[key, key.startsWith('!issues') ? { ...(value as object), ...fields } : value]]

  it.each<[string, Conversion, string[]]>([
    ['catches a forgotten collection', omitting(/^!accounts/), ['accounts 15 → 0']],
    ['catches an emptied field', editing({ title: '' }), ['issues.title 200 → 0']],
    [
      'catches one emptied value',
      (key, value) => (key === '!issues!7' ? editing({ title: '' })(key, value) : [[key, value]]),
      ['issues.title 200 → 199']
    ],
    ['catches an absent field', editing({ author: undefined }), ['issues.author 200 → 0']],
    ['catches a field that is reset', editing({ status: 'open' }), ['issues.status 200 → 200']],
    [
      'catches emptied values',
      (key, value) => [[key, typeof value === 'string' ? '' : value]],
      ['accounts.value 15 → 0']
    ]
  ])('%s', async (_, conversion, expected) => {
    for (const transform of [byEntries(conversion), inOnePiece(conversion)])
      expect(await convert(old, { transform })).toEqual(expected)
  })

  it('catches a field that the new type lacks, unless a change removes it', async () => {
    const Next = Issue.omit({ author: true })
    const [next, transform] = [{ ...old, issues: collection(text, Next) }, inOnePiece(editing({ author: undefined }))]
    expect(await convert(next, { transform })).toEqual(['issues.author 200 → 0'])
    expect(await convert(next, { transform, changes: [change(Issue, Next, { removed: { author: 0 } })] })).toEqual([])
  })

  type Rewrite = (id: string, issue: z.infer<typeof Issue>) => Entry[]
  const Rest = Issue.omit({ title: true })
  it.each<[string, CollectionDefinitions, Rewrite]>([
    [
      'is renamed',
      { issues: collection(text, Rest.extend({ name: text })) },
      (id, { title, ...rest }) => [[`!issues!${id}`, { ...rest, name: title }]]
    ],
    [
      'is split',
      { issues: collection(text, Rest.extend({ word: text, number: text })) },
      (id, { title, ...rest }) => [[`!issues!${id}`, { ...rest, word: title.slice(0, 5), number: title.slice(6) }]]
    ],
    [
      'is nested',
      { issues: collection(text, z.object({ head: Issue })) },
      (id, issue) => [[`!issues!${id}`, { head: issue }]]
    ],
    [
      'moves to another collection',
      { issues: collection(text, Rest), titles: collection(text, text) },
      (id, { title, ...rest }) => [
        [`!issues!${id}`, rest],
        [`!titles!${id}`, title]
      ]
    ],
    [
      'moves to a sublevel',
      { issues: collection(text, Rest) },
      (id, { title, ...rest }) => [
        [`!issues!${id}`, rest],
        [`!titles!${id}`, title]
      ]
    ],
    ['becomes the key', { issues: collection(text, Rest) }, (_, { title, ...rest }) => [[`!issues!${title}`, rest]]],
    ['moves with its collection', { tasks: collection(text, Issue) }, (id, issue) => [[`!tasks!t${id}`, issue]]],
    ['leaves the collections with its entry', {}, (id, issue) => [[`issue:${id}`, issue]]]
  ])('accepts a field that %s', async (_, collections, rewrite) => {
    const conversion: Conversion = (key, value) =>
      key.startsWith('!issues') ? rewrite(key.slice(8), value as z.infer<typeof Issue>) : [[key, value]]
    for (const transform of [byEntries(conversion), inOnePiece(conversion)]) {
      const found = await convert({ accounts: old.accounts, ...collections }, { transform })
      expect(found?.filter(each => !each.startsWith('('))).toEqual([])
    }
  })

  it('accepts a function that moves some entries to another collection, but not one that drops them', async () => {
    const next = { ...old, archive: collection(text, Issue) }
    const movingTo = (name: string) => ({
      changes: [],
      collections: {
        issues: {
          up: (key: string, issue: z.infer<typeof Issue>, { newCollections }: { newCollections: Writers }) =>
            newCollections[issue.status === 'open' ? 'issues' : name]?.put(key, issue),
          down: () => undefined
        }
      }
    })
    expect(await convert(next, movingTo('archive'))).toEqual([])
    expect(await convert(next, movingTo('nowhere'))).toEqual(['issues 200 → 100'])
  })

  it('lets `loses` excuse an inexact value, but not an emptied field', async () => {
    const Task = z.object({ name: text, status: text })
    const next = { accounts: old.accounts, tasks: collection(text, Task) }
    const shortening = (length: number) => ({
      collections: { issues: { renamed: 'tasks' } },
      changes: [
        change(Issue, Task, {
          renamed: { title: 'name' },
          removed: { author: 0 },
          up: ({ title }) => ({ name: title.slice(0, length) }),
          down: ({ name }) => ({ title: name }),
          loses: { title: 'the end' }
        })
      ]
    })
    expect(await convert(next, shortening(5))).toEqual([])
    expect(await convert(next, shortening(0))).toEqual(['issues.title 200 → 0'])
  })

  it.each(['class', 'contract'])('protects a collection of sessions, if `from` is the old %s', async kind => {
    const collections = { sessions: collection(text, z.object({ n: z.number() })) }
    const upgrade = defineUpgrade({
      from: kind === 'class' ? defineClass(from, Idle, { collections }) : from,
      to: defineClass(to, Idle, { collections }),
      changes: [],
      transform: () => undefined
    })
    expect(summarise(await count(numbered('!sessions!', 20), upgrade, [], collections))).toEqual(['sessions 20 → 0'])
  })
})

describe.each([
  ['has built its state', true],
  ['builds its state at the switch', false]
])('the count of a twin that %s', (_, isIntroduced) => {
  async function lossesOfTwin(stored: Stored, map: Mapping, declared?: string[]) {
    const upgrade = defineUpgrade({ from, to: defineClass(to, Idle), twin: { map, future: Idle, past: Idle } })
    return summarise(await count(stored, upgrade, declared, {}, isIntroduced))
  }
  const skipping =
    (skipped: number): Mapping =>
    async ({ key }, { newState }) => {
      if (Number(key) >= skipped) await newState.put(`member/${Number(key) + 1000}`, true)
    }

  it.each([
    [0, []],
    [1, ['entries 100 → 99']]
  ])('reports each skipped entry: `map` skips %i of 100', async (skipped, expected) => {
    expect(await lossesOfTwin(users, skipping(skipped))).toEqual(expected)
  })

  it('names a declared loss, so that the peer accepts it', async () => {
    expect(await lossesOfTwin(users, skipping(50), ['users'])).toEqual(['users 100 → 50'])
  })

  it('keeps an entry that another call fetches, but not one that fetches only itself', async () => {
    const map: Mapping = async ({ key }, { oldState, newState }) => {
      const fetched = await oldState.get(key === 'name' ? 'address' : key)
      if (key === 'name') await newState.put(key, fetched)
    }
    expect(await lossesOfTwin({ address: 1, name: 2, phone: 3 }, map)).toEqual(['entries 3 → 2'])
  })
})

async function startObject(versions: TestObjectInit['versions']) {
  const directory = await mkdtemp(join(tmpdir(), 'instar-count-'))
  const object = await createTestObject({ versions, directory })
  onTestFinished(() => object.close().then(() => rm(directory, { recursive: true })))
  const countLosses = async (version: number, declared: string[] = []) =>
    (await (await object.rehearse(version)).run({ declared })).count
  return { object, countLosses }
}

describe('the fields of a twin', () => {
  const collections = { notes: collection(z.string(), z.object({ text: z.string() })) }
  const editable = defineContract('New', { clear: command(z.tuple([]), z.void()) })
  class Editor {
    constructor(readonly ctx: ObjectContext<unknown, typeof collections>) {}
    clear() {
      return this.ctx.collections.notes.put('a', { text: '' })
    }
  }
  class Past extends Idle {
    $clear() {
      return []
    }
  }
  const first = defineClass(from, Idle, { collections, initialize: (_, { notes }) => notes.put('a', { text: 'Hi' }) })

  it.each([
    ['are not lost if a new caller has emptied them', 'Hi', []],
    ['are lost if `map` empties them', '', ['notes.text 1 → 0']]
  ])('%s', async (_, text, expected) => {
    const map: Mapping = ({ key }, { newState }) => newState.sublevel('notes').put(key, { text })
    const twin = { map, future: Editor, past: Past }
    const upgrade = defineUpgrade({ from: first, to: defineClass(editable, Editor, { collections }), twin })
    const { object, countLosses } = await startObject([first, upgrade])
    await object.introduce(2)
    await object.call(2, 'clear', [])
    expect(summarise(await countLosses(2))).toEqual(expected)
  })
})

describe('a collection that the rollback of a patch has left behind', () => {
  const collections = { sessions: collection(z.string(), z.string()) }
  const writable = defineContract('Old', { add: command(z.tuple([]), z.void()) })
  class Writer {
    constructor(readonly ctx: ObjectContext<unknown, typeof collections>) {}
    add() {
      return this.ctx.collections.sessions.put('a', 'the minutes')
    }
  }
  class Future extends Idle {
    $add() {
      return []
    }
  }
  const [first, next] = [defineClass(writable, Writer), defineClass(to, Idle)]

  it.each([
    ['a twin', { twin: { map: () => undefined, future: Future, past: Writer } }],
    ['a transform by entries', { past: Writer, transform: { entries: () => undefined } }],
    ['a transform in one piece', { past: Writer, transform: () => undefined }]
  ])('stops %s that does not carry it', async (_, options) => {
    const versions: [typeof first, TestObjectInit['versions'][1]] = [
      first,
      defineClass(writable, Writer, { collections })
    ]
    const directory = await mkdtemp(join(tmpdir(), 'instar-count-'))
    const patched = await createTestObject({ versions, directory })
    await patched.upgrade()
    await patched.call(2, 'add', [])
    await patched.rollBack(1)
    await patched.close()
    const object = await createTestObject({
      versions: [first, defineUpgrade({ from: first, to: next, ...options })],
      directory
    })
    onTestFinished(() => object.close().then(() => rm(directory, { recursive: true })))
    if ('twin' in options) await object.introduce(2)
    const { count } = await (await object.rehearse(2)).run({ declared: ['entries'] })
    expect(summarise(count)).toEqual(['sessions 1 → 0'])
    expect(count?.findings[0]?.hint).toContain('rolled back')
  })
})

describe('the rehearsal of a twin', () => {
  const map: Mapping = ({ key, value }, { newState }) => newState.put(key, value)
  const twin = { map, future: Idle, past: Idle }

  it('accepts an entry that an older class refuses, because the upgrade leaves the state of that class alone', async () => {
    const readEntry = () => expect.unreachable('an entry of an older release')
    const first = defineClass(from, Idle, { readEntry, initialize: state => state.put('name', 1) })
    const second = defineUpgrade({ from: first, to: defineClass(to, Idle), twin })
    const third = defineUpgrade({ from: to, to: defineClass(contract('Newest'), Idle), twin })
    const { object, countLosses } = await startObject([first, second, third])
    for (const version of [2, 3]) {
      await object.introduce(version)
      expect(summarise(await countLosses(version))).toEqual([])
      await object.upgrade()
    }
  })

  it('says that it has not counted an entry for which `map` throws after the build', async () => {
    let isBuilt = false
    const failing: Mapping = (...args) => (isBuilt ? expect.unreachable() : map(...args))
    const first = defineClass(from, Idle, { initialize: state => state.put('name', 1) })
    const upgrade = defineUpgrade({ from, to: defineClass(to, Idle), twin: { ...twin, map: failing } })
    const { object, countLosses } = await startObject([first, upgrade])
    await object.introduce(2)
    isBuilt = true
    expect((await countLosses(2))?.findings).toMatchObject([{ check: 'countInapplicable' }])
  })

  it('skips the `verify` of a twin that 0.5.0 has built, because callers have already changed the new state', async () => {
    const upgrade = defineUpgrade({ from, to: defineClass(to, Idle), twin })
    expect(summarise(await count(users, { ...upgrade, verify: () => expect.unreachable() }))).toEqual([])
  })
})
