// A class that any release of Instar can build. Each write queues a letter to another peer. All versions use this code, each with its own
// name for a letter's text. `openTab` imports this file without compiling it.

import {
  command,
  defineClass,
  defineContract,
  query,
  type Contract,
  type Method,
  type ObjectContext
} from '@instar/simulator-runtime'
import * as z from 'zod'

export const TextLetter = z.object({ number: z.int(), text: z.string() })

export function defineLettersContract<Letter extends z.ZodType>(letter: Letter) {
  const peer = z.string()
  return defineContract('Letters', {
    /** Queues a letter to a peer, and returns how many letters this peer has sent there. */
    send: command(z.tuple([peer, letter]), z.int()),
    /** Sets a timer that delivers a letter to this peer in two minutes, from the sender `timer`. */
    remind: command(z.tuple([letter]), z.void()),
    receive: command(z.tuple([peer, letter]), z.void()),
    /** Returns the letters from a peer, in the order of their arrival. */
    received: query(z.tuple([peer]), z.array(letter)),
    newest: query(z.tuple([peer]), letter.nullable())
  })
}

/** The methods that a sublevel and a collection have in common. */
export interface LetterStore<Letter> {
  put(key: string, letter: Letter): Promise<void>
  values(range: { gt: string; lt: string; reverse?: boolean; limit?: number }): { all(): Promise<Letter[]> }
}

export abstract class Letters<Letter> {
  protected abstract readonly contract: Contract<'Letters', Readonly<Record<'receive', Method<'command'>>>>
  protected readonly ctx: ObjectContext

  constructor(ctx: ObjectContext) {
    this.ctx = ctx
  }

  send(receiver: string, letter: Letter): Promise<number> {
    this.ctx.after(receiver, this.contract).receive(this.ctx.id, letter)
    return this.#count(`to/${receiver}`)
  }

  remind(letter: Letter): void {
    this.ctx.setTimer('reminder', this.contract, { afterMs: 120_000 }).receive('timer', letter)
  }

  async receive(sender: string, letter: Letter): Promise<void> {
    const position = await this.#count(`from/${sender}`)
    await this.openStore().put(`${sender}/${String(position).padStart(9, '0')}`, letter)
  }

  received(sender: string): Promise<Letter[]> {
    return this.openStore().values(toRange(sender)).all()
  }

  async newest(sender: string): Promise<Letter | null> {
    const letters = this.openStore().values({ ...toRange(sender), reverse: true, limit: 1 })
    return (await letters.all())[0] ?? null
  }

  protected openStore(): LetterStore<Letter> {
    return this.ctx.state.sublevel<string, Letter>('letters', {})
  }

  async #count(name: string): Promise<number> {
    const count = ((await this.ctx.state.get<string, number>(`counts/${name}`)) ?? 0) + 1
    await this.ctx.state.put(`counts/${name}`, count)
    return count
  }
}

function toRange(sender: string) {
  return { gt: `${sender}/`, lt: `${sender}/~` }
}

export const contract = defineLettersContract(TextLetter)

class TextLetters extends Letters<z.infer<typeof TextLetter>> {
  protected readonly contract = contract
}

export default defineClass(contract, TextLetters)
