// The service. A class consists of a contract and the code that implements it.
//
// Edit this file in place, and run `instar release src/app.ts`. A fix, a new method, a new optional field or a new index needs no upgrade
// code. For any other change of a type, `instar upgrade draft src/app.ts` writes the upgrade.
import { collection, command, defineClass, defineContract, query, type ObjectContext } from '@instar/simulator-runtime'
import * as z from 'zod'

/** Export each type that callers send or that the class stores, so that an upgrade can name it. */
export const Task = z.object({ title: z.string().min(1), done: z.boolean() })
type Task = z.infer<typeof Task>

/** The contract: all methods with their arguments and results. Instar validates every call, so make the types strict. */
export const contract = defineContract('tasks', {
  save: command(z.tuple([z.int(), Task]), z.void()),
  list: query(z.tuple([]), z.array(Task))
})

/** The stored data: each collection has the types of its keys and values. Instar validates every write, and converts the entries in an upgrade. */
export const collections = { tasks: collection(z.int(), Task) }
type Context = ObjectContext<unknown, typeof collections>

/** Instar creates a new instance for each call, so store everything that must persist in `ctx.collections`. */
class Tasks {
  readonly #ctx: Context

  constructor(ctx: Context) {
    this.#ctx = ctx
  }

  /** Merges the task with the stored one. So a caller of an older version does not erase the fields that it does not know. */
  async save(id: number, task: Task): Promise<void> {
    const { tasks } = this.#ctx.collections
    await tasks.put(id, { ...(await tasks.get(id)), ...task })
  }

  list(): Promise<Task[]> {
    return this.#ctx.collections.tasks.values().all()
  }
}

export default defineClass(contract, Tasks, { collections })
