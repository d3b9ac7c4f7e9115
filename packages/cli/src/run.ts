import { CallError, formatCount, InstarError, messageOf } from '@instar/formats'
import type { UnansweredQuestionsError } from '@instar/planner'
import { CommanderError } from 'commander'
import { quote } from 'shlex'
import { listShellCompletions, shellCompletionArgument } from './completion.js'
import {
  CheckFailedError,
  CommandRefusedError,
  errorToExitCode,
  SignaturesNeededError,
  UndeclaredLossesError
} from './exit-code.js'
import type { Io, ProcessIo } from './io.js'
import { splitErrorMessageLines, type OutputLines } from './output/lines.js'
import { createCommandOutput, createIo } from './output/output.js'
import { createCliProgram } from './program.js'

/**
 * Runs a command and returns its exit code. It prints an error as one sentence, or with `--json` as one object.
 *
 * @param argv the arguments after `instar`
 */
export async function runCli(argv: readonly string[], process: ProcessIo): Promise<number> {
  const io = createIo(process)
  try {
    const program = await createCliProgram(io, argv)
    if (argv[0] === shellCompletionArgument)
      for (const word of listShellCompletions(program, argv.slice(1))) io.out(word)
    else await program.parseAsync([...argv], { from: 'user' })
    return 0
  } catch (caught) {
    const thrown = await toReadableFileError(caught)
    // Commander has already printed its own errors.
    if (!(thrown instanceof CommanderError)) printError(thrown, argv, io)
    return errorToExitCode(thrown)
  }
}

/** Gives system errors about files a readable message, for example if the user is not allowed to read a file. */
async function toReadableFileError(thrown: unknown): Promise<unknown> {
  const { syscall, path } = (thrown ?? {}) as NodeJS.ErrnoException
  if (syscall === undefined || path === undefined) return thrown
  const { toPathError } = await import('@instar/node/control')
  return toPathError(path, thrown) ?? thrown
}

function printError(thrown: unknown, argv: readonly string[], io: Io): void {
  const asJson = argv.includes('--json')
  // With `--json`, the printed result already contains the problems.
  if (asJson && thrown instanceof CheckFailedError) return
  const isOurs =
    thrown instanceof CommandRefusedError ||
    thrown instanceof CheckFailedError ||
    thrown instanceof SignaturesNeededError
  const isKnown = thrown instanceof InstarError || thrown instanceof CallError || isOurs
  const code = isKnown ? thrown.code : 'Internal'
  if (asJson) {
    const detail = thrown instanceof InstarError || thrown instanceof CallError ? thrown.detail : {}
    const message = 'isListing' in detail ? (thrown as Error).message : messageOf(thrown)
    createCommandOutput(io, { json: true }).result({ error: { code, message, detail } }, () => '')
    return
  }
  if (thrown instanceof InstarError && 'questions' in thrown)
    io.err(formatOpenQuestions(thrown as UnansweredQuestionsError, argv))
  else if (isKnown) {
    const [first, ...listing] = splitErrorMessageLines(thrown, thrown.message)
    io.err([`instar: ${first} (${code})`, listing])
    if (thrown instanceof UndeclaredLossesError)
      io.err(['', 'If all this data may go, run:', formatCommandLine(argv, ['--drops', quote(thrown.drops.join())])])
  } else io.err(formatUnexpectedError(thrown))
}

/** Repeats the user's command line with further options. The value of `--ticket` is redacted, because CI servers keep their logs. */
function formatCommandLine(argv: readonly string[], options: readonly string[]): string {
  const words = argv.map((word, i) => {
    if (argv[i - 1] === '--ticket' || word.startsWith('--ticket='))
      return word.replace(/^(--ticket=)?.*/s, '$1<ticket>')
    return quote(word)
  })
  const line = words.toSpliced(argv.includes('--') ? argv.indexOf('--') : argv.length, 0, ...options).join(' ')
  return `  instar ${line}`
}

/** Formats the questions that the user must answer before signing, and the command line that answers them. */
function formatOpenQuestions(
  { questions, options, code }: UnansweredQuestionsError,
  argv: readonly string[]
): OutputLines {
  return [
    `instar: Nothing was signed, because you must first answer ${formatCount(questions.length, 'question')}. (${code})`,
    ...questions.map(({ text }, i) => ['', `${i + 1}. ${text}`]),
    '',
    options.some(each => each.includes('<'))
      ? 'Fill in the <gaps>, check the other answers, and run:'
      : 'To answer yes, run:',
    formatCommandLine(argv, options)
  ]
}

/**
 * Formats an unexpected error with its stack. The message is printed on one line, because it can contain text from another peer, whose line
 * breaks could forge further messages (log injection).
 */
function formatUnexpectedError(thrown: unknown): OutputLines {
  const frames = thrown instanceof Error ? (thrown.stack ?? '').split('\n').filter(line => /^ +at /.test(line)) : []
  return [`instar: ${String(thrown)}`, ...frames]
}

/** The exit code of a command, and what it printed on standard output and standard error. */
export interface CapturedRun {
  readonly code: number
  readonly out: string
  readonly err: string
}

/**
 * Runs a command in this process, which is much faster than starting a new one. By default, the command has no terminal, no input and no
 * environment variables.
 *
 * @param argv the arguments after `instar`
 * @param io replaces these defaults, for example the working directory
 */
export async function runCliCaptured(argv: readonly string[], io: Partial<ProcessIo> = {}): Promise<CapturedRun> {
  let [out, err] = ['', '']
  const refuse = () =>
    Promise.reject(new InstarError('BadInput', 'This command asks a question, and there is no terminal.'))
  const code = await runCli(argv, {
    env: {},
    cwd: process.cwd(),
    hasColours: false,
    now: () => Date.now(),
    canAsk: false,
    ask: refuse,
    askSecret: refuse,
    readLine: async () => '',
    input: () => [],
    onInterrupt: () => () => undefined,
    exit: () => undefined,
    ...io,
    out(text) {
      out += text
      io.out?.(text)
    },
    err(text) {
      err += text
      io.err?.(text)
    }
  })
  return { code, out, err }
}
