// Version 3 renames an issue's `title` to `summary`. The upgrade is rename-title.ts.
import { defineClass, defineContract, query } from '@instar/simulator-runtime'
import * as z from 'zod'
import { createCollections, createMethods, text, Tracker } from './tracker.ts'

export const Person = z.object({ name: z.string().regex(/^\S+( \S+)*$/) })
export const Issue = z.object({ summary: text, state: z.enum(['open', 'closed']), assignee: Person.nullable() })

export const contract = defineContract('Tracker', {
  ...createMethods(Person, Issue),
  search: query(z.tuple([text]), z.array(z.string()))
})

class TrackerV3 extends Tracker<z.infer<typeof Person>, z.infer<typeof Issue>> {
  protected readonly contract = contract

  search(word: string): Promise<string[]> {
    return this.findIds(issue => issue.summary.includes(word))
  }
}

export default defineClass(contract, TrackerV3, { collections: createCollections(Person, Issue) })
