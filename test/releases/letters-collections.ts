// Two versions of the letters that need Instar 0.6.0. `adopted` turns the sublevel into a collection, and the upgrade then renames the text
// of a letter to `message`.

import { change, collection, defineClass, defineUpgrade } from '@instar/simulator-runtime'
import * as z from 'zod'
import { contract, defineLettersContract, Letters, type LetterStore, TextLetter } from './letters.js'

export const MessageLetter = z.object({ number: z.int(), message: z.string() })
const messageContract = defineLettersContract(MessageLetter)

abstract class CollectedLetters<Letter> extends Letters<Letter> {
  protected override openStore(): LetterStore<Letter> {
    return (this.ctx.collections as { letters: LetterStore<Letter> }).letters
  }
}

class TextLetters extends CollectedLetters<z.infer<typeof TextLetter>> {
  protected readonly contract = contract
}

class MessageLetters extends CollectedLetters<z.infer<typeof MessageLetter>> {
  protected readonly contract = messageContract
}

const indexes = { byNumber: ['number'] } as const

export const adopted = defineClass(contract, TextLetters, {
  collections: { letters: collection(z.string(), TextLetter, { indexes }) }
})

export const messageLetters = defineClass(messageContract, MessageLetters, {
  collections: { letters: collection(z.string(), MessageLetter, { indexes }) }
})

export default defineUpgrade({
  from: adopted,
  to: messageLetters,
  changes: [change(TextLetter, MessageLetter, { renamed: { text: 'message' } })],
  unchanged: ['counts']
})
