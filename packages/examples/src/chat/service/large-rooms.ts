import { defineClass, defineUpgrade, type ObjectContext } from '@instar/simulator-runtime'
import { rooms } from './contracts.ts'

/** Pads a message's index to a fixed length, because keys are sorted as text. */
const keyOf = (index: number): string => String(index).padStart(12, '0')

/**
 * Version 1 with a new storage layout, which needs a migration. Each room is a sublevel with one entry per message. The sublevel `Counts`
 * stores the number of messages in each room.
 */
class LargeRooms {
  readonly #ctx: ObjectContext

  constructor(ctx: ObjectContext) {
    this.#ctx = ctx
  }

  async post(room: string, text: string): Promise<void> {
    const counts = this.#ctx.state.sublevel<string, number>('Counts')
    const count = (await counts.get(room)) ?? 0
    await this.#ctx.state.sublevel(room).put(keyOf(count), text)
    await counts.put(room, count + 1)
  }

  read(room: string): Promise<string[]> {
    return this.#ctx.state.sublevel<string, string>(room).values().all()
  }
}

export default defineUpgrade({
  from: rooms,
  to: defineClass(rooms, LargeRooms),
  transform: {
    entries: async ({ key: room, value }, { newState }) => {
      const texts = value as string[]
      for (const [index, text] of texts.entries()) await newState.sublevel(room).put(keyOf(index), text)
      await newState.sublevel('Counts').put(room, texts.length)
    }
  },
  reverse: {
    loses: 'nothing',
    transform: async ({ newState, oldState }) => {
      for await (const room of newState.sublevel('Counts').keys())
        await oldState.put(room, await newState.sublevel(room).values().all())
    }
  }
})
