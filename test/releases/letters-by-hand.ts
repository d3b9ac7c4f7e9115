// Hand-written upgrades of the letters. Each one renames the text of a letter to `body`.

import { defineClass, defineUpgrade, opaque, type MappedEntry, type SimulationContext } from '@instar/simulator-runtime'
import * as z from 'zod'
import { contract as textContract, defineLettersContract, Letters, type TextLetter } from './letters.js'

const BodyLetter = z.object({ number: z.int(), body: z.string() })
const bodyContract = defineLettersContract(BodyLetter)
type Text = z.infer<typeof TextLetter>
type Body = z.infer<typeof BodyLetter>

const toBody = ({ number, text }: Text): Body => ({ number, body: text })
const toText = ({ number, body }: Body): Text => ({ number, text: body })

class BodyLetters extends Letters<Body> {
  protected readonly contract = bodyContract
}

class Future {
  constructor(private readonly ctx: SimulationContext<typeof textContract>) {}

  receive(sender: string, letter: Body) {
    return this.ctx.delegate.receive(sender, toText(letter))
  }

  async received(sender: string) {
    return (await this.ctx.delegate.received(sender)).map(toBody)
  }
}

class Past {
  constructor(private readonly ctx: SimulationContext<typeof bodyContract>) {}

  receive(sender: string, letter: Text) {
    return this.ctx.delegate.receive(sender, toBody(letter))
  }

  async received(sender: string) {
    return (await this.ctx.delegate.received(sender)).map(toText)
  }
}

/** Has a bug, which a patch corrects: it returns only the first letter. */
class ForgetfulPast extends Past {
  override async received(sender: string) {
    return (await super.received(sender)).slice(0, 1)
  }
}

class ShadowedPast extends Past {
  $send() {
    return opaque
  }

  $remind() {
    return opaque
  }

  $receive() {
    return opaque
  }
}

/** Serves the old version in place of the old object, and passes each call on. */
class Instead {
  constructor(private readonly ctx: SimulationContext<typeof textContract>) {}

  send(receiver: string, letter: Text) {
    return this.ctx.delegate.send(receiver, letter)
  }

  remind(letter: Text) {
    return this.ctx.delegate.remind(letter)
  }

  receive(sender: string, letter: Text) {
    return this.ctx.delegate.receive(sender, letter)
  }

  received(sender: string) {
    return this.ctx.delegate.received(sender)
  }

  newest(sender: string) {
    return this.ctx.delegate.newest(sender)
  }
}

/** Converts the value of an entry if it is a letter. The other entries are counts. */
function convert<Letter>(value: unknown, toOther: (letter: Letter) => object): unknown {
  return typeof value === 'number' ? value : toOther(value as Letter)
}

interface Target {
  put(key: string, value: unknown): Promise<void>
  sublevel(name: string, options: object): Pick<Target, 'put'>
}

function put(state: Target, { sublevel: [name], key }: MappedEntry, value: unknown): Promise<void> {
  return (name === undefined ? state : state.sublevel(name, {})).put(key, value)
}

const disallow = { send: 'use the other version', remind: 'use the other version', newest: 'use the other version' }

const common = {
  from: textContract,
  to: defineClass(bodyContract, BodyLetters),
  future: { implementation: Future, disallow },
  past: { implementation: Past, disallow }
}

export const byEntries = defineUpgrade({
  ...common,
  future: { model: 'interceptor', implementation: Future, instead: Instead, disallow },
  past: { model: 'shadowed', implementation: ShadowedPast, disallow },
  transform: { entries: (entry, { newState }) => put(newState, entry, convert(entry.value, toBody)) },
  reverse: {
    transform: { entries: (entry, { oldState }) => put(oldState, entry, convert(entry.value, toText)) },
    loses: 'nothing'
  }
})

function defineWhole(past: typeof Past) {
  return defineUpgrade({
    ...common,
    past: { implementation: past, disallow },
    async transform({ oldState, newState }) {
      for await (const [key, count] of oldState.iterator({ gt: 'counts/', lt: 'counts0' }))
        await newState.put(key, count)
      for await (const [key, letter] of oldState.sublevel<string, Text>('letters', {}).iterator())
        await newState.sublevel<string, Body>('letters', {}).put(key, toBody(letter))
    },
    reverse: {
      async transform({ oldState, newState }) {
        for await (const [key, count] of newState.iterator({ gt: 'counts/', lt: 'counts0' }))
          await oldState.put(key, count)
        for await (const [key, letter] of newState.sublevel<string, Body>('letters', {}).iterator())
          await oldState.sublevel<string, Text>('letters', {}).put(key, toText(letter))
      },
      loses: 'nothing'
    }
  })
}

export const whole = defineWhole(Past)
export const forgetful = defineWhole(ForgetfulPast)
