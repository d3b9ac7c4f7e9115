import type { OutputLines, TextStyle } from './output/lines.js'
import type { PeerNameCache } from './output/peer-names.js'

/**
 * What a command needs from its process: the terminal, the environment and the clock. Tests pass a fake. This interface prints all texts
 * unchanged, without removing control characters.
 */
export interface ProcessIo {
  readonly out: (text: string) => void
  readonly err: (text: string) => void
  /** Opens a terminal area that the command can redraw in place. Absent if the output is not a terminal. */
  readonly openPage?: () => Promise<RedrawableArea<string>>
  readonly hasColours: boolean
  /** Whether the output goes to systemd's journal, where each line of `err` is a warning. */
  readonly isJournal?: boolean
  readonly env: Readonly<Record<string, string | undefined>>
  readonly cwd: string
  readonly now: () => number
  /** Asks the user a question and returns one line. Rejects without a terminal. */
  readonly ask: (question: string) => Promise<string>
  /** Whether standard input is a terminal, so that the user can answer questions. */
  readonly canAsk: boolean
  readonly askSecret: (question: string) => Promise<string>
  /** Returns the first non-empty line of standard input, or an empty string. */
  readonly readLine: () => Promise<string>
  /** Returns the bytes of standard input. */
  readonly input: () => AsyncIterable<Uint8Array> | Iterable<Uint8Array>
  /**
   * The raw standard streams, for a command that pipes them to another process. Absent if the command runs inside another program, such as
   * a test.
   */
  readonly streams?: Pick<NodeJS.Process, 'stdin' | 'stdout' | 'stderr'>
  /** Calls the listener at each Ctrl-C or SIGTERM, until the returned function is called. */
  readonly onInterrupt: (listener: () => void) => () => void
  /**
   * Calls the listener for each key that the user presses, without Enter, until the returned function is called. Absent if the command has
   * no standard input, as in a test.
   */
  readonly onKey?: (listener: (key: string) => void) => () => void
  readonly exit: (code: number) => void
  /** Replaces this process with a shell script. Absent if the command runs inside another program, such as a test. */
  readonly becomeScript?: (words: readonly string[], env: Readonly<Record<string, string>>) => void
}

/** A terminal area that a command redraws in place, for progress and `--watch`. */
export interface RedrawableArea<Text> {
  readonly draw: (text: Text) => void
  readonly clear: () => void
  /** Stops redrawing. The last text stays on the terminal. */
  readonly close: () => void
}

/**
 * The interface that commands use for output and prompts. It strips control characters, so that untrusted text cannot control the terminal
 * or forge messages.
 */
export interface Io extends Omit<ProcessIo, 'out' | 'err' | 'openPage'>, CommandOutput {
  readonly out: (lines: OutputLines) => void
  readonly err: (lines: OutputLines) => void
  readonly openPage: (() => Promise<RedrawableArea<OutputLines>>) | undefined
}

/** Prints text for people, or results as JSON for scripts. */
export interface CommandOutput {
  readonly isJson: boolean
  readonly names: PeerNameCache
  /** Prints human-readable text. Prints nothing with `--json`. */
  line: (text?: OutputLines) => void
  /** Prints a result: with `--json` the record, otherwise the text. If `text` is omitted, the result is printed only with `--json`. */
  result: (record: object, text?: () => OutputLines) => void
  style: (style: TextStyle, text: string) => string
  /** Lays out a table without its empty columns. A table without rows has no lines. */
  table: (head: readonly string[], rows: ReadonlyArray<readonly string[]>) => OutputLines
}

export const defaultKeystoreFolder = '.instar-keys'

/** Returns the keystore folder from `--keys`, INSTAR_KEYS or the default. The path is not made absolute, so messages show it as the user typed it. */
export function resolveKeystoreFolder(options: { readonly keys?: string }, io: Io): string {
  return options.keys ?? io.env['INSTAR_KEYS'] ?? defaultKeystoreFolder
}

export const passphraseEnvVariable = 'INSTAR_PASSPHRASE'
