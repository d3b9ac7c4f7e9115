import { defined } from '@instar/core'
import {
  appendFile,
  cp,
  mkdir,
  mkdtemp,
  readdir,
  readFile,
  rename,
  rm,
  stat,
  symlink,
  writeFile
} from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import {
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  Disallowed,
  Failed,
  query,
  type DirectoryContext,
  type ObjectContext,
  type ObjectOf,
  type SimulationContext,
  type Transform
} from '../../src/index.js'
import { createTestObject, type TestObject, type TestObjectInit } from '../../src/testing/index.js'
import { watchWrites } from '../fixtures/synced-writes.js'

let directory: string
let object: TestObject
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-directory-'))
  pause = Promise.withResolvers()
  reached = Promise.withResolvers()
})
afterEach(async () => {
  pause.resolve()
  await object.close()
  await rm(directory, { recursive: true })
})

const start = async (versions: TestObjectInit['versions'], more: Partial<TestObjectInit> = {}) =>
  (object = await createTestObject({ versions, directory, ...more }))

/** Two promises control a hanging method: the method resolves `reached`, and then waits until the test resolves `pause`. */
let reached: PromiseWithResolvers<void>
let pause: PromiseWithResolvers<void>

const notes = defineContract('Notes', {
  add: command(z.tuple([z.string()]), z.int()),
  addSlowly: command(z.tuple([z.string()]), z.boolean()),
  addAndFail: command(z.tuple([z.string(), z.enum(['failed', 'disallowed', 'mistake', 'full'])]), z.void()),
  all: query(z.tuple([]), z.array(z.string())),
  wrongState: query(z.tuple([]), z.void())
})

class Notes implements ObjectOf<typeof notes> {
  constructor(protected readonly ctx: DirectoryContext) {}
  async add(note: string) {
    await appendFile(this.file, `${note}\n`)
    return (await this.all()).length
  }
  async addSlowly(note: string) {
    await this.add(note)
    reached.resolve()
    await pause.promise
    return this.ctx.signal.aborted
  }
  async addAndFail(note: string, how: 'failed' | 'disallowed' | 'mistake' | 'full') {
    await this.add(note)
    if (how === 'failed') throw new Failed('no')
    if (how === 'disallowed') throw new Disallowed('not yet')
    throw Object.assign(new Error('not today'), how === 'full' ? { code: 'ENOSPC' } : {})
  }
  async all() {
    return (await readFile(this.file, 'utf8')).split('\n').slice(0, -1)
  }
  async wrongState() {
    await (this.ctx as unknown as ObjectContext).state.get('x')
  }
  protected get file() {
    return join(this.ctx.directory, 'notes.txt')
  }
}
const v1 = defineClass(notes, Notes, {
  state: 'directory',
  initialize: path => writeFile(join(path, 'notes.txt'), '')
})

/** Keeps each note in a file of its own. */
const cards = defineContract('Cards', {
  add: command(z.tuple([z.string()]), z.int()),
  all: query(z.tuple([]), z.array(z.string()))
})
class Cards implements ObjectOf<typeof cards> {
  constructor(private readonly ctx: DirectoryContext) {}
  async add(note: string) {
    const count = (await readdir(join(this.ctx.directory, 'cards'))).length
    await writeFile(join(this.ctx.directory, 'cards', `${count + 1}`), note)
    return count + 1
  }
  async all() {
    const names = await readdir(join(this.ctx.directory, 'cards'))
    return Promise.all(names.toSorted().map(name => readFile(join(this.ctx.directory, 'cards', name), 'utf8')))
  }
}
class PastNotes {
  constructor(private readonly ctx: SimulationContext<typeof cards>) {}
  add(note: string) {
    return this.ctx.delegate.add(note)
  }
  all() {
    return this.ctx.delegate.all()
  }
}
class FutureCards {
  constructor(private readonly ctx: SimulationContext<typeof notes>) {}
  add(note: string) {
    return this.ctx.delegate.add(note)
  }
  all() {
    return this.ctx.delegate.all()
  }
}
const refused = { addSlowly: 'gone', addAndFail: 'gone', wrongState: 'gone' }
const toCards: Transform = async ({ oldDirectory, newDirectory }) => {
  await mkdir(join(newDirectory, 'cards'))
  const lines = (await readFile(join(oldDirectory, 'notes.txt'), 'utf8')).split('\n').slice(0, -1)
  for (const [i, line] of lines.entries()) await writeFile(join(newDirectory, 'cards', `${i + 1}`), line)
}
const upgradeBy = (transform: Transform) =>
  defineUpgrade({
    from: notes,
    to: defineClass(cards, Cards, { state: 'directory' }),
    future: FutureCards,
    past: { implementation: PastNotes, disallow: refused },
    transform
  })
const v2 = upgradeBy(toCards)

async function files(): Promise<string[]> {
  const states = (await readdir(directory)).filter(each => each.startsWith('state-'))
  const last = Math.max(...states.map(each => Number(each.slice('state-'.length))))
  return readdir(join(directory, `state-${last}`, 'files'))
}

describe('a class with directory state', () => {
  it('begins with its initial files and finds them again after a restart and a crash', async () => {
    await start([v1])
    const o = object.at(1, notes)
    expect(await o.all()).toEqual([])
    expect(await o.add('one')).toBe(1)
    await object.restart()
    expect(await o.add('two')).toBe(2)
    await object.crash()
    expect(await o.all()).toEqual(['one', 'two'])
  })

  it('has no `ctx.state`', async () => {
    await start([v1])
    await expect(object.at(1, notes).wrongState()).rejects.toMatchObject({
      code: 'OutOfContract',
      message: expect.stringContaining('ctx.directory') as string
    })
  })

  it('does not open if its directory is missing or was replaced by a relative link', async () => {
    await start([v1])
    const path = join(directory, 'state-1/data')
    await object.close()
    await rename(path, `${path}-away`)
    const reopened = createTestObject({ versions: [v1], directory })
    await expect(reopened).rejects.toMatchObject({ code: 'StateDamaged' })
    await symlink('data-away', path)
    await expect(createTestObject({ versions: [v1], directory })).rejects.toMatchObject({ code: 'StateDamaged' })
    await rm(path)
    await rename(`${path}-away`, path)
    await start([v1])
  })
})

describe('an upgrade of a class with directory state', () => {
  it('builds a separate new directory, changes no answer, and deletes the old directory', async () => {
    await start([v1, v2])
    await object.introduce(2)
    await object.at(1, notes).add('one')
    await object.at(2, cards).add('two')
    await object.upgrade()
    expect(await object.at(1, notes).all()).toEqual(['one', 'two'])
    expect(await object.at(1, notes).add('three')).toBe(3)
    expect(await object.at(2, cards).all()).toEqual(['one', 'two', 'three'])
    await object.crash()
    expect(await object.at(2, cards).all()).toEqual(['one', 'two', 'three'])
    expect(await files()).toHaveLength(1)
    expect(await object.host.keepStates([])).toEqual([])
    await expect.poll(() => object.host.stats().cleaning).toBe(false)
    expect(await files()).toHaveLength(0)
  })

  it('keeps the old directory and can roll back to it', async () => {
    await start([v1, v2], { keepBefore: true })
    await object.at(1, notes).add('one')
    await object.upgrade()
    await object.at(2, cards).add('lost')
    expect(await files()).toHaveLength(1)
    await object.rollBack(1)
    expect(await object.at(1, notes).all()).toEqual(['one'])
    expect(await object.at(1, notes).add('two')).toBe(2)
  })

  it.each([
    ['writes into the old file', (old: string) => appendFile(join(old, 'notes.txt'), 'wrong\n')],
    ['moves the old file', (old: string) => rename(join(old, 'notes.txt'), join(old, 'moved'))]
  ])('continues with unchanged files after a transform that %s and fails (R13)', async (_what, harm) => {
    const wrong = upgradeBy(async states => {
      await harm(states.oldDirectory)
      throw new Error('cannot open the store')
    })
    await start([v1, wrong])
    await object.at(1, notes).add('one')
    await expect(object.upgrade()).rejects.toThrow('cannot open the store')
    expect(await object.at(1, notes).all()).toEqual(['one'])
  })

  it('lets a transform open SQLite in WAL mode, and copy folders that stay writable', async () => {
    const initialize = async (path: string) => {
      await mkdir(join(path, 'cards'))
      const db = new DatabaseSync(join(path, 'db'))
      db.exec("pragma journal_mode = wal; create table notes as select 'one' as note")
      db.close()
    }
    const copying = upgradeBy(async ({ oldDirectory, newDirectory }) => {
      await cp(oldDirectory, newDirectory, { recursive: true })
      // Check the folder's mode, because a test write would prove nothing: root can write to any folder.
      expect((await stat(join(newDirectory, 'cards'))).mode & 0o200).toBe(0o200)
      const db = new DatabaseSync(join(oldDirectory, 'db'), { readOnly: true })
      await writeFile(join(newDirectory, 'cards', '1'), String(db.prepare('select note from notes').get()?.['note']))
      db.close()
    })
    await start([defineClass(notes, Notes, { state: 'directory', initialize }), copying])
    await object.upgrade()
    expect(await object.at(2, cards).all()).toEqual(['one'])
  })

  it('starts again with an empty directory after an interrupted transform', async () => {
    let attempts = 0
    const twice = upgradeBy(async states => {
      attempts++
      if (attempts === 1) {
        await writeFile(join(states.newDirectory, 'half'), '')
        throw new Error('killed')
      }
      expect(await readdir(states.newDirectory)).toEqual([])
      await toCards(states)
    })
    await start([v1, twice])
    await object.at(1, notes).add('one')
    await expect(object.upgrade()).rejects.toMatchObject({ code: 'TransformFailed' })
    await object.upgrade()
    expect(await object.at(2, cards).all()).toEqual(['one'])
  })

  it('can move from managed state to files and back by a transform', async () => {
    const kept = defineContract('Kept', { ...cards.methods })
    class Kept implements ObjectOf<typeof kept> {
      constructor(private readonly ctx: ObjectContext) {}
      async add(note: string) {
        const all = await this.all()
        await this.ctx.state.put('all', [...all, note])
        return all.length + 1
      }
      async all() {
        return (await this.ctx.state.get<string, string[]>('all')) ?? []
      }
    }
    const again = defineContract('Cards', { ...cards.methods })
    const toKept = defineUpgrade({
      from: cards,
      to: defineClass(kept, Kept),
      transform: async ({ oldDirectory, newState }) => {
        const names = (await readdir(join(oldDirectory, 'cards'))).toSorted()
        const all = await Promise.all(names.map(name => readFile(join(oldDirectory, 'cards', name), 'utf8')))
        await newState.put('all', all)
      }
    })
    const back = (transform?: Transform) =>
      defineUpgrade({
        from: kept,
        to: defineClass(again, Cards, { state: 'directory' }),
        ...defined({ transform })
      })
    const toFiles = back(async ({ oldState, newDirectory }) => {
      await mkdir(join(newDirectory, 'cards'))
      const all = (await oldState.get<string, string[]>('all')) ?? []
      for (const [i, note] of all.entries()) await writeFile(join(newDirectory, 'cards', `${i + 1}`), note)
    })
    await start([v1, v2, toKept, toFiles])
    await object.at(1, notes).add('one')
    const upTo = async (version: number) => {
      await object.retire(version - 1)
      await object.upgrade(version)
    }
    await object.upgrade(2)
    await upTo(3)
    expect(await object.at(3, kept).add('two')).toBe(2)
    await upTo(4)
    expect(await object.at(4, again).all()).toEqual(['one', 'two'])
  })

  it('fails with a clear message if the transform uses the wrong kind of state or is missing', async () => {
    const wrong = upgradeBy(async ({ oldState }) => {
      await oldState.get('x')
    })
    await start([v1, wrong])
    await expect(object.upgrade()).rejects.toMatchObject({
      message: expect.stringContaining('the old class keeps its state in files: use oldDirectory') as string
    })
    await object.close()
    await rm(join(directory, 'state-1'), { recursive: true })
    class Managed extends Notes {
      constructor(ctx: ObjectContext) {
        super(ctx as never)
      }
    }
    await start([v1, defineUpgrade({ from: notes, to: defineClass(notes, Managed) })])
    await expect(object.upgrade()).rejects.toMatchObject({
      code: 'TransformFailed',
      message: expect.stringContaining('needs a transform') as string
    })
    expect(await object.at(1, notes).add('one')).toBe(1)
  })

  it('cannot have simulation objects with shadows', async () => {
    class FollowingCards extends FutureCards {
      $add() {
        return []
      }
      $addSlowly() {
        return []
      }
      $addAndFail() {
        return []
      }
    }
    const withShadows = defineUpgrade({
      from: notes,
      to: defineClass(cards, Cards, { state: 'directory' }),
      future: { model: 'shadowed', implementation: FollowingCards },
      transform: toCards
    })
    await start([v1, withShadows])
    await expect(object.introduce(2)).rejects.toMatchObject({
      code: 'BundleLoadFailed',
      message: expect.stringContaining('Use a direct one or an interceptor') as string
    })
  })
})

describe('a command that changes files', () => {
  it('runs at most once: after a kill in the middle, a repeat learns that the outcome is unknown', async () => {
    await start([v1])
    const session = await object.openSession()
    object.call(1, 'addSlowly', ['half'], { session }).catch(() => undefined)
    await reached.promise
    await object.crash()
    await expect(object.call(1, 'addSlowly', ['half'], { session })).rejects.toMatchObject({
      code: 'AnswerTooOld',
      detail: { executed: 'unknown' }
    })
    expect(await object.at(1, notes).all()).toEqual(['half'])
  })

  it('starts only when a power loss cannot erase that it has begun', async () => {
    await start([v1])
    const session = await object.openSession()
    const isSynced = watchWrites()
    const answer = object.call(1, 'addSlowly', ['half'], { session })
    await reached.promise
    expect(isSynced('s!')).toBe(true)
    pause.resolve()
    await answer
  })

  it('keeps its answer for a repeat', async () => {
    await start([v1])
    const session = await object.openSession()
    expect(await object.call(1, 'add', ['one'], { session })).toBe(1)
    expect(await object.call(1, 'add', ['one'], { session })).toBe(1)
    expect(await object.at(1, notes).all()).toEqual(['one'])
  })

  it('is notified when its time is over, and the next one waits until it has ended', async () => {
    await start([v1])
    const session = await object.openSession()
    await expect(object.call(1, 'addSlowly', ['late'], { remainingMs: 50, session })).rejects.toMatchObject({
      code: 'DeadlineExceeded',
      detail: { executed: 'unknown' }
    })
    const next = object.call(1, 'add', ['next'])
    expect(await object.at(1, notes).all()).toEqual(['late'])
    pause.resolve()
    expect(await next).toBe(2)
  })

  it('keeps its writes when it fails: a refusal is its answer, and after a bug the outcome is unknown', async () => {
    await start([v1])
    const failing = (how: string) => object.call(1, 'addAndFail', ['x', how])
    await expect(failing('failed')).rejects.toMatchObject({ code: 'Failed' })
    await expect(failing('disallowed')).rejects.toMatchObject({ detail: { executed: 'unknown' } })
    await expect(failing('mistake')).rejects.toMatchObject({ code: 'OutOfContract', detail: { executed: 'unknown' } })
    await expect(failing('full')).rejects.toMatchObject({ code: 'Upgrading', detail: { executed: 'unknown' } })
    expect(await object.at(1, notes).all()).toEqual(['x', 'x', 'x', 'x'])
  })
})

describe('an interceptor over directory state', () => {
  class Meanwhile implements ObjectOf<typeof notes> {
    constructor(private readonly ctx: SimulationContext<typeof notes>) {}
    async add(note: string) {
      if (note === 'before') throw new TypeError('before it called anybody')
      const count = await this.ctx.delegate.add(note)
      await this.ctx.state.put('count', count)
      if (note === 'after') throw new TypeError('after it called its delegate')
      return count
    }
    addSlowly(note: string) {
      return this.ctx.delegate.addSlowly(note)
    }
    addAndFail(note: string, how: 'failed' | 'disallowed' | 'mistake' | 'full') {
      return this.ctx.delegate.addAndFail(note, how)
    }
    all() {
      return this.ctx.delegate.all()
    }
    wrongState() {
      return this.ctx.delegate.wrongState()
    }
  }
  const intercepted = defineUpgrade({
    from: notes,
    to: defineClass(cards, Cards, { state: 'directory' }),
    future: { model: 'interceptor', implementation: FutureCards, instead: Meanwhile },
    transform: toCards
  })

  it('can have managed state of its own', async () => {
    await start([v1, intercepted])
    await object.introduce(2)
    expect(await object.at(1, notes).add('one')).toBe(1)
    expect(await object.at(2, cards).add('two')).toBe(2)
    await object.crash()
    expect(await object.at(1, notes).all()).toEqual(['one', 'two'])
  })

  it('that fails before it calls the object does not fail the call (P2)', async () => {
    await start([v1, intercepted])
    await object.introduce(2)
    expect(await object.at(1, notes).add('before')).toBe(1)
    expect(await object.at(1, notes).all()).toEqual(['before'])
  })

  it('that fails after it has called the object is withdrawn, and the call does not run again', async () => {
    await start([v1, intercepted])
    await object.introduce(2)
    await expect(object.at(1, notes).add('after')).rejects.toMatchObject({ detail: { executed: 'unknown' } })
    expect(await object.at(1, notes).all()).toEqual(['after'])
    await expect(object.at(2, cards).all()).rejects.toMatchObject({ code: 'NotYet' })
    expect(await object.at(1, notes).add('one')).toBe(2)
  })
})

// The compiler checks these types (`npm run check`).
it('the types give a class only the kind of state that it declares', () => {
  class Managed extends Notes {
    constructor(override readonly ctx: DirectoryContext & ObjectContext) {
      super(ctx)
    }
  }
  // @ts-expect-error -- without `state: 'directory'`, the class has no `ctx.directory`
  defineClass(notes, Notes)
  // @ts-expect-error -- with `state: 'directory'`, the class has no `ctx.state`
  defineClass(notes, Managed, { state: 'directory' })
})
