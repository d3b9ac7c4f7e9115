// Renames the text of a letter to `body`, in a class without collections: `stored` names the type of the sublevel.

import { change, defineClass, defineUpgrade } from '@instar/simulator-runtime'
import * as z from 'zod'
import textLetters, { defineLettersContract, Letters, TextLetter } from './letters.js'

const BodyLetter = z.object({ number: z.int(), body: z.string() })
const contract = defineLettersContract(BodyLetter)

class BodyLetters extends Letters<z.infer<typeof BodyLetter>> {
  protected readonly contract = contract
}

export default defineUpgrade({
  from: textLetters,
  to: defineClass(contract, BodyLetters),
  changes: [change(TextLetter, BodyLetter, { renamed: { text: 'body' } })],
  stored: { letters: TextLetter },
  unchanged: ['counts']
})
