import { isDeepStrictEqual } from 'node:util'
import {
  callsOf,
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  Failed,
  query,
  type ObjectContext,
  type Shadowed
} from '@instar/simulator-runtime'
import { defineSpecification } from '@instar/check'
import * as z from 'zod'
import type { UpgradeUnderTest } from '../mistake.js'
import { entriesView, mapValues } from './entries-view.js'

// A test upgrade: a twin upgrade of chat rooms. Version 2 adds threads, with ids such as "a general" and "a #1" in the room "a". Version 1
// shows the messages of all threads of a room.

const room = z.string().regex(/^\w+$/)
const text = z.string()
const rooms = defineContract('Rooms', {
  post: command(z.tuple([room, text]), z.void()),
  read: query(z.tuple([room]), z.array(text))
})
const threads = defineContract('Threads', {
  /** Begins a thread with its first message, and returns its id. */
  open: command(z.tuple([room, text]), z.string()),
  reply: command(z.tuple([z.string(), text]), z.void()),
  threads: query(z.tuple([room]), z.array(z.string())),
  read: query(z.tuple([z.string()]), z.array(text))
})

interface Message {
  readonly thread: string
  readonly text: string
}

const roomOf = (thread: string): string => thread.split(' ')[0] ?? ''
const generalThreadOf = (room: string): string => `${room} general`

export function toMessages(texts: string[], room: string): Message[] {
  return texts.map(text => ({ thread: generalThreadOf(room), text }))
}

class Rooms {
  constructor(protected readonly ctx: ObjectContext) {}

  async post(room: string, text: string): Promise<void> {
    await this.ctx.state.put(room, [...(await this.read(room)), text])
  }

  async read(room: string): Promise<string[]> {
    return (await this.ctx.state.get<string, string[]>(room)) ?? []
  }
}

class Threads {
  constructor(protected readonly ctx: ObjectContext) {}

  async open(room: string, text: string): Promise<string> {
    const thread = `${room} #${(await this.threads(room)).length}`
    await this.#append({ thread, text })
    return thread
  }

  async reply(thread: string, text: string): Promise<void> {
    if (!(await this.threads(roomOf(thread))).includes(thread)) throw new Failed('there is no such thread')
    await this.#append({ thread, text })
  }

  async threads(room: string): Promise<string[]> {
    return [...new Set([generalThreadOf(room), ...(await this.#messages(room)).map(each => each.thread)])]
  }

  async read(thread: string): Promise<string[]> {
    return (await this.#messages(roomOf(thread))).filter(each => each.thread === thread).map(each => each.text)
  }

  async #messages(room: string): Promise<Message[]> {
    return (await this.ctx.state.get<string, Message[]>(room)) ?? []
  }

  async #append(message: Message): Promise<void> {
    const room = roomOf(message.thread)
    await this.ctx.state.put(room, [...(await this.#messages(room)), message])
  }
}

class FutureThreads extends Threads {
  async $post({ args: [room, text] }: Shadowed<typeof rooms, 'post'>) {
    await this.reply(generalThreadOf(room), text)
    return [callsOf(threads).reply(generalThreadOf(room), text)]
  }
}

export class PastRooms extends Rooms {
  async $open({ args }: Shadowed<typeof threads, 'open'>) {
    await this.post(...args)
    return [callsOf(rooms).post(...args)]
  }

  async $reply({ args: [thread, text] }: Shadowed<typeof threads, 'reply'>) {
    await this.post(roomOf(thread), text)
    return [callsOf(rooms).post(roomOf(thread), text)]
  }
}

interface Parts {
  readonly mapRoom: typeof toMessages
  readonly past: typeof PastRooms
}

export function createChatUpgrade({ mapRoom = toMessages, past = PastRooms }: Partial<Parts> = {}): UpgradeUnderTest {
  const upgrade = defineUpgrade({
    from: rooms,
    to: defineClass(threads, Threads),
    twin: {
      map: ({ key, value }, { newState }) => newState.put(key, mapRoom(value as string[], key)),
      future: FutureThreads,
      past
    }
  })
  const textsOf = (next: ReadonlyMap<string, Message[]>) => mapValues(next, messages => messages.map(each => each.text))
  const specification = defineSpecification(upgrade, {
    views: { old: entriesView<string[]>(), new: entriesView<Message[]>() },
    invariant: (old, next) => isDeepStrictEqual(old, textsOf(next)) || 'other messages',
    map: old => mapValues(old, toMessages),
    shadows: {
      old: {
        post: (next, { args: [room, text] }) =>
          new Map(next).set(room, [...(next.get(room) ?? []), ...toMessages([text], room)])
      },
      new: { open: (_, { after }) => textsOf(after), reply: (_, { after }) => textsOf(after) }
    }
  })
  return { versions: [defineClass(rooms, Rooms), upgrade], specifications: [specification] }
}

export const correctChat = createChatUpgrade()
