// Services whose old clients erase the status `doing` when they write back an issue. They differ in how they pass records and ids.
import {
  change,
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  Failed,
  query,
  type ObjectContext
} from '@instar/simulator-runtime'
import { z } from 'zod'
import { defineCalls, type CheckUpgradeInit } from '../../src/index.js'

type Issue = Readonly<Record<string, unknown>>

/** The stored issues, by id. */
interface Issues {
  put(id: string, issue: Issue): Promise<void>
  get(id: string): Promise<Issue | undefined>
  iterator(): { all(): Promise<Array<[string, Issue]>> }
}

/** A method of a service: its kind, its validators and its code. */
interface Method {
  readonly declared: ReturnType<typeof command> | ReturnType<typeof query>
  readonly run: (issues: Issues, ...args: never[]) => unknown
}

const write = (input: z.ZodType[], run: Method['run'], output: z.ZodType = z.void()): Method => ({
  declared: command(z.tuple(input as []), output),
  run
})
const read = (input: z.ZodType[], output: z.ZodType, run: Method['run']): Method => ({
  declared: query(z.tuple(input as []), output),
  run
})

const [OldStatus, NewStatus] = [z.enum(['open', 'done']), z.enum(['open', 'doing', 'done'])]
const id = z.string().min(1)
const fields = { title: z.string(), body: z.string(), site: z.string(), labels: z.array(z.string()).max(3) }

/** @param listMethods returns the methods of a version. `Draft` has the fields of an issue, without its id */
function createService(
  listMethods: (Draft: z.ZodObject, status: z.ZodType) => Record<string, Method>,
  opening?: (service: Record<string, () => Promise<unknown>>) => Promise<unknown> | undefined
): Pick<CheckUpgradeInit, 'versions' | 'specifications'> {
  const createVersion = (status: z.ZodType) => {
    const methods = Object.entries(listMethods(z.strictObject({ ...fields, status }), status))
    class Service {
      constructor(readonly ctx: ObjectContext) {}
    }
    for (const [name, { run }] of methods)
      Object.defineProperty(Service.prototype, name, {
        value(this: Service, ...args: never[]) {
          return run(this.ctx.state.sublevel<string, Issue>('issues'), ...args)
        }
      })
    const declared = Object.fromEntries(methods.map(([name, each]) => [name, each.declared]))
    return defineClass(defineContract('Issues', declared), Service as never)
  }
  const [from, to] = [createVersion(OldStatus), createVersion(NewStatus)]
  const changes = [change(OldStatus, NewStatus, { up: each => each, down: each => (each === 'done' ? each : 'open') })]
  const stored = {
    issues: [z.looseObject({ status: OldStatus.optional() }), z.looseObject({ status: NewStatus.optional() })]
  } as const
  return {
    versions: [from, defineUpgrade({ from, to, changes, stored })],
    specifications: [opening && defineCalls(from.contract, { opening: opening as never })]
  }
}

const put = (issues: Issues, key: string, draft: Issue) => issues.put(key, draft)
const list = async (issues: Issues): Promise<Issue[]> =>
  (await issues.iterator().all()).map(([key, issue]) => ({ ...issue, id: key }))

async function get(issues: Issues, key: string): Promise<Issue> {
  const issue = await issues.get(key)
  if (issue === undefined) throw new Failed('no such issue')
  return issue
}

function assertToken(token: string): void {
  if (token !== 'secret-token') throw new Failed('log in first')
}

export const erasingServices = {
  'the result has an id that the argument lacks': createService(Draft => ({
    edit: write([id, Draft], put),
    read: read([id], Draft.extend({ id }), async (issues, key: string) => ({ ...(await get(issues, key)), id: key }))
  })),
  'the argument has an id that the result lacks': createService(Draft => ({
    edit: write([Draft.extend({ id })], (issues, { id: key, ...draft }: { id: string }) => put(issues, key, draft)),
    read: read([id], Draft.nullable(), async (issues, key: string) => (await issues.get(key)) ?? null)
  })),
  'a list shows only some fields': createService((Draft, status) => ({
    edit: write([id, Draft], put),
    list: read([], z.array(z.object({ id, title: z.string(), status })), list)
  })),
  'a list shows no ids': createService(Draft => ({
    edit: write([id, Draft], put),
    list: read([], z.array(Draft), async issues => (await issues.iterator().all()).map(([, issue]) => issue))
  })),
  'both records are nested': createService(Draft => ({
    edit: write([z.strictObject({ id, draft: Draft })], (issues, each: { id: string; draft: Issue }) =>
      put(issues, each.id, each.draft)
    ),
    page: read([], z.object({ items: z.array(Draft.extend({ id })) }), async issues => ({ items: await list(issues) }))
  })),
  'the argument is a list of records': createService(Draft => ({
    edit: write([z.array(Draft.extend({ id }))], async (issues, all: Array<{ id: string }>) => {
      for (const { id: key, ...draft } of all) await put(issues, key, draft)
    }),
    byId: read([], z.record(z.string(), Draft), async issues => Object.fromEntries(await issues.iterator().all()))
  })),
  'a field has another type in the result': createService(Draft => ({
    edit: write([id, Draft], put),
    read: read([id], Draft.extend({ site: z.object({ name: z.string() }) }), async (issues, key: string) => {
      const issue = await get(issues, key)
      return { ...issue, site: { name: issue['site'] } }
    })
  })),
  'the class creates the ids, and demands a token': createService(
    Draft => ({
      logIn: write([], () => 'secret-token', z.string()),
      create: write(
        [z.string(), Draft],
        async (issues, token: string, draft: Issue) => {
          assertToken(token)
          const key = `issue-${(await list(issues)).length}`
          await put(issues, key, draft)
          return key
        },
        id
      ),
      edit: write([z.string(), id, Draft], async (issues, token: string, key: string, draft: Issue) => {
        assertToken(token)
        await get(issues, key)
        await put(issues, key, draft)
      }),
      list: read([z.string()], z.array(Draft.extend({ id })), (issues, token: string) => {
        assertToken(token)
        return list(issues)
      })
    }),
    service => service['logIn']?.()
  )
}
