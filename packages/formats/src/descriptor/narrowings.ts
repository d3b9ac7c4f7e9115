// A release records the methods that it narrows as a paragraph of its `notes`. So the authors sign it, and Instar 0.5.0 shows it as
// ordinary text (§16).

import { authorNotesLengthMax } from './source-commit.js'

const paragraphPattern = /(?:^|\n\n)Narrows: (.+)(?=$|\n\n)/

/**
 * Appends the names of narrowed methods to an author's notes. If the result would be too long, the end of the author's text is cut, because
 * signers must see the names.
 */
export function addNarrowingsToNotes(text: string, methods: readonly string[]): string {
  if (methods.length === 0) return text
  const names = methods.join(', ')
  const paragraph = `Narrows: ${names.length > 500 ? `${methods.length} methods` : names}`
  return text === '' ? paragraph : `${text.slice(0, authorNotesLengthMax - paragraph.length - 2)}\n\n${paragraph}`
}

/** Returns the text that names the narrowed methods in the `notes` of a descriptor, if there are any. */
export function findNarrowingsInNotes(notes: string): string | undefined {
  return paragraphPattern.exec(notes)?.[1]
}
