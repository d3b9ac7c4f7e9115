import * as z from 'zod'

/** Key-value pairs that an operator attaches to a peer, for example `region: 'eu'`. Schedules can read them. */
export type Labels = Readonly<Record<string, string>>

const labelsMax = 16
const namePattern = /^[A-Za-z][A-Za-z0-9._-]{0,31}$/
const valuePattern = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/

export const labelsSchema = z
  .record(z.string().regex(namePattern), z.string().regex(valuePattern))
  .refine(labels => Object.keys(labels).length <= labelsMax)

/** Returns a sentence that explains why the labels are invalid, or undefined if they are valid. */
export function validateLabels(labels: Labels): string | undefined {
  const entries = Object.entries(labels)
  const name = entries.find(([each]) => !namePattern.test(each))?.[0]
  if (name !== undefined)
    return `"${name}" is not a valid label name: use up to 32 letters, digits, dots, underscores and hyphens, and begin with a letter.`
  const value = entries.find(([, each]) => !valuePattern.test(each))?.[1]
  if (value !== undefined)
    return `"${value}" is not a valid label value: use up to 64 letters, digits, dots, underscores and hyphens, and begin with a letter or digit.`
  return entries.length > labelsMax
    ? `A peer has at most ${labelsMax} labels, but this one has ${entries.length}.`
    : undefined
}

/**
 * Matches a valid peer name. A valid name cannot be mistaken for a command-line option, a full or shortened peer id, or a serial number. It
 * also excludes look-alike letters of other alphabets.
 */
export const peerNamePattern = /^[a-z0-9][a-z0-9-]{0,29}$/

/** Returns a sentence that explains why the name of a peer is invalid, or undefined if it is valid. */
export function validatePeerName(name: string): string | undefined {
  return peerNamePattern.test(name)
    ? undefined
    : `"${name}" is not a valid name for a peer: use up to 30 lower-case letters, digits and hyphens, and begin with a letter or digit.`
}

/** Derives a valid name for a peer from any text. */
export function toPeerName(text: string): string {
  return (
    text
      .toLowerCase()
      .match(/[a-z0-9]+/g)
      ?.join('-')
      .slice(0, 30) ?? 'peer'
  )
}
