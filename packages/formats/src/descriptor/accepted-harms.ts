// A release records each harm that its author accepts as a paragraph of its `notes`. So the authors sign it, and Instar 0.6.0 shows it as
// ordinary text (§16).

import { addNarrowingsToNotes, findNarrowingsInNotes } from './narrowings.js'
import { authorNotesLengthMax } from './source-commit.js'

/** A known harm that the author of a release has named with `--accept`. */
export interface AcceptedHarm {
  /** Has no white space. */
  readonly name: string
  /** Whole sentences that describe the harm. */
  readonly text: string
}

const paragraphPattern = /^Accepted harm \((\S+)\): (.*)$/
/** With a paragraph of narrowings, this still leaves room for some text of the author. */
const paragraphsLengthMax = 3000
const harmsMax = 24
const nameLengthMax = 80

/** Splits the text of a release's notes into the accepted harms and the rest. Never throws. */
export function splitAcceptedHarms(notes: string): { readonly text: string; readonly harms: AcceptedHarm[] } {
  const [rest, harms]: [string[], AcceptedHarm[]] = [[], []]
  for (const paragraph of notes.split('\n\n')) {
    const [, name, text = ''] = paragraphPattern.exec(paragraph) ?? []
    if (name === undefined) rest.push(paragraph)
    else harms.push({ name, text })
  }
  return { text: rest.join('\n\n'), harms }
}

/**
 * Adds harms to those in the text of a release's notes. If the result would be too long, the descriptions and the author's text are cut,
 * because signers must see the names.
 */
export function addAcceptedHarms(notes: string, added: readonly AcceptedHarm[]): string {
  if (added.length === 0) return notes
  const { text, harms } = splitAcceptedHarms(notes)
  const all = [...harms, ...added]
  const further = { name: 'more', text: `The release has ${all.length - harmsMax + 1} further harms.` }
  const shown = all.length > harmsMax ? [...all.slice(0, harmsMax - 1), further] : all
  const lengthMax = Math.floor(paragraphsLengthMax / shown.length) - 2
  const paragraphs = shown
    .map(each => cut(`Accepted harm (${cut(each.name, nameLengthMax)}): ${each.text.replace(/\s+/g, ' ')}`, lengthMax))
    .join('\n\n')
  return text === ''
    ? paragraphs
    : `${cutAuthorText(text, authorNotesLengthMax - paragraphs.length - 2)}\n\n${paragraphs}`
}

function cut(text: string, lengthMax: number): string {
  return text.length > lengthMax ? `${text.slice(0, lengthMax - 1).replace(/[\uD800-\uDBFF]$/, '')}…` : text
}

/** Keeps the narrowings, which are at the end of the text. */
function cutAuthorText(text: string, lengthMax: number): string {
  const narrowed = findNarrowingsInNotes(text)
  if (text.length <= lengthMax || narrowed === undefined) return cut(text, lengthMax)
  const paragraph = addNarrowingsToNotes('', [narrowed])
  return `${cut(text, lengthMax - paragraph.length - 2)}\n\n${paragraph}`
}
