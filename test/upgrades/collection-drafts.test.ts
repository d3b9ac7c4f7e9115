// The planner with the types of real collections.
import { describeUnconvertedCollections, summarizeCollections } from '@instar/bundler/collections'
import { omitUndefined } from '@instar/formats'
import { draftPromotion, draftRelease, draftRevert, findRevertTarget, type BuiltClass } from '@instar/planner'
import { change, collection, defineUpgrade, type Change } from '@instar/simulator-runtime'
import { describe, expect, it } from 'vitest'
import * as z from 'zod'
import {
  beta,
  classModule,
  createPlannerContext,
  listUpgrades,
  peerAt,
  releaseSettings,
  upgradeModule,
  type StatusOptions,
  type VersionSpec
} from '../../packages/planner/test/builders.js'
import { defineStore } from '../../packages/simulator-runtime/test/fixtures/collections.js'

const tasksOf = (fields: z.ZodRawShape, indexes = {}, others = {}) =>
  summarizeCollections({ tasks: collection(z.string(), z.strictObject(fields), { indexes }), ...others })!
const [title, due] = [z.string(), z.string().optional()]
const plain = tasksOf({ title })
const indexed = tasksOf({ title }, { byTitle: ['title'] })
const tags = collection(z.string(), z.int())
const larger = tasksOf({ title, due }, {}, { tags })
const renamed = tasksOf({ summary: title })
type Collections = typeof plain | undefined

/** Returns the context of a network whose versions have these collections. */
function publish(versions: Array<[Collections, VersionSpec?]>, situation?: StatusOptions) {
  const specs = versions.map(([each, spec]) => ({ ...spec, ...omitUndefined({ collections: each?.hash }) }))
  const context = createPlannerContext(specs, situation)
  const at = async (name: string, version: number): Promise<BuiltClass> => {
    const found = await context.published.at(name, version)
    return { ...found, facts: { ...found.facts, ...omitUndefined({ collections: versions[version - 1]![0] }) } }
  }
  return { ...context, published: { at } }
}

const release = (module: BuiltClass, context: ReturnType<typeof publish>, choices = {}) =>
  draftRelease([{ entry: module.source, readModule: async () => module }], { ...releaseSettings, ...choices }, context)
const classWith = (collections: Collections) => classModule('new', omitUndefined({ collections }))
const derived = (oldCollections: Collections, collections: Collections, to = 'a') =>
  upgradeModule('a', to, { transform: 'entries', stored: [], ...omitUndefined({ oldCollections, collections }) })

describe('a release that keeps the state', () => {
  it.each([
    ['adopts a sublevel', undefined, plain],
    ['adds an index', plain, indexed],
    ['adds a field and a collection', plain, larger]
  ])('is a patch for Instar 0.6.0 if it %s', async (_, before, after) => {
    const { descriptor } = await release(classWith(after), publish([[before]]))
    expect(descriptor).toMatchObject({ runtime: '>=0.6.0', classes: [{ compatible: true, collections: after.hash }] })
  })

  it('has another hash for each normalisation, so that peers check all entries', () => {
    const hashes = [title, title.trim(), title.toLowerCase(), z.string().trim()].map(
      each => tasksOf({ title: each }).hash
    )
    expect(hashes.map(each => hashes.indexOf(each))).toEqual([0, 1, 2, 1])
  })

  it('is refused with the path, a stub and the next command', async () => {
    await expect(release(classWith(renamed), publish([[plain]]))).rejects.toThrowErrorMatchingInlineSnapshot(`
      [InstarError: new.ts converts no data, but its collections differ from version 1.

        collections.tasks.title is gone
        collections.tasks.summary is new and required
          // Old and New are the validators of collections.tasks
          change(Old, New, { renamed: { title: 'summary' } })

      To write the upgrade that converts them, run instar upgrade draft new.ts.]
    `)
  })

  it.each([
    ['a class without collections', classWith(undefined), 'collections.tasks is gone'],
    ['a subclass that forgets the option', classWith(undefined), 'pass the option `collections` to its defineClass'],
    [
      'a class that adds a computed default',
      classWith(tasksOf({ title, due, at: z.number().default(() => Date.now()) }, {}, { tags })),
      'collections.tasks has a new field at, whose default is a time or a random value'
    ],
    ['a class that undoes an addition', classWith(plain), 'collections.tasks.due is gone'],
    [
      'an upgrade without a transform',
      upgradeModule('a', 'b', { transform: 'none', collections: plain }),
      'tags is gone'
    ]
  ])('is refused as %s', async (_, module, text) => {
    await expect(release(module, publish([[larger]]))).rejects.toThrow(text)
  })
})

describe('after a patch that has added to the collections', () => {
  const afterPatch = (first: Collections = plain) => publish([[first], [larger]], { peers: [peerAt(2)] })

  it.each([
    ['undoes the additions', classWith(plain)],
    ['makes other additions instead', classWith(tasksOf({ title, rank: z.int().optional() }))],
    ['converts the collections of the base', derived(plain, renamed)]
  ])('a repair that %s upgrades from both versions', async (_, module) => {
    const draft = await release(module, afterPatch(), { supersedes: 2 })
    expect(listUpgrades(draft).map(each => each[0])).toEqual(['2', '1'])
  })

  it('a repair must still keep what the base has', async () => {
    await expect(release(classWith(undefined), afterPatch(), { supersedes: 2 })).rejects.toThrow(
      'its collections differ from version 1'
    )
  })

  it('a revert has the hash of the old collections', async () => {
    const context = afterPatch()
    expect(await draftRevert(findRevertTarget(context, undefined), releaseSettings, context)).toMatchObject({
      draft: { descriptor: { classes: [{ collections: plain.hash }, { from: 1, collections: plain.hash }] } }
    })
  })

  it('a promotion has the hash of the new collections', async () => {
    const context = publish([[plain], [larger, beta(1)]])
    const { descriptor } = await draftPromotion(2, { ...releaseSettings, channel: ['stable'] }, context)
    expect(new Set(descriptor.classes.map(each => each.collections))).toEqual(new Set([larger.hash]))
  })
})

describe('an upgrade that converts the state', () => {
  it.each([
    ['a bare contract', derived(undefined, renamed, 'b'), plain, 'the collection tasks is missing'],
    ['older sources', derived(plain, renamed), tasksOf({ title, due }), 'collections.tasks.due is gone'],
    ['edited sources', derived(larger, renamed), plain, 'collections.tags is new'],
    [
      'a bare contract in a twin',
      upgradeModule('a', 'b', { transform: 'mapping' }),
      plain,
      'the collection tasks is missing'
    ]
  ])('is refused if it starts from %s', async (_, module, published, text) => {
    await expect(release(module, publish([[published]]))).rejects.toThrow(
      `does not start from the collections of version 1: in its \`from\`, ${text}.`
    )
  })

  it.each([
    ['lacks only an index', derived(plain, renamed)],
    ['has a hand-written transform without types', upgradeModule('a', 'a')]
  ])('is a migration if its `from` %s', async (_, module) => {
    const { descriptor } = await release(module, publish([[indexed]]))
    expect(descriptor.classes).toMatchObject([{ compatible: true, transform: module.facts.transform }])
  })

  it.each([
    ['default', title.default('a'), title.default('b'), 'title has another default ("b", was "a")'],
    ['option', z.iso.datetime(), z.iso.datetime({ precision: 3 }), 'title has a new option (precision 3)']
  ])('needs a change for another %s', async (_, before, after, text) => {
    const [Old, New] = [z.strictObject({ title: before }), z.strictObject({ title: after })]
    const [from, to] = [Old, New].map(Task => defineStore({ tasks: collection(z.string(), Task) }))
    const [old, next] = [tasksOf(Old.shape), tasksOf(New.shape)]
    const releaseWith = (changes: Change[]) => {
      const lines = describeUnconvertedCollections(defineUpgrade({ from: from!, to: to!, changes }))
      const module = derived(old, next)
      const facts = { ...module.facts, ...(lines.length > 0 && { unconverted: lines }) }
      return release({ ...module, facts }, publish([[old]]))
    }
    await expect(releaseWith([])).rejects.toThrow(text)
    const { descriptor } = await releaseWith([change(Old, New, {})])
    expect(descriptor.classes).toMatchObject([{ transform: 'entries' }])
  })

  it('is a patch once the published collections have its new types', async () => {
    const context = publish([[plain], [renamed, { transform: 'entries' }]])
    const { descriptor } = await release(derived(plain, renamed), context)
    expect(descriptor.classes).toMatchObject([{ compatible: true, transform: 'none' }])
  })
})
