// The planner with the types of real contracts. `zod/mini` has no JSON Schemas, so only the types show these changes.
import { summarizeContract } from '@instar/bundler/contracts'
import { extensionDescriptionLengthMax } from '@instar/core'
import { computeReleaseAncestry, draftUpgrade, hashContract, type BuiltClass } from '@instar/planner'
import { command, defineContract } from '@instar/simulator-runtime'
import { expect, it } from 'vitest'
import * as z from 'zod/mini'
import {
  classModule,
  containing,
  createPlannerContext,
  firstVersion,
  programModule,
  programRelease,
  releaseSettings,
  upgradeModule
} from '../../packages/planner/test/builders.js'

const taking = (fields: z.core.$ZodShape) =>
  summarizeContract(defineContract('Shop', { put: command(z.tuple([z.object(fields)]), z.void()) }))
const [name, label] = [z.string(), z.optional(z.string())]
const [old, larger, renamed] = [taking({ name }), taking({ name, label }), taking({ title: name })]
const classWith = (contract: typeof old) => classModule('new', { contract })

async function draft(module: BuiltClass, running = old, version = firstVersion) {
  const { log, status } = createPlannerContext([version])
  const published = { at: () => Promise.resolve(classWith(running)) }
  const place = computeReleaseAncestry(log, { stable: 1 })
  const { descriptor, hints } = await draftUpgrade({
    ...releaseSettings,
    log,
    status,
    published,
    place,
    modules: [module]
  })
  return { ...descriptor.classes[0], hints }
}

it('drafts a class with an added field as an extension, and keeps the types out of the hash', async () => {
  expect(await draft(classWith(larger))).toMatchObject({
    compatible: false,
    adds: 'the field put(0).label',
    back: 'exact',
    contract: hashContract(old)
  })
})

it('refuses another difference with its path and a stub', async () => {
  await expect(draft(classWith(renamed))).rejects.toThrow(/put\(0\).*change\(.*instar upgrade draft new.ts/s)
})

it('takes a validator that cannot be inspected in a patch, but not in an extension', async () => {
  const foreign = { '~standard': { version: 1, vendor: 'other', validate: (value: unknown) => ({ value }) } } as const
  const get = command(z.tuple([]), foreign)
  const [before, after] = [
    summarizeContract(defineContract('Shop', { get })),
    summarizeContract(defineContract('Shop', { get, more: get }))
  ]
  expect(await draft(classWith(before), before)).toMatchObject({
    compatible: true,
    hints: [containing('cannot compare the validators of get()')]
  })
  await expect(draft(classWith(after), before)).rejects.toThrow('inspect')
})

it('counts the additions that do not fit into the descriptor', async () => {
  const many = Object.fromEntries(Array.from({ length: 99 }, (_, i) => [`label${i}`, label]))
  const { adds = '' } = await draft(classWith(taking({ name, ...many })))
  expect(adds).toMatch(/^the field .*, \d+ more additions$/)
  expect(adds.length).toBeLessThanOrEqual(extensionDescriptionLengthMax)
})

it('does not repeat the transform of an upgrade that is released again', async () => {
  const module = upgradeModule('a', 'b', { oldContract: old, contract: renamed })
  expect([await draft(module), await draft(module, renamed)]).toMatchObject([
    { transform: 'whole' },
    { transform: 'none' }
  ])
})

it("rolls a program's extension back to its snapshot", async () => {
  const module = { ...programModule(), ...classModule('new', { contract: larger, state: 'directory' }) }
  expect(await draft(module, old, programRelease)).toMatchObject({ adds: 'the field put(0).label', back: 'copy' })
})
