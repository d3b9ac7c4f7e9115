import { toPrintableJson } from '@instar/formats'
import type { CommandOutput, Io, ProcessIo } from '../io.js'
import {
  colourText,
  measureTerminalWidth,
  type OutputLines,
  sanitizeLine,
  type TextStyle,
  toTerminalText
} from './lines.js'
import { PeerNameCache } from './peer-names.js'

export function createCommandOutput(
  io: Pick<Io, 'out' | 'hasColours' | 'names'>,
  options: { readonly json?: true }
): CommandOutput {
  const isJson = options.json === true
  const style = (format: TextStyle, text: string) =>
    io.hasColours && text !== '' ? colourText(format, io.names.replaceShortIds(text)) : text
  const line = (text: OutputLines = '') => {
    if (!isJson) io.out(text)
  }
  return {
    isJson,
    names: io.names,
    line,
    result(record, text) {
      if (isJson) io.out(toPrintableJson(JSON.stringify(record)))
      else if (text !== undefined) line(text())
    },
    style,
    table(head, rows) {
      if (rows.length === 0) return []
      const isFilled = head.map((_, column) => rows.some(row => row[column] !== ''))
      const filled = (row: readonly string[]) => row.filter((_, column) => isFilled[column])
      return alignColumns([
        filled(head).map(name => style('dim', name)),
        ...rows.map(row => filled(row).map(cell => io.names.replaceShortIds(sanitizeLine(cell))))
      ])
    }
  }
}

function alignColumns(rows: readonly string[][]): string[] {
  const widths: number[] = []
  for (const row of rows)
    for (const [column, cell] of row.entries())
      widths[column] = Math.max(widths[column] ?? 0, measureTerminalWidth(cell))
  const pad = (cell: string, column: number): string =>
    cell + ' '.repeat((widths[column] ?? 0) - measureTerminalWidth(cell))
  return rows.map(row => row.map(pad).join('  ').trimEnd())
}

/** Creates the terminal interface for commands. It removes control characters from all output and prompts. */
export function createIo(process: ProcessIo): Io {
  const { openPage } = process
  const names = new PeerNameCache()
  const toText = (lines: OutputLines) => names.replaceShortIds(toTerminalText(lines))
  const out: Io['out'] = lines => process.out(`${toText(lines)}\n`)
  return {
    ...process,
    ...createCommandOutput({ ...process, out, names }, {}),
    out,
    err: lines => process.err(`${toText(lines)}\n`),
    ask: question => process.ask(toTerminalText(question)),
    askSecret: question => process.askSecret(toTerminalText(question)),
    openPage:
      openPage &&
      (async () => {
        const page = await openPage()
        return { ...page, draw: lines => page.draw(toText(lines)) }
      })
  }
}
