import { summarizeCollections } from '@instar/bundler/collections'
import type { BuiltClass } from '@instar/planner'
import { collection } from '@instar/simulator-runtime'
import { expect, it } from 'vitest'
import * as z from 'zod'
import { DevNetwork } from '../src/dev/dev-network.js'

function classWith(fields: z.ZodRawShape): BuiltClass {
  const collections = summarizeCollections({ tasks: collection(z.string(), z.object(fields)) })
  return {
    facts: { newClass: 'Tasks', contract: { name: 'Tasks', methods: [] }, collections }
  } as unknown as BuiltClass
}

it('keeps the state if a collection grows, and offers a fresh start if its entries no longer fit', () => {
  const title = z.string()
  const network = new DevNetwork([classWith({ title })], {} as never)
  const save = (fields: z.ZodRawShape) => network.describeIncompatibility({ classes: [classWith(fields)], upgrade: [] })
  expect(save({ title, due: z.date().optional() })).toBeUndefined()
  expect(save({ summary: title })).toBe('The collections of Tasks have changed: collections.tasks.title is gone')
})
