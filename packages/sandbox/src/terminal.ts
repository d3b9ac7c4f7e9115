// Runs a command in its own pseudo-terminal. Node cannot open a pseudo-terminal, so the util-linux tool `script` opens it. The command is
// never connected to the operator's real terminal, because the command could inject keystrokes there.

import { execFile } from 'node:child_process'
import { findExecutable, systemPath } from './executables.js'
import { listDescendantPids, readProc, splitProcStatFields } from './process-table.js'

/** The size of a terminal, in characters. */
export interface TerminalSize {
  readonly columns: number
  readonly rows: number
}

/**
 * Wraps a command line so that it runs in a new terminal of this size. Without a size, returns the command line unchanged.
 *
 * @throws Error with installation advice if the tool `script` is missing
 */
export function wrapInTerminal(args: readonly string[], size: TerminalSize | undefined): readonly string[] {
  if (size === undefined) return args
  const [script, stty] = ['script', 'stty'].map(name => findExecutable(name, systemPath()))
  if (script === undefined) throw new Error('a terminal needs the tool `script`, so install util-linux')
  const quoted = args.map(word => `'${word.replaceAll("'", String.raw`'\''`)}'`).join(' ')
  const line = `${stty} rows ${size.rows} cols ${size.columns}; exec ${quoted}`
  return ['/usr/bin/env', 'SHELL=/bin/sh', script, '--quiet', '--return', '--command', line, '/dev/null']
}

/** Resizes the terminals of all descendants of a process. A container has a second terminal, nested in the one that `script` creates. */
export function resizeTerminal(root: number, { columns, rows }: TerminalSize): void {
  for (const pid of listDescendantPids(root)) {
    const [, , , session, terminal = 0] = splitProcStatFields(readProc(`${pid}/stat`)).map(Number)
    const args = ['-F', `/proc/${pid}/fd/0`, 'rows', `${rows}`, 'cols', `${columns}`]
    // Ignore errors, because the command may have exited.
    if (session === pid && terminal > 0) execFile('stty', args, { env: { PATH: systemPath() } }, () => undefined)
  }
}

/**
 * Removes the colour codes and timestamps that crun adds to the last output of a command. If the command exits before crun has read all
 * output from the terminal, crun prints the unread output as error messages, in chunks of 255 bytes.
 */
export function stripCrunErrorFormatting(output: Buffer): Buffer {
  const marked = /\x1b\[1;31m[\d-]{10}T[\d:.]{15}Z: ([^]{1,510}?)\x1b\[0m\r?\n/g
  const unmark = (all: string, text: string): string => (text.length >= 255 || text.endsWith('\n') ? text : all)
  return Buffer.from(output.toString('latin1').replace(marked, unmark), 'latin1')
}
