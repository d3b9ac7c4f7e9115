import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'

/** The `instar` command of this installation. */
export const instarPath = fileURLToPath(new URL('../../bin/instar.js', import.meta.url))

export interface CommandResult {
  readonly code: number | null
  readonly out: string
  readonly err: string
}

/**
 * Runs one `instar` command in its own process and waits for it. Does not throw if the command fails: check `code`.
 *
 * @param input the text on its standard input
 */
export async function runInstar(
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
  input = ''
): Promise<CommandResult> {
  const child = spawn(process.execPath, [instarPath, ...args], {
    env: { ...process.env, ...env },
    stdio: 'pipe'
  })
  // Ignore write errors: a command may exit without reading its input, and its exit code reports any failure.
  child.stdin.on('error', () => undefined).end(input)
  const [out, err] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')])
  return { code: child.exitCode, out, err }
}
