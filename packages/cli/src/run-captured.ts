import { InstarError } from '@instar/core'
import type { ProcessIo } from './io.js'
import { run } from './run.js'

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
export async function runCaptured(argv: readonly string[], io: Partial<ProcessIo> = {}): Promise<CapturedRun> {
  let [out, err] = ['', '']
  const refuse = () =>
    Promise.reject(new InstarError('BadInput', 'This command asks a question, and there is no terminal.'))
  const code = await run(argv, {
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
