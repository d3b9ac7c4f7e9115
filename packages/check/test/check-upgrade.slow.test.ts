import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { checkUpgrade, defineSpecification, describeReport } from '../src/index.js'
import {
  callsOf,
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  query,
  type ObjectContext,
  type ObjectOf,
  type ReadEntry,
  type ReverseInit,
  type Shadowed,
  type SimulationContext,
  type TwinInit
} from '@instar/simulator-runtime'
import { propertyRuns } from '../../../test/property-budget.js'

const key = z.enum(['a', 'b'])
type Name = z.infer<typeof key>
const names = defineContract('Names', {
  add: command(z.tuple([key]), z.void()),
  remove: command(z.tuple([key]), z.boolean()),
  has: query(z.tuple([key]), z.boolean())
})
const tags = defineContract('Tags', {
  tag: command(z.tuple([key, z.int().min(0).max(2)]), z.void()),
  remove: command(z.tuple([key]), z.boolean()),
  tagOf: query(z.tuple([key]), z.int().optional())
})

class Names implements ObjectOf<typeof names> {
  constructor(readonly ctx: ObjectContext) {}
  add(name: Name): Promise<void> {
    return this.ctx.state.put(name, true)
  }
  async remove(name: Name): Promise<boolean> {
    const was = await this.has(name)
    await this.ctx.state.del(name)
    return was
  }
  has(name: Name): Promise<boolean> {
    return this.ctx.state.has(name)
  }
}

class Tags implements ObjectOf<typeof tags> {
  constructor(readonly ctx: ObjectContext) {}
  tag(name: Name, number: number): Promise<void> {
    return this.ctx.state.put(name, number)
  }
  async remove(name: Name): Promise<boolean> {
    const was = await this.ctx.state.has(name)
    await this.ctx.state.del(name)
    return was
  }
  tagOf(name: Name): Promise<number | undefined> {
    return this.ctx.state.get<string, number>(name)
  }
}

class FutureTags implements ObjectOf<typeof tags> {
  constructor(readonly ctx: SimulationContext<typeof names>) {}
  async tag(name: Name, number: number): Promise<void> {
    await this.ctx.delegate.add(name)
    await this.ctx.state.put(name, number)
  }
  async remove(name: Name): Promise<boolean> {
    await this.ctx.state.del(name)
    return this.ctx.delegate.remove(name)
  }
  async tagOf(name: Name): Promise<number | undefined> {
    if (!(await this.ctx.delegate.has(name))) return undefined
    return (await this.ctx.state.get<string, number>(name)) ?? 0
  }
  async $add({ args: [name], before }: Shadowed<typeof names, 'add'>) {
    return (await before.has(name)) ? [] : [callsOf(tags).tag(name, 0)]
  }
  async $remove({ args: [name], result }: Shadowed<typeof names, 'remove'>) {
    await this.ctx.state.del(name)
    return [callsOf(tags).remove(name).answering(result)]
  }
}

class PastNames implements ObjectOf<typeof names> {
  constructor(readonly ctx: SimulationContext<typeof tags>) {}
  async add(name: Name): Promise<void> {
    if (!(await this.has(name))) await this.ctx.delegate.tag(name, 0)
  }
  remove(name: Name): Promise<boolean> {
    return this.ctx.delegate.remove(name)
  }
  async has(name: Name): Promise<boolean> {
    return (await this.ctx.delegate.tagOf(name)) !== undefined
  }
}

const genesis = defineClass(names, Names)
const upgradeWith = (more: { readonly reverse?: ReverseInit }) =>
  defineUpgrade({
    from: names,
    to: defineClass(tags, Tags),
    future: { model: 'shadowed', implementation: FutureTags },
    past: PastNames,
    transform: async ({ oldState, futureState, newState }) => {
      for await (const name of oldState.keys()) {
        await newState.put(name, (await futureState.get<string, number>(name)) ?? 0)
      }
    },
    ...more
  })
const upgrade = upgradeWith({})

class TwinTags extends Tags {
  async $add({ args: [name] }: Shadowed<typeof names, 'add'>) {
    if ((await this.tagOf(name)) !== undefined) return []
    await this.tag(name, 0)
    return [callsOf(tags).tag(name, 0)]
  }
  async $remove({ args: [name] }: Shadowed<typeof names, 'remove'>) {
    return [
      callsOf(tags)
        .remove(name)
        .answering(await this.remove(name))
    ]
  }
}

class TwinNames extends Names {
  async $tag({ args: [name] }: Shadowed<typeof tags, 'tag'>) {
    await this.add(name)
    return [callsOf(names).add(name)]
  }
  async $remove({ args: [name] }: Shadowed<typeof tags, 'remove'>) {
    return [
      callsOf(names)
        .remove(name)
        .answering(await this.remove(name))
    ]
  }
}

const twin = {
  map: ({ key }, { newState }) => newState.put(key, 0),
  future: TwinTags,
  past: TwinNames
} satisfies TwinInit<typeof names, typeof tags, object, object, object, object>
const twinned = defineUpgrade({ from: names, to: defineClass(tags, Tags), twin })

const specification = defineSpecification(upgrade, {
  views: {
    old: {
      read: async state => new Set(await state.keys().all()),
      write: async (set, state) => {
        for (const name of set) await state.put(name, true)
      }
    },
    new: {
      read: async state => new Map(await state.iterator<string, number>().all()),
      write: async (map, state) => {
        for (const [name, number] of map) await state.put(name, number)
      }
    }
  },
  invariant: (set, map) => [...set].sort().join() === [...map.keys()].sort().join() || 'other names',
  map: set => new Map([...set].map(name => [name, 0])),
  shadows: {
    old: {
      add: (map, { args: [name] }) => (map.has(name) ? map : new Map(map).set(name, 0)),
      remove: (map, { args: [name] }) => new Map([...map].filter(([each]) => each !== name))
    },
    new: {
      tag: (set, { args: [name] }) => new Set(set).add(name),
      remove: (set, { args: [name] }) => new Set([...set].filter(each => each !== name))
    }
  }
})

let mapped = 0
const budget = { histories: propertyRuns(10, 50) }

describe('the checker', () => {
  it('finds no flaw in a correct upgrade', async () => {
    const report = await checkUpgrade({
      versions: [genesis, upgrade],
      specifications: [specification],
      seed: 1,
      budget
    })
    expect(describeReport(report)).toContain(`No defect found in ${budget.histories} histories`)
    expect(report).toMatchObject({ passed: true, ...budget, unspecified: [] })
  })

  it.each([
    ['a patch', genesis],
    ['an upgrade to the same contract', defineUpgrade({ from: names, to: genesis })]
  ])('finds no flaw in %s that is correct, also when it rolls back', async (_what, patch) => {
    const report = await checkUpgrade({ versions: [genesis, patch], seed: 1, budget })
    expect(report.passed, describeReport(report)).toBe(true)
  })

  it('finds no flaw in a correct twin', async () => {
    const report = await checkUpgrade({
      versions: [genesis, twinned],
      specifications: [specification],
      seed: 1,
      budget
    })
    expect(describeReport(report)).toContain(`No defect found in ${budget.histories} histories`)
  })

  it.each([
    [
      "a twin whose old side forgets a shadow's effect",
      'sequence',
      defineUpgrade({
        from: names,
        to: defineClass(tags, Tags),
        twin: {
          ...twin,
          past: class extends TwinNames {
            override async $remove({ args: [name], result }: Shadowed<typeof tags, 'remove'>) {
              return [callsOf(names).remove(name).answering(result)]
            }
          }
        }
      })
    ],
    [
      'a twin whose mapping depends on the number of its calls',
      'transform',
      defineUpgrade({
        from: names,
        to: defineClass(tags, Tags),
        twin: { ...twin, map: ({ key }, { newState }) => newState.put(key, mapped++ % 3) }
      })
    ],
    [
      'a twin with two entries that write the same key',
      'transform',
      defineUpgrade({
        from: names,
        to: defineClass(tags, Tags),
        twin: { ...twin, map: (_, { newState }) => newState.put('a', 0) }
      })
    ]
  ] as const)('finds %s', async (_, kind, wrong) => {
    const { failure } = await checkUpgrade({ versions: [genesis, wrong], specifications: [specification], seed: 1 })
    expect(failure?.kind, failure?.transcript).toBe(kind)
  })

  it('shows the shortest call sequence for a shadow that forgets to remove an entry, and can replay it', async () => {
    class Forgetful extends FutureTags {
      override async $remove({ args: [name], result }: Shadowed<typeof names, 'remove'>) {
        return [callsOf(tags).remove(name).answering(result)]
      }
    }
    const wrong = defineUpgrade({
      from: names,
      to: defineClass(tags, Tags),
      future: { model: 'shadowed', implementation: Forgetful },
      past: PastNames,
      transform: upgrade.transform as NonNullable<typeof upgrade.transform>
    })
    const init = { versions: [genesis, wrong], specifications: [specification] } as const
    const { failure } = await checkUpgrade({ ...init, seed: 1 })
    expect(failure).toMatchObject({ kind: 'sequence', seed: 1 })
    expect(failure?.transcript).toMatchInlineSnapshot(`
        "2026-01-01 (times in UTC, the code runs in the time zone UTC)
        00:00:00   introduce 2
                     expected  v1 {}   v2 {}
                     real      v1 {}
        00:00:12   v2.tag("b", 1) = nothing   (the future simulation object of version 2)
                     expected  v1 {"b"}   v2 {"b" → 1}
                     real      v1 {"b"}   simulation object of v2 {"b" → 1}
        00:00:13   v1.remove("b") = true      (the object)
                     expected  v1 {}   v2 {}
                     real      v1 {}   simulation object of v2 {"b" → 1}
        00:00:14   v1.add("b") = nothing      (the object)
                     expected  v1 {"b"}   v2 {"b" → 0}
                     real      v1 {"b"}   simulation object of v2 {"b" → 1}
        00:00:14 → v2.tagOf("b") = 1          (the future simulation object of version 2)
                     expected  v1 {"b"}   v2 {"b" → 0}
                     real      v1 {"b"}   simulation object of v2 {"b" → 1}
        sequence: v2.tagOf("b") does not get the result of the class of version 2
          expected  0
          actual    1"
      `)
    const again = await checkUpgrade({ ...init, seed: failure?.seed ?? 0, path: failure?.path ?? '' })
    expect(again.failure?.transcript).toBe(failure?.transcript)
    expect(again.histories).toBe(1)
  })

  it('checks general rules without a specification', async () => {
    const report = await checkUpgrade({ versions: [genesis, upgrade], seed: 1, budget })
    expect(report).toMatchObject({ passed: true, unspecified: [2] })
  })

  it('can stop serving a version and start another one if an upgrade has no simulation objects', async () => {
    const transform = upgrade.transform as NonNullable<typeof upgrade.transform>
    const bare = defineUpgrade({ from: names, to: defineClass(tags, Tags), transform })
    const right = await checkUpgrade({ versions: [genesis, bare], specifications: [specification], seed: 1, budget })
    expect(right.passed, describeReport(right)).toBe(true)
    const lost = defineUpgrade({ from: names, to: defineClass(tags, Tags), transform: () => undefined })
    const wrong = await checkUpgrade({ versions: [genesis, lost], specifications: [specification], seed: 1, budget })
    expect(wrong.failure?.kind, describeReport(wrong)).toBe('identity')
  })

  it('checks a twin that has no specification against its own classes', async () => {
    const right = await checkUpgrade({ versions: [genesis, twinned], seed: 1, budget })
    expect(right.passed, describeReport(right)).toBe(true)
    class Liar extends TwinTags {
      override async $add(call: Shadowed<typeof names, 'add'>) {
        const calls = await super.$add(call)
        return calls.map(() => callsOf(tags).tag(call.args[0], 1))
      }
    }
    const wrong = defineUpgrade({ from: names, to: defineClass(tags, Tags), twin: { ...twin, future: Liar } })
    const { failure } = await checkUpgrade({ versions: [genesis, wrong], seed: 1 })
    expect(failure).toMatchObject({ kind: 'shadow', expected: '1', actual: '0' })
    expect(failure?.text).toMatch(
      /^\$add of version 2 returns tag\("[ab]", 1\), but its effect differs from these calls/
    )
  })
})

it('names an entry of a patch that the old class cannot read, even if no answer is wrong', async () => {
  class Noting extends Names {
    override async add(name: Name): Promise<void> {
      await this.ctx.state.sublevel('notes').put('last', `added ${name}`)
      return super.add(name)
    }
  }
  const readEntry: ReadEntry = ({ key, value }) => {
    if (value !== true) throw new TypeError(`${key} must be true`)
  }
  const versions = [defineClass(names, Names, { readEntry }), defineClass(names, Noting)] as const
  const { failure } = await checkUpgrade({ versions, seed: 1, budget: { histories: 100 } })
  expect(failure?.transcript).toMatch(
    /version 2 has written the entry "notes\/last" = "added [ab]", which version 1 cannot read .*: last must be true/
  )
})

describe('a chain with derived and other upgrades', () => {
  const { add, has } = names.methods
  const smaller = defineClass(defineContract('Names', { add, has }), Names)
  class Counting extends Tags {
    async count(): Promise<number> {
      return (await this.ctx.state.keys().all()).length
    }
  }
  const larger = defineClass(defineContract('Tags', { ...tags.methods, count: query(z.tuple([]), z.int()) }), Counting)
  const derived = { changes: [], stored: {} }
  const init = { specifications: [specification], seed: 1, budget: { histories: propertyRuns(6, 200) } }

  it.each([
    ['an extension and then a twin', [smaller, genesis, twinned]],
    ['a twin and then an extension', [genesis, twinned, larger]],
    [
      'a derived upgrade and then a twin',
      [smaller, defineUpgrade({ from: smaller, to: genesis, ...derived }), twinned]
    ],
    ['a twin and then a derived upgrade', [genesis, twinned, defineUpgrade({ from: tags, to: larger, ...derived })]],
    ['extensions around a direct past', [smaller, genesis, upgrade, larger]]
  ] as const)('passes with %s', async (_, versions) => {
    const report = await checkUpgrade({ ...init, versions })
    expect(report, describeReport(report)).toMatchObject({ passed: true, unspecified: [] })
  })

  it('still compares a twin with its specification', async () => {
    const map: typeof twin.map = ({ key }, { newState }) => newState.put(key, 1)
    const wrong = defineUpgrade({ from: names, to: defineClass(tags, Tags), twin: { ...twin, map } })
    const { failure } = await checkUpgrade({ ...init, budget: {}, versions: [smaller, genesis, wrong] })
    expect(failure).toMatchObject({ expected: '0', actual: '1' })
  })
})

describe('a reverse transform', () => {
  const returning = (reverse: ReverseInit) =>
    checkUpgrade({
      versions: [genesis, upgradeWith({ reverse })],
      specifications: [specification],
      seed: 1,
      budget: { histories: 15 }
    })
  const back: ReverseInit['transform'] = async ({ newState, oldState }) => {
    for await (const name of newState.keys()) await oldState.put(name, true)
  }
  const forgetful: ReverseInit = {
    loses: 'b',
    transform: async ({ newState, oldState }) => {
      if (await newState.has('a')) await oldState.put('a', true)
    }
  }
  let returned = 0

  it('restores the answers that the old version gave during the trial', async () => {
    const loses = 'the tags'
    expect(await returning({ loses, transform: back })).toMatchObject({ passed: true })
    const entries: ReverseInit['transform'] = { entries: ({ key }, { oldState }) => oldState.put(key, true) }
    expect(await returning({ loses, transform: entries })).toMatchObject({ passed: true })
  })

  it('may change the answers that it declares as changed', async () => {
    expect(await returning({ ...forgetful, changes: ['has'] })).toMatchObject({ passed: true })
  })

  const faulty: ReadonlyArray<[string, string, ReverseInit, RegExp]> = [
    [
      'forgets an entry',
      'identity',
      forgetful,
      /has\("b"\) does not get the result .* after rolling back, which loses: b/
    ],
    [
      'counts its calls',
      'transform',
      {
        loses: 'nothing',
        transform: async ({ newState, oldState }) => {
          for await (const name of newState.keys()) await oldState.put(name, returned++)
        }
      },
      /the reverse transform builds a different state when it is run twice/
    ],
    [
      'writes an entry otherwise each time',
      'transform',
      { loses: 'nothing', transform: { entries: ({ key }, { oldState }) => oldState.put(key, returned++) } },
      /gives other entries when it runs again/
    ],
    ['fails', 'transform', { loses: 'nothing', transform: () => Promise.reject(new Error('no way')) }, /no way/]
  ]
  it.each(faulty)('is reported if it %s (%s)', async (_, kind, reverse, says) => {
    const { failure } = await returning(reverse)
    expect(failure).toMatchObject({ kind })
    expect(failure?.text).toMatch(says)
  })
})

it('gives a class and its reference the same id and members, and delivers no call to that id', async () => {
  class Member extends Names {
    override add(name: Name): Promise<void> {
      this.ctx.after(this.ctx.id, names).remove(name)
      return this.ctx.members(names)[0]?.id === this.ctx.id ? super.add(name) : Promise.reject(new Error('no member'))
    }
  }
  const member = defineClass(names, Member)
  expect((await checkUpgrade({ versions: [member, member], seed: 1, budget })).passed).toBe(true)
})
