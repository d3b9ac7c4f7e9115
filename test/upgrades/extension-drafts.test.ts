// The planner with the types of real contracts.
import { summarizeContract } from '@instar/bundler/contracts'
import { extensionDescriptionLengthMax } from '@instar/formats'
import { computeReleaseAncestry, draftUpgrade, hashContract, type BuiltClass } from '@instar/planner'
import { command, defineContract } from '@instar/simulator-runtime'
import { describe, expect, it } from 'vitest'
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

async function draft(
  module: BuiltClass,
  running = old,
  version = firstVersion,
  more: Partial<Parameters<typeof draftUpgrade>[0]> = {}
) {
  const { log, status } = createPlannerContext([version])
  const published = { at: () => Promise.resolve(classModule('old', { contract: running })) }
  const place = computeReleaseAncestry(log, { stable: 1 })
  const { descriptor, hints } = await draftUpgrade({
    ...releaseSettings,
    log,
    status,
    published,
    place,
    modules: [module],
    ...more
  })
  return { ...descriptor.classes[0], hints, notes: descriptor.notes }
}

it('drafts a class with an added field as an extension', async () => {
  expect(await draft(classWith(larger))).toMatchObject({
    compatible: false,
    adds: 'the field put(0).label',
    back: 'exact',
    contract: hashContract(larger)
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

describe('a narrowing', () => {
  const [url, httpUrl] = [taking({ link: z.url() }), taking({ link: z.httpUrl() })]
  const shorter = taking({ name: name.check(z.maxLength(5)) })
  const narrows = ['put']

  it('is refused with the option that declares it, also if another method is declared', async () => {
    const refusal = /put\(0\)\.link has a new option \(protocol.*add --narrows put$/s
    await expect(draft(classWith(httpUrl), url)).rejects.toThrow(refusal)
    await expect(draft(classWith(httpUrl), url, firstVersion, { narrows: ['get'] })).rejects.toThrow(refusal)
    await expect(draft(classWith(shorter))).rejects.toThrow(/lower maximum.*upgrade draft.*add --narrows put$/s)
  })

  it('is a patch if the fingerprint stays the same, and is recorded for signers', async () => {
    expect(await draft(classWith(httpUrl), url, firstVersion, { narrows, notes: 'A fix.' })).toMatchObject({
      compatible: true,
      notes: 'A fix.\n\nNarrows: put',
      hints: [containing('Unlike version 1, put(0).link has a new option')]
    })
  })

  it('is a contract of its own if the fingerprint changes, so that peers serve the clients of both', async () => {
    expect(await draft(classWith(shorter), old, firstVersion, { narrows })).toMatchObject({
      compatible: false,
      adds: 'other limits of put(0).name',
      past: 'direct',
      future: 'direct',
      notes: 'Narrows: put'
    })
  })

  it('cannot excuse a new required field', async () => {
    const required = classWith(taking({ name, meta: z.unknown() }))
    await expect(draft(required, old, firstVersion, { narrows })).rejects.toThrow(
      /meta is new and required.*new\.ts\.$/s
    )
  })

  it('leaves no trace if it is declared needlessly, or if published code returns', async () => {
    const drafts = [
      await draft(classWith(url), url, firstVersion, { narrows }),
      await draft(classWith(httpUrl), url, firstVersion, { narrows: 'any' })
    ]
    expect(drafts).toMatchObject(drafts.map(() => ({ compatible: true, notes: '', hints: [] })))
  })

  it('is also refused in the `from` contract of an upgrade', async () => {
    const module = upgradeModule('a', 'b', { oldContract: httpUrl, contract: renamed })
    await expect(draft(module, url)).rejects.toThrow('add --narrows put')
  })

  it('stops the release if the samples give no verdict, unless the author skips the check', async () => {
    const compareValidators = () =>
      Promise.resolve({ kind: 'undecided', cause: 'it was killed', remedy: 'Try again.' } as const)
    await expect(draft(classWith(url), url, firstVersion, { compareValidators })).rejects.toThrow(
      /has no verdict, because it was killed\. Try again\. .* --no-check/
    )
    expect(await draft(classWith(url), url, firstVersion, { compareValidators, isUnchecked: true })).toMatchObject({
      hints: [containing('not compared with sample values, because it was killed')]
    })
  })

  it('stops nothing if the samples do not apply', async () => {
    const compareValidators = () => Promise.resolve({ kind: 'inapplicable', cause: 'the old version fails' } as const)
    expect(await draft(classWith(url), url, firstVersion, { compareValidators })).toMatchObject({
      hints: [containing('not compared with sample values, because the old version fails')]
    })
  })

  it('is not needed for arguments that accept more, which stay a patch', async () => {
    expect(await draft(classWith(url), httpUrl)).toMatchObject({
      compatible: true,
      hints: [containing('Peers refuse such values until they have upgraded')]
    })
  })
})
