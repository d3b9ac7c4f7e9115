import { defineProgram, defineUpgrade, Disallowed, migrate, translate } from '@instar/simulator-runtime'
import { v1, v2, type Note, type OldNote } from './api.ts'

const toNew = ({ done, ...note }: OldNote): Note => ({ ...note, status: done ? 'done' : 'open' })
const toOld = ({ status, ...note }: Note): OldNote => ({ ...note, done: status === 'done' })

export default defineUpgrade({
  from: v1,
  to: defineProgram(v2, {
    files: 'v2',
    run: ['{node}', 'notes.mjs', '{data}/notes.db', '{port}'],
    ready: '/healthz'
  }),
  future: translate(v2, v1, {
    list: async (_, old) => (await old.list({})).map(toNew),
    add: async (request, old) => toNew(await old.add(request)),
    move: async ({ id, body }, old) => {
      if (body !== 'open' && body !== 'done') throw new Disallowed('this peer can store only "open" and "done" so far')
      return toNew(await old.mark({ id, body: body === 'done' }))
    }
  }),
  past: translate(v1, v2, {
    list: async (_, next) => (await next.list({})).map(toOld),
    add: async (request, next) => toOld(await next.add(request)),
    mark: async ({ id, body }, next) => toOld(await next.move({ id, body: body ? 'done' : 'open' }))
  }),
  transform: migrate(['{node}', 'migrate.mjs', '{data}/notes.db', 'up']),
  reverse: {
    transform: migrate(['{node}', 'migrate.mjs', '{data}/notes.db', 'down']),
    loses: 'Notes with the status "doing" become open.'
  }
})
