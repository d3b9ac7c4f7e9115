import { callsOf, defineClass, defineUpgrade, type ObjectContext, type Shadowed } from '@instar/simulator-runtime'
import { rooms, threads } from './contracts.ts'
import { Rooms } from './rooms.ts'

/** Version 2. The state has one entry `<room>/<thread>` for each thread, with the list of its messages. */
export class Threads {
  readonly #ctx: ObjectContext

  constructor(ctx: ObjectContext) {
    this.#ctx = ctx
  }

  async postToThread(room: string, thread: string, text: string): Promise<void> {
    await this.#ctx.state.put(`${room}/${thread}`, [...(await this.readThread(room, thread)), text])
  }

  async readThread(room: string, thread: string): Promise<string[]> {
    return (await this.#ctx.state.get<string, string[]>(`${room}/${thread}`)) ?? []
  }
}

/** Serves version 2 before the upgrade. It copies each message posted at version 1 into the thread `general`. */
class FutureThreads extends Threads {
  async $post({ args: [room, text] }: Shadowed<typeof rooms, 'post'>) {
    await this.postToThread(room, 'general', text)
    return [callsOf(threads).postToThread(room, 'general', text)]
  }
}

/** Serves version 1 after the upgrade. It copies messages of the thread `general` into the room, and ignores other threads. */
class PastRooms extends Rooms {
  async $postToThread({ args: [room, thread, text] }: Shadowed<typeof threads, 'postToThread'>) {
    if (thread !== 'general') return []
    await this.post(room, text)
    return [callsOf(rooms).post(room, text)]
  }
}

export default defineUpgrade({
  from: rooms,
  to: defineClass(threads, Threads),
  twin: {
    map: ({ key: room, value: messages }, { newState }) => newState.put(`${room}/general`, messages),
    future: FutureThreads,
    past: PastRooms
  }
})
