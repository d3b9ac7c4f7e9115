import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { expect, onTestFinished } from 'vitest'
import { type PackedProject, projectEnv } from './packed-project.js'

/** Runs the project's `example.mjs`, which is a peer, until the test ends. Returns a function that waits for a line of its output. */
export async function startPackedPeer(
  project: PackedProject,
  ...words: string[]
): Promise<(line: string) => Promise<void>> {
  const child = spawn(process.execPath, ['example.mjs', ...words], { cwd: project.folder, env: projectEnv })
  const exited = once(child, 'exit')
  onTestFinished(async () => {
    child.kill('SIGINT')
    expect(await exited).toEqual([0, null])
  })
  const lines: string[] = []
  for (const input of [child.stdout, child.stderr]) createInterface({ input }).on('line', line => lines.push(line))
  const untilPrinted = (line: string) => expect.poll(() => lines, { timeout: 60_000 }).toContain(line)
  await untilPrinted('has started')
  return untilPrinted
}
