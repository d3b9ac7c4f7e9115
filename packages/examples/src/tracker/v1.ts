// Version 1 of the issue tracker.
import { defineClass, defineContract } from '@instar/simulator-runtime'
import * as z from 'zod'
import { createCollections, createMethods, text, Tracker } from './tracker.ts'

export const Person = z.object({ name: z.string().regex(/^\S+( \S+)*$/) })
export const Issue = z.object({ title: text, state: z.enum(['open', 'closed']), assignee: Person.nullable() })

export const contract = defineContract('Tracker', createMethods(Person, Issue))

class TrackerV1 extends Tracker<z.infer<typeof Person>, z.infer<typeof Issue>> {
  protected readonly contract = contract
}

export default defineClass(contract, TrackerV1, { collections: createCollections(Person, Issue) })
