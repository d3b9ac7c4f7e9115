import { collection, Failed, timerCaller, type Collection } from '@instar/simulator-runtime'
import * as z from 'zod'
import { accountCollections, Accounts, type AccountsContext } from './accounts.ts'
import type { BoardContract, Edit, TaskRow } from './contract.ts'

/** Returns the collections of one version. `edits` has the latest edit of each task, by the task's id. */
export function createCollections<Task>(edit: z.ZodType<Edit<Task>, Edit<Task>>) {
  return { ...accountCollections, edits: collection(z.string(), edit) }
}

type BoardContext<Task> = AccountsContext & { readonly collections: { readonly edits: Collection<string, Edit<Task>> } }

/** A list of tasks. Each peer has a complete copy, and sends its edits to the other peers. */
export abstract class Board<Task> extends Accounts<BoardContext<Task>> {
  protected abstract readonly contract: BoardContract<Task>

  /** Returns all data of the page. A visitor without a login gets no tasks. */
  async view(): Promise<{ user: string | null; rows: Array<TaskRow<Task>> }> {
    const user = await this.findUser()
    const edits = user === null ? [] : await this.ctx.collections.edits.values().all()
    return { user, rows: edits.flatMap(({ id, task, editor }) => (task === null ? [] : { id, task, editor })) }
  }

  async add(task: Task): Promise<string> {
    // The id begins with the time. A collection is sorted by key, so the oldest task comes first.
    const id = `${this.ctx.now()}-${this.ctx.randomUUID()}`
    await this.update(id, task)
    return id
  }

  async update(id: string, task: Task | null): Promise<void> {
    const editor = await this.findUser()
    if (editor === null) throw new Failed('Log in first.')
    // An edit must be later than the edit that it replaces, even if this peer's clock is behind.
    const previous = await this.ctx.collections.edits.get(id)
    const timeMs = Math.max(this.ctx.now(), (previous?.timeMs ?? 0) + 1)
    const edit = { id, task, editor, timeMs, peer: this.ctx.id }
    await this.ctx.collections.edits.put(id, edit)
    for (const peer of this.#otherPeers()) this.ctx.after(peer, this.contract).merge([edit])
  }

  remove(id: string): Promise<void> {
    return this.update(id, null)
  }

  /** Keeps the latest edit of each task. So all peers reach the same list, in whatever order the edits arrive. */
  async merge(edits: Array<Edit<Task>>): Promise<void> {
    this.#assertPeer()
    for (const edit of edits) {
      const stored = await this.ctx.collections.edits.get(edit.id)
      if (stored === undefined || isLater(edit, stored)) await this.ctx.collections.edits.put(edit.id, edit)
    }
  }

  /**
   * Returns all edits, so that a new member can catch up. This method is a command rather than a query, so that it waits for a running
   * `update`. That `update` might not send its edit to the new member.
   */
  dump(): Promise<Array<Edit<Task>>> {
    this.#assertPeer()
    return this.ctx.collections.edits.values().all()
  }

  /** Fetches the edits of all other peers. Instar runs this flow when the members change, and retries it after an error. */
  async catchUp(): Promise<void> {
    this.#assertPeer()
    const { ctx, contract } = this
    const copyFrom = async (peer: string) => ctx.self(contract).merge(await ctx.peer(peer, contract).dump())
    const results = await Promise.allSettled(this.#otherPeers().map(copyFrom))
    if (results.some(({ status }) => status === 'rejected')) throw new Failed('A peer has not sent its tasks yet.')
  }

  /** Refuses callers that are not peers. The check is needed because a browser can call every method of the contract. */
  #assertPeer(): void {
    const allowed = [timerCaller, this.ctx.id, ...this.#otherPeers()]
    if (!allowed.includes(this.ctx.caller)) throw new Failed('Only peers may call this method.')
  }

  #otherPeers(): string[] {
    return this.ctx.members(this.contract).flatMap(({ id }) => (id === this.ctx.id ? [] : id))
  }
}

function isLater(a: Edit<unknown>, b: Edit<unknown>): boolean {
  return a.timeMs === b.timeMs ? a.peer > b.peer : a.timeMs > b.timeMs
}
