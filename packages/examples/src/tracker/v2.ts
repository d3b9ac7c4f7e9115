// Version 2 adds the method `search`. It only extends the contract, so you can release this file as it is, without upgrade code.
import { defineClass, defineContract, query } from '@instar/simulator-runtime'
import * as z from 'zod'
import { createCollections, createMethods, text, Tracker } from './tracker.ts'

export const Person = z.object({ name: z.string().regex(/^\S+( \S+)*$/) })
export const Issue = z.object({ title: text, state: z.enum(['open', 'closed']), assignee: Person.nullable() })

export const contract = defineContract('Tracker', {
  ...createMethods(Person, Issue),
  search: query(z.tuple([text]), z.array(z.string()))
})

class TrackerV2 extends Tracker<z.infer<typeof Person>, z.infer<typeof Issue>> {
  protected readonly contract = contract

  search(word: string): Promise<string[]> {
    return this.findIds(issue => issue.title.includes(word))
  }
}

export default defineClass(contract, TrackerV2, { collections: createCollections(Person, Issue) })
