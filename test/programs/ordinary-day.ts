import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { expect, onTestFinished } from 'vitest'
import type { AuthorWorkspace } from '../fixtures/releases.js'
import { pollOptions } from './stacks.js'

/** Starts a shell command line with the real `instar` on its PATH. The command's stdin stays open. */
export function startShellCommand(author: AuthorWorkspace, line: string) {
  const env = { PATH: `${join(import.meta.dirname, '../../bin')}:/usr/bin:/bin`, INSTAR_DATA: 'peer-1' }
  const child = spawn('sh', ['-c', `exec 2>&1; ${line}`], { cwd: author.path('.'), env })
  onTestFinished(() => void child.kill())
  let output = ''
  child.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()))
  const prints = (words: string) => expect.poll(() => output, pollOptions).toContain(words)
  return { child, prints, ended: once(child, 'close').then(([code]) => `${output.trim()} [${String(code)}]`) }
}
export const run = (author: AuthorWorkspace, line: string) => startShellCommand(author, line).ended
export const atTerminal = (line: string) => `script -qec "stty rows 31 cols 97; ${line}" /dev/null`
