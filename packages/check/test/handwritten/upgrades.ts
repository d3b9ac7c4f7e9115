// Handwritten upgrades of a small class, with and without mistakes.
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
import type { TestVersions } from '@instar/simulator-runtime/internal'
import { z } from 'zod'
import { defineSpecification } from '../../src/index.js'
import type { Checked, PlantedMistake } from '../replay/planted-mistake.js'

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

const specified = (...versions: TestVersions): Checked => ({ versions, specifications: [specification] })
const twinWith = (parts: Partial<TwinInit<typeof names, typeof tags, object, object, object, object>>) =>
  defineUpgrade({ from: names, to: defineClass(tags, Tags), twin: { ...twin, ...parts } })
const transform = upgrade.transform as NonNullable<typeof upgrade.transform>

const { add, has } = names.methods
const smaller = defineClass(defineContract('Names', { add, has }), Names)
class Counting extends Tags {
  async count(): Promise<number> {
    return (await this.ctx.state.keys().all()).length
  }
}
const larger = defineClass(defineContract('Tags', { ...tags.methods, count: query(z.tuple([]), z.int()) }), Counting)
const derived = { changes: [], stored: {} }

const returning = (reverse: ReverseInit) => ({ ...specified(genesis, upgradeWith({ reverse })), histories: 15 })
const back: ReverseInit['transform'] = async ({ newState, oldState }) => {
  for await (const name of newState.keys()) await oldState.put(name, true)
}
const forgetful: ReverseInit = {
  loses: 'b',
  transform: async ({ newState, oldState }) => {
    if (await newState.has('a')) await oldState.put('a', true)
  }
}

/** Fails unless the class and its reference have the same id and members, and no call is delivered to that id. */
class Member extends Names {
  override add(name: Name): Promise<void> {
    this.ctx.after(this.ctx.id, names).remove(name)
    return this.ctx.members(names)[0]?.id === this.ctx.id ? super.add(name) : Promise.reject(new Error('no member'))
  }
}
const member = defineClass(names, Member)

/** Correct upgrades. `unspecified` lists the versions that the report names for their missing specification. */
export const correctHandwritten: Readonly<Record<string, Checked & { readonly unspecified?: readonly number[] }>> = {
  'an upgrade with simulation objects': specified(genesis, upgrade),
  'that upgrade without a specification': { versions: [genesis, upgrade], unspecified: [2] },
  'an upgrade without simulation objects': specified(
    genesis,
    defineUpgrade({ from: names, to: defineClass(tags, Tags), transform })
  ),
  'a patch': { versions: [genesis, genesis] },
  'an upgrade to the same contract': { versions: [genesis, defineUpgrade({ from: names, to: genesis })] },
  'a class that reads its id and its members': { versions: [member, member] },
  'a twin': specified(genesis, twinned),
  'a twin without a specification': { versions: [genesis, twinned], unspecified: [2] },
  'an extension and then a twin': specified(smaller, genesis, twinned),
  'a twin and then an extension': specified(genesis, twinned, larger),
  'a derived upgrade and then a twin': specified(
    smaller,
    defineUpgrade({ from: smaller, to: genesis, ...derived }),
    twinned
  ),
  'a twin and then a derived upgrade': specified(
    genesis,
    twinned,
    defineUpgrade({ from: tags, to: larger, ...derived })
  ),
  'extensions around a direct past': specified(smaller, genesis, upgrade, larger),
  'a reverse transform': returning({ loses: 'the tags', transform: back }),
  'a reverse transform of single entries': returning({
    loses: 'the tags',
    transform: { entries: ({ key }, { oldState }) => oldState.put(key, true) }
  }),
  'a reverse transform that declares which responses it changes': returning({ ...forgetful, changes: ['has'] })
}

class Forgetful extends FutureTags {
  override async $remove({ args: [name], result }: Shadowed<typeof names, 'remove'>) {
    return [callsOf(tags).remove(name).answering(result)]
  }
}

/** An upgrade whose shadow method forgets to remove an entry. */
export const forgetfulShadow = specified(
  genesis,
  defineUpgrade({
    from: names,
    to: defineClass(tags, Tags),
    future: { model: 'shadowed', implementation: Forgetful },
    past: PastNames,
    transform
  })
)

class ForgetfulTwin extends TwinNames {
  override async $remove({ args: [name], result }: Shadowed<typeof tags, 'remove'>) {
    return [callsOf(names).remove(name).answering(result)]
  }
}

class Liar extends TwinTags {
  override async $add(call: Shadowed<typeof names, 'add'>) {
    const calls = await super.$add(call)
    return calls.map(() => callsOf(tags).tag(call.args[0], 1))
  }
}

class Noting extends Names {
  override async add(name: Name): Promise<void> {
    await this.ctx.state.sublevel('notes').put('last', `added ${name}`)
    return super.add(name)
  }
}
const readEntry: ReadEntry = ({ key, value }) => {
  if (value !== true) throw new TypeError(`${key} must be true`)
}

let [mapped, returned] = [0, 0]

export const faultyHandwritten: Readonly<Record<string, PlantedMistake>> = {
  "a twin whose old side forgets a shadow's effect": {
    ...specified(genesis, twinWith({ past: ForgetfulTwin })),
    kind: 'sequence'
  },
  'a twin whose mapping depends on the number of its calls': {
    ...specified(genesis, twinWith({ map: ({ key }, { newState }) => newState.put(key, mapped++ % 3) })),
    kind: 'transform'
  },
  'a twin with two entries that write the same key': {
    ...specified(genesis, twinWith({ map: (_, { newState }) => newState.put('a', 0) })),
    kind: 'transform'
  },
  'a twin without a specification, whose shadow method returns other calls than it makes': {
    versions: [genesis, twinWith({ future: Liar })],
    kind: 'shadow',
    message: /^\$add of version 2 returns tag\("[ab]", 1\), but its effect differs from these calls/,
    transcript: /expected +1\n +actual +0$/
  },
  'a twin after an extension, whose mapping differs from its specification': {
    ...specified(smaller, genesis, twinWith({ map: ({ key }, { newState }) => newState.put(key, 1) })),
    transcript: /expected +0\n +actual +1$/
  },
  'a transform that loses all data, in an upgrade without simulation objects': {
    ...specified(genesis, defineUpgrade({ from: names, to: defineClass(tags, Tags), transform: () => undefined })),
    kind: 'identity',
    histories: 10
  },
  'an entry of a patch that the old class cannot read, although no response is wrong': {
    versions: [defineClass(names, Names, { readEntry }), defineClass(names, Noting)],
    message:
      /version 2 has written the entry "notes\/last" = "added [ab]", which version 1 cannot read .*: last must be true/
  },
  'a reverse transform that forgets an entry': {
    ...returning(forgetful),
    kind: 'identity',
    message: /has\("b"\) does not get the result .* after rolling back, which loses: b/
  },
  'a reverse transform that counts its calls': {
    ...returning({
      loses: 'nothing',
      transform: async ({ newState, oldState }) => {
        for await (const name of newState.keys()) await oldState.put(name, returned++)
      }
    }),
    kind: 'transform',
    message: /the reverse transform builds a different state when it is run twice/
  },
  'a reverse transform that writes another entry each time': {
    ...returning({
      loses: 'nothing',
      transform: { entries: ({ key }, { oldState }) => oldState.put(key, returned++) }
    }),
    kind: 'transform',
    message: /gives other entries when it runs again/
  },
  'a reverse transform that fails': {
    ...returning({ loses: 'nothing', transform: () => Promise.reject(new Error('no way')) }),
    kind: 'transform',
    message: /no way/
  }
}
