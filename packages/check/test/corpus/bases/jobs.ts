import { isDeepStrictEqual } from 'node:util'
import {
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  Failed,
  query,
  type ObjectContext,
  type SimulationContext
} from '@instar/simulator-runtime'
import { defineSpecification } from '@instar/check'
import * as z from 'zod'
import type { UpgradeUnderTest } from '../mistake.js'
import { entriesView } from './entries-view.js'

// A queue of jobs with random ids. A worker leases a job, and needs the receipt to finish it. Version 2 takes id and receipt as one object.

const lease = z.object({ id: z.string(), receipt: z.string() })
const page = z.object({ ids: z.array(z.string()), next: z.object({ after: z.string() }).nullable() })
export type Lease = z.infer<typeof lease>
type Page = z.infer<typeof page>

const shared = {
  add: command(z.tuple([]), z.string()),
  take: command(z.tuple([]), lease.nullable()),
  list: query(z.tuple([page.shape.next]), page)
}
const jobs = defineContract('Jobs', { ...shared, finish: command(z.tuple([z.string(), z.string()]), z.void()) })
const leases = defineContract('Leases', { ...shared, complete: command(z.tuple([lease]), z.void()) })

interface Job {
  readonly receipt?: string
  readonly takenMs?: number
}

/** The job queue implementation, shared by both versions. */
export class Jobs {
  protected readonly leaseMs: number = 600_000

  constructor(protected readonly ctx: ObjectContext) {}

  async add(): Promise<string> {
    const id = `job-${this.#token()}`
    await this.ctx.state.put(id, {})
    return id
  }

  async take(): Promise<Lease | null> {
    for await (const [id, { takenMs = 0 }] of this.ctx.state.iterator<string, Job>()) {
      if (this.ctx.now() < takenMs + this.leaseMs) continue
      const receipt = this.#token()
      await this.ctx.state.put(id, { receipt, takenMs: this.ctx.now() })
      return { id, receipt }
    }
    return null
  }

  async finish(id: string, receipt: string): Promise<void> {
    if ((await this.ctx.state.get<string, Job>(id))?.receipt !== receipt) throw new Failed('the receipt is not valid')
    await this.ctx.state.del(id)
  }

  complete({ id, receipt }: Lease): Promise<void> {
    return this.finish(id, receipt)
  }

  async list(cursor: Page['next']): Promise<Page> {
    const ids = await this.ctx.state.keys({ gt: cursor?.after ?? '', limit: 2 }).all()
    return { ids, next: ids[1] === undefined ? null : { after: ids[1] } }
  }

  #token(): string {
    return this.ctx.random().toString(36).slice(2, 8)
  }
}

export class FutureLeases {
  constructor(protected readonly ctx: SimulationContext<typeof jobs>) {}

  add(): Promise<string> {
    return this.ctx.delegate.add()
  }

  take(): Promise<Lease | null> {
    return this.ctx.delegate.take()
  }

  complete({ id, receipt }: Lease): Promise<void> {
    return this.ctx.delegate.finish(id, receipt)
  }

  list(cursor: Page['next']): Promise<Page> {
    return this.ctx.delegate.list(cursor)
  }
}

export class PastJobs {
  constructor(protected readonly ctx: SimulationContext<typeof leases>) {}

  add(): Promise<string> {
    return this.ctx.delegate.add()
  }

  take(): Promise<Lease | null> {
    return this.ctx.delegate.take()
  }

  finish(id: string, receipt: string): Promise<void> {
    return this.ctx.delegate.complete({ id, receipt })
  }

  list(cursor: Page['next']): Promise<Page> {
    return this.ctx.delegate.list(cursor)
  }
}

interface Parts {
  readonly transformJob: (job: Job) => Job
  readonly future: typeof FutureLeases
  readonly past: typeof PastJobs
}

export function createJobsUpgrade({
  transformJob = job => job,
  future = FutureLeases,
  past = PastJobs
}: Partial<Parts> = {}): UpgradeUnderTest {
  const upgrade = defineUpgrade({
    from: jobs,
    to: defineClass(leases, Jobs),
    future,
    past,
    transform: { entries: ({ key, value }, { newState }) => newState.put(key, transformJob(value as Job)) }
  })
  const same = (_: unknown, { after }: { readonly after: ReadonlyMap<string, Job> }) => after
  const specification = defineSpecification(upgrade, {
    views: { old: entriesView<Job>(), new: entriesView<Job>() },
    invariant: (old, next) => isDeepStrictEqual(old, next) || 'other jobs',
    map: old => old,
    shadows: { old: { add: same, take: same, finish: same }, new: { add: same, take: same, complete: same } },
    // Generate only `null` as the cursor for `list`, because valid cursors come from earlier results.
    arguments: { list: fc => fc.tuple(fc.constant(null)) }
  })
  return { versions: [defineClass(jobs, Jobs), upgrade], specifications: [specification] }
}

export function createJobsPatch(patch: typeof Jobs): UpgradeUnderTest {
  return {
    versions: [defineClass(jobs, Jobs), defineUpgrade({ from: jobs, to: defineClass(jobs, patch) })],
    specifications: []
  }
}

export const correctJobs = createJobsUpgrade()
export const correctJobsPatch = createJobsPatch(Jobs)
