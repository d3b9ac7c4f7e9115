// Classes for the tests of the confined check. Each keeps tasks, and `save` replaces a whole task.
import { collection, command, defineClass, defineContract, query } from '@instar/simulator-runtime'
import * as z from 'zod'

/**
 * @param hasDue whether a task has a further field, which old clients erase
 * @param notify the code of an unrelated command
 * @param input the arguments of that command
 * @param others the number of further collections, each with a command and a query
 */
export function tasks({ hasDue = false, notify = () => {}, input = z.tuple([]), others = 0, config } = {}) {
  const plain = z.object({ title: z.string() })
  const methods = { notify: command(input, z.void()) }
  const collections = {}
  class Tasks {
    constructor(ctx) {
      this.ctx = ctx
    }
    async notify() {
      await notify()
    }
  }
  for (let i = others; i >= 0; i--) {
    const [suffix, Task] = [i || '', hasDue && i === 0 ? plain.extend({ due: z.string().optional() }) : plain]
    const id = z.enum(['a', 'b'])
    collections[`tasks${suffix}`] = collection(id, Task)
    methods[`save${suffix}`] = command(z.tuple([id, Task]), z.void())
    methods[`get${suffix}`] = query(z.tuple([id]), Task.nullable())
    Tasks.prototype[`save${suffix}`] = function (key, task) {
      return this.ctx.collections[`tasks${suffix}`].put(key, task)
    }
    Tasks.prototype[`get${suffix}`] = async function (key) {
      return (await this.ctx.collections[`tasks${suffix}`].get(key)) ?? null
    }
  }
  return defineClass(defineContract('Tasks', methods), Tasks, { collections, config })
}
