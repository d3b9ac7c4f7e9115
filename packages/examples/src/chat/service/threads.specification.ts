import { isDeepStrictEqual } from 'node:util'
import { defineSpecification, type Lens } from '@instar/check'
import upgrade from './threads.ts'

/** Lists of messages. The key is `<room>` in version 1, and `<room>/<thread>` in version 2. */
type Lists = ReadonlyMap<string, readonly string[]>

const view: Lens<Lists> = {
  read: async state => new Map(await state.iterator<string, string[]>().all()),
  write: async (lists, state) => {
    for (const [key, messages] of lists) await state.put(key, messages)
  }
}

function toThreads(rooms: Lists): Lists {
  return new Map([...rooms].map(([room, messages]) => [`${room}/general`, messages]))
}

function onlyGeneral(threads: Lists): Lists {
  return new Map([...threads].filter(([key]) => key.endsWith('/general')))
}

function append(lists: Lists, key: string, text: string): Lists {
  return new Map(lists).set(key, [...(lists.get(key) ?? []), text])
}

const roomNames = ['lobby', 'kitchen']
const threadNames = ['general', 'lunch']
const texts = ['Hello', 'Bye']

export default defineSpecification(upgrade, {
  views: { old: view, new: view },
  invariant: (rooms, threads) =>
    isDeepStrictEqual(toThreads(rooms), onlyGeneral(threads)) || 'a room differs from its thread "general"',
  map: toThreads,
  shadows: {
    old: { post: (threads, { args: [room, text] }) => append(threads, `${room}/general`, text) },
    new: {
      postToThread: (rooms, { args: [room, thread, text] }) =>
        thread === 'general' ? append(rooms, room, text) : rooms
    }
  },
  // Pick names from fixed lists, because random names would almost never hit the special thread "general".
  arguments: {
    post: fc => fc.tuple(fc.constantFrom(...roomNames), fc.constantFrom(...texts)),
    read: fc => fc.tuple(fc.constantFrom(...roomNames)),
    postToThread: fc =>
      fc.tuple(fc.constantFrom(...roomNames), fc.constantFrom(...threadNames), fc.constantFrom(...texts)),
    readThread: fc => fc.tuple(fc.constantFrom(...roomNames), fc.constantFrom(...threadNames))
  }
})
