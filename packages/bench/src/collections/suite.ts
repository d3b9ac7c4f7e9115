import { rm } from 'node:fs/promises'
import { createTemporaryFolder } from '@instar/cli/testing'
import { collection, command, defineClass, defineContract, query, type ObjectContext } from '@instar/simulator-runtime'
import { createTestObject } from '@instar/simulator-runtime/testing'
import * as z from 'zod'
import { measureSelectedCases } from '../measurement/cases.js'
import { compareWithBaselines } from '../measurement/measurement.js'
import type { BenchmarkSuite } from '../suite.js'

const entriesCount = 10_000
/** Each call reads or writes this many entries, so that the cost of the call does not hide theirs. */
const entriesPerCall = 100

const Issue = z.object({
  title: z.string().min(1),
  body: z.string(),
  status: z.enum(['open', 'closed']),
  createdAt: z.number(),
  author: z.object({ id: z.string(), name: z.string() }),
  labels: z.array(z.string())
})
const collections = {
  plain: collection(z.string(), Issue),
  defaults: collection(z.string(), Issue.extend({ isPinned: z.boolean().default(false) })),
  indexed: collection(z.string(), Issue, { indexes: { byStatus: ['status', 'createdAt'] } })
}
const subjects = [
  { name: 'sublevel', table: 'raw' },
  { name: 'collection', table: 'plain' },
  { name: 'collection with a default', table: 'defaults' },
  { name: 'collection with an index', table: 'indexed' }
] as const
type Table = (typeof subjects)[number]['table']

const args = z.tuple([z.enum(subjects.map(each => each.table)), z.int()])
const contract = defineContract('Issues', { get: query(args, z.void()), put: command(args, z.void()) })

class Issues {
  readonly #ctx: ObjectContext<unknown, typeof collections>

  constructor(ctx: ObjectContext<unknown, typeof collections>) {
    this.#ctx = ctx
  }

  async get(table: Table, first: number): Promise<void> {
    const issues = this.#open(table)
    for (let n = first; n < first + entriesPerCall; n++)
      if ((await issues.get(toKey(n))) === undefined) throw new Error(`the entry ${n} is missing`)
  }

  async put(table: Table, first: number): Promise<void> {
    const issues = this.#open(table)
    for (let n = first; n < first + entriesPerCall; n++) await issues.put(toKey(n), createIssue(n))
  }

  #open(table: Table): {
    get(key: string): Promise<unknown>
    put(key: string, issue: z.infer<typeof Issue>): Promise<void>
  } {
    return table === 'raw' ? this.#ctx.state.sublevel(table) : this.#ctx.collections[table]
  }
}

export const collectionsSuite: BenchmarkSuite = {
  name: 'collections',
  summary: 'reads and writes of a typed collection in one host, beside those of an untyped sublevel',
  async run(context) {
    const directory = createTemporaryFolder('instar-')
    // The sublevel belongs to a class without collections, so that it pays for none of their checks.
    const start = (name: string, options: object) =>
      createTestObject({
        directory: `${directory}/${name}`,
        versions: [defineClass(contract, Issues as never, options)]
      })
    const [untyped, typed] = [await start('untyped', {}), await start('typed', { collections })]
    try {
      const measureRate = async (method: 'get' | 'put', table: Table): Promise<number> => {
        const begunMs = performance.now()
        for (let first = 0; first < entriesCount; first += entriesPerCall)
          await (table === 'raw' ? untyped : typed).call(1, method, [table, first])
        return (1000 * entriesCount) / (performance.now() - begunMs)
      }
      const samples = await measureSelectedCases(context, {
        subjects,
        rounds: context.runs ?? (context.quick ? 3 : 25),
        warmUps: 3,
        measure: async ({ table }) => ({ put: await measureRate('put', table), get: await measureRate('get', table) })
      })
      const units = { get: '1/s', put: '1/s' }
      compareWithBaselines({ suite: 'collections', samples, units, baselines: ['sublevel'] }).forEach(context.report)
    } finally {
      await untyped.close()
      await typed.close()
      await rm(directory, { recursive: true })
    }
  }
}

function toKey(n: number): string {
  return `issue-${n % entriesCount}`
}

function createIssue(n: number): z.infer<typeof Issue> {
  return {
    title: `The issue number ${n}`,
    body: 'It fails on the second day of each month, and only if the report is empty.',
    status: n % 3 === 0 ? 'closed' : 'open',
    createdAt: performance.now(),
    author: { id: `user-${n % 100}`, name: 'Ada Lovelace' },
    labels: ['bug', 'reports']
  }
}
