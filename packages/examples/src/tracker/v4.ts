// Version 4 splits the `name` of a person into `given` and `family`. The upgrade is split-name.ts.
import { defineClass, defineContract, query } from '@instar/simulator-runtime'
import * as z from 'zod'
import { createCollections, createMethods, text, Tracker } from './tracker.ts'

export const Person = z.object({
  given: z.string().regex(/^\S+$/),
  family: z.string().regex(/^(\S+( \S+)*)?$/)
})
export const Issue = z.object({ summary: text, state: z.enum(['open', 'closed']), assignee: Person.nullable() })

export const contract = defineContract('Tracker', {
  ...createMethods(Person, Issue),
  search: query(z.tuple([text]), z.array(z.string()))
})

class TrackerV4 extends Tracker<z.infer<typeof Person>, z.infer<typeof Issue>> {
  protected readonly contract = contract

  search(word: string): Promise<string[]> {
    return this.findIds(issue => issue.summary.includes(word))
  }
}

export default defineClass(contract, TrackerV4, { collections: createCollections(Person, Issue) })
