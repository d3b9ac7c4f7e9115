import { randomInt } from 'node:crypto'
import { createRequire } from 'node:module'
import { styleText } from 'node:util'
import { InstarError, toOneLine } from '@instar/formats'
import type * as StringWidth from 'string-width'

/**
 * Human-readable output, with one string per line. Line breaks inside a string print as spaces, so that untrusted text cannot forge lines.
 */
export type OutputLines = string | readonly OutputLines[]

export type TextStyle = Parameters<typeof styleText>[0]

/**
 * A random marker that identifies this program's own colour codes. Other peers and authors cannot guess the marker, so they cannot inject
 * colours. The marker is removed before printing.
 */
const trustedColourMarker = randomInt(2 ** 47)
const trustedColourPattern = new RegExp(`(\\u001b\\[${trustedColourMarker};[\\d;]+m)`)

/** Colours a text. The colour codes are marked as trusted, so {@link toTerminalText} does not strip them. */
export function colourText(style: TextStyle, text: string): string {
  const [begin = '', end = ''] = styleText(style, '|', { validateStream: false }).split('|')
  return `${markColourCodesAsTrusted(begin)}${text}${markColourCodesAsTrusted(end)}`
}

/**
 * Marks the colour codes in a library's output as trusted, so that they are printed. The text must contain no untrusted escape sequences.
 */
export function markColourCodesAsTrusted(text: string): string {
  return text.replaceAll('\u001b[', `\u001b[${trustedColourMarker};`)
}

/** Removes all control characters and escape sequences from a line, except the colours of this program. */
export function sanitizeLine(text: string): string {
  return text
    .split(trustedColourPattern)
    .map((part, i) => (i % 2 === 0 ? toOneLine(part) : part))
    .join('')
}

let stringWidth: typeof StringWidth | undefined

/** Returns how many terminal columns a line takes. The line must already be sanitized with {@link sanitizeLine}. */
export function measureTerminalWidth(line: string): number {
  // Plain text takes a fast path. The library needs 40 ms to load, and microseconds for each of a table's 100,000 cells.
  if (/^[ -~–…]*$/.test(line)) return line.length
  stringWidth ??= createRequire(import.meta.url)('string-width') as typeof StringWidth
  return stringWidth.default(toTerminalText(line))
}

/** Converts lines to terminal text. Removes all escape sequences except this program's own colour codes. */
export function toTerminalText(lines: OutputLines): string {
  if (typeof lines === 'string') return sanitizeLine(lines).replaceAll(`\u001b[${trustedColourMarker};`, '\u001b[')
  return lines
    .filter(each => each === '' || each.length > 0)
    .map(toTerminalText)
    .join('\n')
}

/** Splits an error message into lines if it lists the differences between the author's contracts. Any other message stays one line. */
export function splitErrorMessageLines(thrown: unknown, message: string): string[] {
  return thrown instanceof InstarError && thrown.detail['isListing'] === true ? thrown.message.split('\n') : [message]
}
