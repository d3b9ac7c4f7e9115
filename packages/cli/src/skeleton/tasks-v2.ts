// Version 2 is a copy of version 1 with a changed `Task` type. It needs no code for old callers or old data.
import { command, defineClass, defineContract, query, type ObjectContext } from '@instar/simulator-runtime'
import * as z from 'zod'

export const Task = z.object({ summary: z.string().min(1), state: z.enum(['open', 'done']) })
type Task = z.infer<typeof Task>

export const contract = defineContract('tasks', {
  save: command(z.tuple([z.int(), Task]), z.void()),
  list: query(z.tuple([]), z.array(Task))
})

class Tasks {
  readonly #ctx: ObjectContext

  constructor(ctx: ObjectContext) {
    this.#ctx = ctx
  }

  save(id: number, task: Task): Promise<void> {
    return this.#ctx.state.sublevel('tasks').put(String(id), task)
  }

  list(): Promise<Task[]> {
    return this.#ctx.state.sublevel<string, Task>('tasks').values().all()
  }
}

export default defineClass(contract, Tasks)
