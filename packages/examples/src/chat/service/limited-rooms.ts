import { defineClass, Failed } from '@instar/simulator-runtime'
import { rooms } from './contracts.ts'
import { Rooms } from './rooms.ts'

/** A patch of version 1 that keeps a room from growing without limit. */
class LimitedRooms extends Rooms {
  override async post(room: string, text: string): Promise<void> {
    if ((await this.read(room)).length >= 10_000) throw new Failed(`the room ${room} is full`)
    await super.post(room, text)
  }
}

export default defineClass(rooms, LimitedRooms)
