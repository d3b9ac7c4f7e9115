// A class that any release of Instar can build. Each write queues a call to another peer.

import { command, defineClass, defineContract, query, type ObjectContext } from '@instar/simulator-runtime'
import * as z from 'zod'

export const courier = defineContract('Courier', {
  /** Queues the next number for this receiver, and returns that number. */
  send: command(z.tuple([z.string()]), z.int()),
  receive: command(z.tuple([z.string(), z.int()]), z.void()),
  /** Returns the numbers from this sender, in the order of their arrival. */
  received: query(z.tuple([z.string()]), z.array(z.int()))
})

export class Courier {
  /** Begins each key of the state. */
  protected readonly prefix: string = ''

  constructor(protected readonly ctx: ObjectContext) {}

  async send(receiver: string): Promise<number> {
    const number = await this.countSent(receiver)
    this.ctx.after(receiver, courier).receive(this.ctx.id, number)
    return number
  }

  async receive(sender: string, number: number): Promise<void> {
    await this.ctx.state.put(`${this.prefix}from/${sender}`, [...(await this.received(sender)), number])
  }

  async received(sender: string): Promise<number[]> {
    return (await this.ctx.state.get<string, number[]>(`${this.prefix}from/${sender}`)) ?? []
  }

  protected async countSent(receiver: string): Promise<number> {
    const key = `${this.prefix}to/${receiver}`
    const number = ((await this.ctx.state.get<string, number>(key)) ?? 0) + 1
    await this.ctx.state.put(key, number)
    return number
  }
}

export default defineClass(courier, Courier)
