// The class and the page both import this file, so it must contain no secrets.
import { command, defineContract, flow, query } from '@instar/simulator-runtime'
import * as z from 'zod'

const id = z.string().min(1).max(60)
const name = z.string().min(1).max(30)
const password = z.string().min(8).max(200)

/**
 * Returns the type of a task's latest edit, which peers store and exchange. A removed task stays as `null`, so that an older edit cannot
 * bring it back.
 */
function createEditType<Task>(task: z.ZodType<Task, Task>) {
  return z.object({ id, task: task.nullable(), editor: name, timeMs: z.number(), peer: z.string() })
}

/** Returns the contract of one version, and the type of its stored edits. The versions differ only in the type of a task. */
export function createContract<Task>(task: z.ZodType<Task, Task>) {
  const Edit = createEditType(task)
  const edits = z.array(Edit)
  const rows = z.array(z.object({ id, task, editor: name }))
  const contract = defineContract('Board', {
    // The methods that browsers call:
    signUp: command(z.tuple([name, password]), z.void()),
    logIn: command(z.tuple([name, password]), z.void()),
    logOut: command(z.tuple([]), z.void()),
    view: query(z.tuple([]), z.object({ user: name.nullable(), rows })),
    add: command(z.tuple([task]), id),
    update: command(z.tuple([id, task]), z.void()),
    remove: command(z.tuple([id]), z.void()),
    // The methods that peers call on each other:
    merge: command(z.tuple([edits]), z.void()),
    dump: command(z.tuple([]), edits),
    catchUp: flow(z.tuple([]), z.void())
  })
  return { contract, Edit }
}

export type BoardContract<Task> = ReturnType<typeof createContract<Task>>['contract']
export type Edit<Task> = z.infer<ReturnType<typeof createEditType<Task>>>

/** A task as a page shows it, with the name of its last editor. */
export interface TaskRow<Task> {
  id: string
  task: Task
  editor: string
}
