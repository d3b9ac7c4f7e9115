// An issue tracker whose peers share their issues. Accounts and comments stay at one peer.
//
// All four versions use this code, each with its own types of a person and an issue. In your own project, you would edit a copy instead.
import {
  collection,
  command,
  Failed,
  query,
  type Collection,
  type Contract,
  type Method,
  type ObjectContext
} from '@instar/simulator-runtime'
import * as z from 'zod'

export const text = z.string().min(1).max(200)
const id = z.string().regex(/^[a-z0-9-]{1,40}$/)
const token = z.uuid()

/** Returns the methods that every version has. */
export function createMethods<Person extends z.ZodType, Issue extends z.ZodType>(person: Person, issue: Issue) {
  return {
    logIn: command(z.tuple([person]), token),
    logOut: command(z.tuple([token]), z.void()),
    profile: query(z.tuple([token]), person),
    save: command(z.tuple([token, id, issue]), z.void()),
    get: query(z.tuple([id]), issue.nullable()),
    list: query(z.tuple([]), z.record(id, issue)),
    comment: command(z.tuple([token, id, text]), z.void()),
    comments: query(z.tuple([id]), z.array(z.object({ author: person, text }))),
    /** Stores an issue that another peer has saved. */
    receive: command(z.tuple([id, issue]), z.void()),
    /** Returns each reachable peer's copy of an issue. */
    copies: query(z.tuple([id]), z.array(issue.nullable()))
  }
}

/** Returns the collections that every version has. A comment's key is its issue and its number, so the comments of an issue are one range. */
export function createCollections<Person extends z.ZodType, Issue extends z.ZodType>(person: Person, issue: Issue) {
  return {
    sessions: collection(token, person),
    issues: collection(id, issue),
    comments: collection(z.tuple([id, z.int()]), z.object({ author: person, text }))
  }
}

/** The context of every version. A class that is not generic writes `ObjectContext<unknown, typeof collections>` instead. */
type TrackerContext<Person, Issue> = ObjectContext & {
  readonly collections: {
    readonly sessions: Collection<string, Person>
    readonly issues: Collection<string, Issue>
    readonly comments: Collection<[string, number], { author: Person; text: string }>
  }
}

/** The methods that peers call on each other. */
type PeerMethods = Readonly<Record<'receive', Method<'command'>> & Record<'get', Method<'query'>>>

/** The issue tracker that all versions extend. */
export abstract class Tracker<Person, Issue> {
  protected abstract readonly contract: Contract<'Tracker', PeerMethods>
  readonly #ctx: TrackerContext<Person, Issue>

  constructor(ctx: TrackerContext<Person, Issue>) {
    this.#ctx = ctx
  }

  async logIn(person: Person): Promise<string> {
    const token = this.#ctx.randomUUID()
    await this.#ctx.collections.sessions.put(token, person)
    return token
  }

  logOut(token: string): Promise<void> {
    return this.#ctx.collections.sessions.del(token)
  }

  async profile(token: string): Promise<Person> {
    const person = await this.#ctx.collections.sessions.get(token)
    if (person === undefined) throw new Failed('log in first')
    return person
  }

  async save(token: string, id: string, issue: Issue): Promise<void> {
    await this.profile(token)
    await this.#ctx.collections.issues.put(id, issue)
    for (const peer of this.#otherPeers()) this.#ctx.after(peer, this.contract).receive(id, issue)
  }

  async get(id: string): Promise<Issue | null> {
    return (await this.#ctx.collections.issues.get(id)) ?? null
  }

  async list(): Promise<Record<string, Issue>> {
    return Object.fromEntries(await this.#ctx.collections.issues.iterator().all())
  }

  async comment(token: string, id: string, text: string): Promise<void> {
    const author = await this.profile(token)
    if (!(await this.#ctx.collections.issues.has(id))) throw new Failed(`there is no issue ${id}`)
    const { comments } = this.#ctx.collections
    const [[, last] = [id, 0]] = await comments.keys({ prefix: [id], reverse: true, limit: 1 }).all()
    await comments.put([id, last + 1], { author, text })
  }

  comments(id: string): Promise<Array<{ author: Person; text: string }>> {
    return this.#ctx.collections.comments.values({ prefix: [id] }).all()
  }

  async receive(id: string, issue: Issue): Promise<void> {
    if (!this.#otherPeers().includes(this.#ctx.caller)) throw new Failed('only other peers send issues')
    await this.#ctx.collections.issues.put(id, issue)
  }

  async copies(id: string): Promise<Array<Issue | null>> {
    const asked = this.#otherPeers().map(peer => this.#ctx.peer(peer, this.contract).get(id) as Promise<Issue | null>)
    const results = await Promise.allSettled([this.get(id), ...asked])
    return results.flatMap(each => (each.status === 'fulfilled' ? [each.value] : []))
  }

  /** Returns the ids of the issues for which `test` returns true. */
  protected async findIds(test: (issue: Issue) => boolean): Promise<string[]> {
    return Object.entries(await this.list()).flatMap(([id, issue]) => (test(issue) ? id : []))
  }

  #otherPeers(): string[] {
    return this.#ctx.members(this.contract).flatMap(({ id }) => (id === this.#ctx.id ? [] : id))
  }
}
