import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as v from 'valibot'
import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { defineClass, defineContract, defineUpgrade, query, type ObjectContext } from '../../src/index.js'
import { createTestObject, type TestObject, type TestObjectInit } from '../../src/testing/index.js'

const shop = defineContract('Shop', { limit: query(z.tuple([]), z.number()) })
class Shop {
  constructor(private readonly ctx: ObjectContext<{ LIMIT: number }>) {}
  limit(): number {
    return this.ctx.config.LIMIT
  }
}
const config = z.object({ LIMIT: z.coerce.number() })
const one = defineClass(shop, Shop, { config, exampleConfig: { LIMIT: '5' } })
const renamed = z.object({ MAX: z.coerce.number() }).transform(({ MAX }) => ({ LIMIT: MAX }))

async function start(init: Omit<TestObjectInit, 'directory'>): Promise<TestObject> {
  const directory = await mkdtemp(join(tmpdir(), 'instar-config-'))
  onTestFinished(() => rm(directory, { recursive: true }))
  const object = await createTestObject({ ...init, directory })
  onTestFinished(() => object.close())
  return object
}

it('gives each class of a twin the result of its own validator', async () => {
  const to = defineClass(defineContract('Shop', shop.methods), Shop, { config: renamed })
  const twin = defineUpgrade({ from: one, to, twin: { map: () => undefined, future: Shop, past: Shop } })
  const object = await start({ versions: [one, twin], config: { LIMIT: '1', MAX: '2' } })
  const limits = () => Promise.all([1, 2].map(version => object.at(version, shop).limit()))
  await object.introduce(2)
  expect(await limits()).toEqual([1, 2])
  await object.upgrade()
  expect(await limits()).toEqual([1, 2])
})

it('needs the values of the old class until a patch is committed', async () => {
  const object = await start({
    versions: [one, defineClass(shop, Shop, { config: renamed })],
    config: { LIMIT: '1', MAX: '2' }
  })
  await object.upgrade()
  expect(object.host.checkConfig({ MAX: '2' })).toBe('LIMIT is not set for Shop version 1')
  await object.commit()
  expect(object.host.checkConfig({ MAX: '2' })).toBeUndefined()
})

it('names missing and invalid values, but does not repeat a message that quotes them', async () => {
  const quoting = v.object({ LIMIT: v.number(), KEY: v.string() })
  await expect(
    start({ versions: [defineClass(shop, Shop, { config: quoting })], config: { LIMIT: 'sesame' } })
  ).rejects.toMatchObject({
    code: 'ConfigNeeded',
    message: 'LIMIT is not valid and KEY is not set for Shop version 1: use `instar service config --set <name>`.'
  })
})

it('names the command that gives a missing grant', async () => {
  const needsGrant = v.object({ 'grant.web./dev/dri': v.string(), LIMIT: v.optional(v.number(), 1) })
  await expect(start({ versions: [defineClass(shop, Shop, { config: needsGrant })], config: {} })).rejects.toThrow(
    'a grant that lets web read and write /dev/dri is missing for Shop version 1: use `instar service grant add web /dev/dri`.'
  )
})

it.each([
  ['renames a value', renamed, ['TYPO']],
  ['returns its input', z.custom<{ LIMIT: number }>(), []]
])('names the unread values if the validator %s', async (_title, validator, unread) => {
  const object = await start({ versions: [defineClass(shop, Shop, { config: validator })], config: { MAX: '1' } })
  expect(object.host.unreadConfig({ MAX: '1', TYPO: '2' })).toEqual(unread)
})

it('gives no values to a class without a validator', async () => {
  // @ts-expect-error -- the class expects a configuration
  const object = await start({ versions: [defineClass(shop, Shop)], config: { LIMIT: '1' } })
  await expect(object.at(1, shop).limit()).rejects.toThrow('add the option `config`')
})
